//! Searches for known secrets in everything that a node leaves behind.

use aho_corasick::AhoCorasick;
use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use std::fs;
use std::path::Path;

/// One encoding of one secret.
struct Form {
    what: String,
    bytes: Vec<u8>,
}

/// Finds secrets in raw form, in hexadecimal of either case, and in base64 at any offset.
#[derive(Default)]
pub struct Canary {
    forms: Vec<Form>,
}

impl Canary {
    /// Adds a secret, which must have at least 16 bytes.
    pub fn add(&mut self, what: &str, secret: &[u8]) {
        assert!(
            secret.len() >= 16,
            "{what} is too short to be told from chance"
        );
        self.add_form(format!("{what}, raw"), secret.to_vec());
        self.add_form(format!("{what}, hex"), hex::encode(secret).into_bytes());
        self.add_form(
            format!("{what}, HEX"),
            hex::encode_upper(secret).into_bytes(),
        );
        for engine in [STANDARD, URL_SAFE] {
            for offset in 0..3 {
                let text = engine.encode([&vec![0; offset], secret].concat());
                // Leave out the characters that depend on the bytes before or after the secret.
                let inner = text.get(4..text.len() - 4).unwrap_or_default();
                self.add_form(
                    format!("{what}, base64 at {offset}"),
                    inner.as_bytes().to_vec(),
                );
            }
        }
    }

    fn add_form(&mut self, what: String, bytes: Vec<u8>) {
        self.forms.push(Form { what, bytes });
    }

    /// Lists the secrets that are in `bytes`. `place` says in the result where the bytes are from.
    pub fn search(&self, place: &str, bytes: &[u8]) -> Vec<String> {
        let forms = AhoCorasick::new(self.forms.iter().map(|it| &it.bytes));
        let forms = forms.expect("the secrets are few and short");
        let found = forms.find_overlapping_iter(bytes).map(|it| {
            let what = &self.forms[it.pattern()].what;
            format!("{what} in {place} at {}", it.start())
        });
        found.collect()
    }

    /// Lists the secrets that are in the files below `dir`. Skips files that cannot be read, because a running node
    /// deletes some.
    pub fn search_files(&self, dir: &Path) -> Result<Vec<String>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                found.extend(self.search_files(&path)?);
            } else if let Ok(bytes) = fs::read(&path) {
                found.extend(self.search(&path.display().to_string(), &bytes));
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_found_and_nothing_else() {
        let secret = b"a secret of 23 bytes!!!";
        let mut canary = Canary::default();
        canary.add("it", secret);
        let base64 = STANDARD.encode([b"xy".as_slice(), secret, b"z"].concat());
        let forms = [hex::encode(secret), hex::encode_upper(secret), base64];
        for text in forms.map(|form| format!("before {form} after")) {
            assert!(!canary.search("text", text.as_bytes()).is_empty(), "{text}");
        }
        assert_eq!(canary.search("text", secret).len(), 1);
        assert!(canary.search("text", &secret[..22]).is_empty());
    }
}
