//! The names and ids of keys that a program has made through this module.

/// A key cannot be renamed. So a key without a label gets this prefix and a random number, and its label later becomes an alias.
pub(crate) const UNNAMED: &str = "pkcs11-";
/// The key's label with the `CKA_ID` that the program has chosen for version 1, in base64.
pub(crate) const ID_LABEL: &str = "pkcs11.id";

pub(crate) const RANDOM_DIGITS: usize = 16;

/// `key` has its keyring.
pub(crate) fn came_unnamed(key: &str) -> bool {
    let random = key
        .split_once('/')
        .and_then(|(_, name)| name.strip_prefix(UNNAMED));
    random
        .is_some_and(|it| it.len() == RANDOM_DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit()))
}
