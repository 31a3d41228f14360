//! An error names a line of the file. A comment above a manifest moves that line, and changes nothing else.

use conclave_manifest::Manifest;

pub(crate) fn run(input: &[u8]) {
    // The reader of files has removed the byte order mark.
    let text = String::from_utf8_lossy(input).replace('\u{feff}', "");
    match [&text, &format!("# comment\n{text}")].map(|it| Manifest::parse(it)) {
        [Ok(plain), Ok(commented)] => assert_eq!(plain.keyrings(), commented.keyrings()),
        [Err(plain), Err(commented)] => {
            assert!((1..=text.split('\n').count()).contains(&plain.line));
            assert_eq!(
                (plain.line + 1, plain.remedy),
                (commented.line, commented.remedy)
            );
        }
        both => panic!("the comment has changed the result: {both:?}"),
    }
}
