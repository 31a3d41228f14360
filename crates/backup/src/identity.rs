//! [`Identity`]: the keys that open encrypted backups.

use crate::error::BackupError;
use conclave_crypto::age_file::decrypting;
use conclave_crypto::{CryptoError, recipient_of};
use conclave_input::{Input, Kind};
use std::path::Path;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The age identities that open encrypted files, if there are any.
#[derive(Clone, Default)]
pub struct Identity(Option<Arc<Zeroizing<String>>>);

impl Identity {
    pub fn read(path: Option<&Path>) -> Result<Self, BackupError> {
        let Some(path) = path else {
            return Ok(Self(None));
        };
        let text = Input::read(path, Kind::IDENTITY)?.age_identities()?;
        Self::of(&text).map_err(BackupError::at(path.display()))
    }

    /// Takes the text of an identity file.
    pub fn of(text: &str) -> Result<Self, CryptoError> {
        recipient_of(text)?;
        Ok(Self(Some(Arc::new(text.to_owned().into()))))
    }

    pub fn text(&self) -> Option<&str> {
        self.0.as_deref().map(|it| it.as_str())
    }

    pub fn recipients(&self) -> impl Iterator<Item = String> {
        self.lines().filter_map(|it| recipient_of(it).ok())
    }

    /// Only the identities that `other` lacks.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        Self::of_lines(&self.lines_beyond(other).collect::<Vec<_>>())
    }

    #[must_use]
    pub fn with(self, other: &Self) -> Self {
        let all = self.lines().chain(other.lines_beyond(&self));
        Self::of_lines(&all.collect::<Vec<_>>())
    }

    /// The recipient of the identity that opens an age file with this beginning.
    pub(crate) fn recipient_for(&self, beginning: &[u8]) -> Option<String> {
        let found = self.lines().find(|it| decrypting(it, beginning).is_ok());
        recipient_of(found?).ok()
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        let all = self.text().unwrap_or_default().lines().map(str::trim);
        all.filter(|it| !it.is_empty() && !it.starts_with('#'))
    }

    fn lines_beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        self.lines()
            .filter(|it| other.lines().all(|known| known != *it))
    }

    fn of_lines(lines: &[&str]) -> Self {
        let text = || Arc::new(Zeroizing::new([lines, &[""]].concat().join("\n")));
        Self((!lines.is_empty()).then(text))
    }
}
