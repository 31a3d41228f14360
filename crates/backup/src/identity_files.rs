//! The files with which each custodian opens an encrypted repository. Each has the identities of the backups, encrypted to one custodian.

use crate::error::BackupError;
use crate::identity::Identity;
use crate::limits::{IDENTITY_FILE_BYTES_MAX, IDENTITY_FILES_MAX};
use crate::listing::Listing;
use crate::names::IDENTITY;
use crate::repository::Repository;
use crate::trust::tag;
use conclave_crypto::backup_identity::file_tag;
use conclave_crypto::{decrypt_with, encrypt_to};

impl Repository {
    /// Writes the file of each custodian who lacks a good one. Takes their names and recipients, and returns names.
    pub fn mend_identity_files(
        &self,
        listing: &Listing,
        identity: &Identity,
        custodians: &[(String, String)],
    ) -> Result<Vec<String>, BackupError> {
        let mut mended = Vec::new();
        let (Some(text), Some(first)) = (identity.text(), identity.lines().next()) else {
            return Ok(mended);
        };
        for (name, recipient) in custodians {
            let prefix = format!("{}-{}-", listing.tag, tag(recipient));
            // Nobody but the custodian can open the file, so its name proves that one of us has written it.
            let name_of = |file: &[u8]| {
                let proof = file_tag(first, &[prefix.as_bytes(), file].concat());
                format!("{prefix}{}{IDENTITY}", hex::encode(proof))
            };
            let mut files = self.identity_files(listing, &prefix);
            if !files.any(|(name, file)| name == name_of(&file)) {
                let file = encrypt_to(recipient, text.as_bytes());
                let file = file.map_err(BackupError::at(name))?;
                self.put_once(&name_of(&file), &file)?;
                mended.push(name.clone());
            }
        }
        Ok(mended)
    }

    /// Adds the identities that this repository has for the holder of `own`.
    pub(crate) fn unlock(&self, listing: &Listing, own: Identity) -> Identity {
        let mut all = Identity::default();
        for recipient in own.recipients() {
            let prefix = format!("{}-{}-", listing.tag, tag(&recipient));
            for (_, file) in self.identity_files(listing, &prefix) {
                let opened = own.text().and_then(|it| decrypt_with(it, &file).ok());
                let found =
                    opened.and_then(|it| Identity::of(str::from_utf8(it.expose()).ok()?).ok());
                all = all.with(&found.unwrap_or_default());
            }
        }
        own.with(&all)
    }

    /// Skips the files that cannot be read.
    fn identity_files<'a>(
        &'a self,
        listing: &'a Listing,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a str, Vec<u8>)> + use<'a> {
        let own = listing
            .beginning_with(prefix)
            .filter(|name| name.ends_with(IDENTITY));
        let read = |name| Some((name, self.get_small(name, IDENTITY_FILE_BYTES_MAX).ok()?));
        own.take(IDENTITY_FILES_MAX).filter_map(read)
    }
}
