//! A share file has one spelling, and no error repeats its share. Damaged shares never give another root key.

use crate::input::{choose, each_part, edited, occurrences};
use conclave_core::{ClusterId, Generation, PrincipalName, SetId};
use conclave_crypto::share::{combine, split};
use conclave_crypto::{RootKey, ShareFile, ShareSet, decrypt_with, encrypt_to, generate_identity};
use conclave_input::Input;
use std::sync::LazyLock;

const ROOT: [u8; 32] = [3; 32];
const SET: ShareSet = ShareSet {
    set_id: SetId([6; 16]),
    generation: Generation(7),
    threshold: 2,
    count: 3,
};

/// The libraries draw their own random bytes, so the shares and their encryption differ from process to process.
static FILES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let file = |share| ShareFile {
        cluster: ClusterId([1; 16]),
        set: SET,
        custodian: PrincipalName::new("ann").unwrap(),
        share,
    };
    let shares = split(&RootKey::from_slice(&ROOT).unwrap(), &SET).unwrap();
    combine(
        &shares.iter().take(SET.threshold.into()).collect::<Vec<_>>(),
        &SET,
    )
    .unwrap();
    shares
        .into_iter()
        .map(|share| file(share).to_bytes().expose().to_vec())
        .collect()
});

/// An identity, and the first file for it.
static ENCRYPTED: LazyLock<(String, Vec<u8>)> = LazyLock::new(|| {
    let (identity, recipient) = generate_identity();
    let identity = str::from_utf8(identity.expose()).unwrap().to_owned();
    (identity, encrypt_to(&recipient, &FILES[0]).unwrap())
});

pub(crate) fn run(input: &[u8]) {
    match input {
        [b'e', edits @ ..] => decrypt(edits),
        [b'q', quorum @ ..] => rebuild(quorum),
        text => drop(parse(text)),
    }
}

fn parse(text: &[u8]) -> Option<ShareFile> {
    let parsed = ShareFile::parse(text);
    match &parsed {
        Ok(file) => assert_eq!(file.to_bytes().expose(), text),
        Err(error) => {
            let lines = text.split(|byte| *byte == b'\n');
            for digits in lines.filter_map(|line| line.strip_prefix(b"share: ")?.get(..16)) {
                let is_secret =
                    digits.iter().all(u8::is_ascii_hexdigit) && occurrences(text, digits) == 1;
                assert!(
                    !is_secret || occurrences(error.to_string().as_bytes(), digits) == 0,
                    "{error}"
                );
            }
        }
    }
    parsed.ok()
}

/// Each part chooses a file, and edits it.
fn rebuild(quorum: &[u8]) {
    let chosen = each_part(quorum).take(5).filter_map(<[u8]>::split_first);
    let files: Vec<_> = chosen
        .filter_map(|(file, edits)| parse(&edited(choose(&FILES, *file).as_slice(), edits)))
        .collect();
    let shares: Vec<_> = files.iter().map(|file| &file.share).collect();
    if let Some(first) = files.first()
        && let Ok(root) = combine(&shares, &first.set)
    {
        assert_eq!((root.expose(), first.set), (&ROOT, SET));
        assert!(shares.len() >= SET.threshold.into());
    }
}

fn decrypt(edits: &[u8]) {
    let (identity, genuine) = &*ENCRYPTED;
    let changed = edited(genuine, edits);
    let file = Input::new("share", &changed).age_file().ok();
    match file.and_then(|file| decrypt_with(identity, &file).ok()) {
        Some(text) => assert_eq!(text.expose(), FILES[0]),
        None => assert_ne!(changed, *genuine),
    }
}
