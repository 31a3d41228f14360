//! Reads key material for an import, and checks it before anything is made.

use crate::dialog::Dialog;
use crate::error::Error;
use conclave_core::algorithm::{Mechanism, SigningKind};
use conclave_core::{Algorithm, Protection};
use conclave_crypto::PrivateMaterial;
use conclave_crypto::import::{fits, takes};
use conclave_crypto::limits::HMAC_KEY_BYTES;
use conclave_input::{Encoding, Input, Kind, Material};
use std::path::Path;

pub struct MaterialFile {
    file: Input,
    found: Material,
    /// The user has said that the file is a bare key.
    has_encoding: bool,
}

impl MaterialFile {
    pub fn read(path: &Path, encoding: Option<Encoding>) -> Result<Self, Error> {
        let file = Input::read(path, Kind::KEY)?;
        let found = file
            .material(encoding)
            .map_err(Error::input("WRAPPED_KEY_INVALID"))?;
        Ok(Self {
            file,
            found,
            has_encoding: encoding.is_some(),
        })
    }

    /// Fails unless a node would take the material for such a key.
    pub(super) fn checked(
        &self,
        algorithm: Algorithm,
        protection: Protection,
        dialog: &dyn Dialog,
    ) -> Result<PrivateMaterial, Error> {
        let material = PrivateMaterial::from_slice(&self.found.bytes);
        // Nearly any file would fit an HMAC: also a key with a line feed behind it, its digits, or a private key.
        let (bytes, is_bare) = (
            self.found.bytes.len(),
            self.found.looks_like.is_none() && *self.found.bytes == *self.file.raw(),
        );
        let is_doubtful = !self.has_encoding
            && protection == Protection::Software
            && matches!(algorithm.mechanism(), Mechanism::Mac(hash) if bytes != 32 && !(is_bare && bytes == hash.bytes()));
        let is_other = self
            .found
            .algorithm
            .is_some_and(|found| found != algorithm.as_str());
        if !is_doubtful
            && !is_other
            && material.is_ok_and(|material| fits(algorithm, protection, &material))
        {
            return self.unchecked(dialog);
        }
        let (name, found) = (self.file.name(), self.found.describe());
        let decodes = |encoding| self.file.secret(Some(encoding)).is_ok();
        let remedy = if self.found.looks_like.is_some()
            && (decodes(Encoding::Hex) || decodes(Encoding::Base64))
        {
            "to decode the file, give --format hex or --format base64"
        } else if is_doubtful && HMAC_KEY_BYTES.contains(&bytes) {
            "check the file; if all its bytes are the key, give --format raw"
        } else {
            "check the file and --algorithm; `conclave key import --help` says what each algorithm takes"
        };
        // A node takes only PKCS#8, but this program converts all formats of private keys.
        let signing = match algorithm.mechanism() {
            Mechanism::Sign(kind) => Some(kind),
            Mechanism::Receive(kind) => kind.as_signing(),
            Mechanism::Aes128Gcm
            | Mechanism::Aes256Gcm
            | Mechanism::ChaCha20Poly1305
            | Mechanism::XChaCha20Poly1305
            | Mechanism::Aes256GcmSiv
            | Mechanism::Mac(_) => None,
        };
        let takes = if signing.is_some_and(SigningKind::is_pkcs8) {
            "a private key of this algorithm"
        } else {
            takes(algorithm, protection)
        };
        let algorithm = algorithm.as_str();
        let problem = format!("{algorithm} takes {takes}, but {name} has {found}");
        Err(Error::Material { problem, remedy })
    }

    /// Returns the material of a key whose algorithm is not known here.
    pub fn unchecked(&self, dialog: &dyn Dialog) -> Result<PrivateMaterial, Error> {
        let material =
            PrivateMaterial::from_slice(&self.found.bytes).map_err(|_| Error::NoKey {
                path: self.file.name().into(),
                expected: "a key: its bytes, or a private key",
            })?;
        warn_of_text(&self.file, &self.found, dialog);
        Ok(material)
    }
}

/// Warns if bytes that are taken as they are look like hex or base64.
pub fn warn_of_text(file: &Input, material: &Material, dialog: &dyn Dialog) {
    if let Some(text) = material.looks_like {
        dialog.warn(&format!(
            "{} looks like {text}, and its {} bytes are taken as they are. To decode it, give --format hex or --format base64. If \
             this is right, give --format raw",
            file.name(),
            material.bytes.len()
        ));
    }
}
