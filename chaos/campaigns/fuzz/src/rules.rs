//! A rule survives its written form and its stored form.

use conclave_core::Rule;

pub(crate) fn run(input: &[u8]) {
    match String::from_utf8_lossy(input).parse::<Rule>() {
        Ok(rule) => {
            assert_eq!(rule.to_string().parse().as_ref(), Ok(&rule));
            let stored = postcard::to_vec(&rule).unwrap();
            assert_eq!(postcard::from_bytes(&stored), Ok(rule));
        }
        Err(error) => {
            let text = error.to_string();
            assert!(!text.contains(char::is_control), "not escaped: {text:?}");
        }
    }
}
