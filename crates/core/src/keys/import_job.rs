//! Import jobs. Each job has a public key, under which a user wraps key material from outside.

use super::create::KeySpec;
use super::origin::Loan;
use crate::algorithm::{OaepHash, Protection, RsaSize};
use crate::codec::Later;
use crate::ids::{ImportJobId, KeyId, SetId, TimeMs, VersionNumber};
use crate::level::{Feature, Level};
use crate::material::Wrapped;
use crate::names::{KeyName, KeyringName};
use crate::period::ImportLife;
use serde::{Deserialize, Serialize};

/// How the user wraps the material: under an AES key that is used only once. The AES key is encrypted with RSA-OAEP
/// (`CKM_RSA_AES_KEY_WRAP`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportMethod {
    RsaOaep3072Sha256Aes256 = 1,
    RsaOaep4096Sha256Aes256,
    RsaOaep3072Sha1Aes256,
    RsaOaep4096Sha1Aes256,
    RsaOaep2048Sha256Aes256,
    RsaOaep2048Sha1Aes256,
}

impl ImportMethod {
    /// The better methods come first.
    pub const ALL: [Self; 6] = [
        Self::RsaOaep3072Sha256Aes256,
        Self::RsaOaep4096Sha256Aes256,
        Self::RsaOaep3072Sha1Aes256,
        Self::RsaOaep4096Sha1Aes256,
        Self::RsaOaep2048Sha256Aes256,
        Self::RsaOaep2048Sha1Aes256,
    ];

    /// The name that is bound into the wrapped private key and shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::RsaOaep3072Sha256Aes256 => "rsa3072",
            Self::RsaOaep4096Sha256Aes256 => "rsa4096",
            Self::RsaOaep3072Sha1Aes256 => "rsa3072-sha1",
            Self::RsaOaep4096Sha1Aes256 => "rsa4096-sha1",
            Self::RsaOaep2048Sha256Aes256 => "rsa2048",
            Self::RsaOaep2048Sha1Aes256 => "rsa2048-sha1",
        }
    }

    /// The number in the API.
    pub fn number(self) -> i32 {
        self as i32
    }

    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.number() == number)
    }

    /// The size and hash of the job's RSA key.
    pub fn rsa(self) -> (RsaSize, OaepHash) {
        match self {
            Self::RsaOaep3072Sha256Aes256 => (RsaSize::Bits3072, OaepHash::Sha256),
            Self::RsaOaep4096Sha256Aes256 => (RsaSize::Bits4096, OaepHash::Sha256),
            Self::RsaOaep3072Sha1Aes256 => (RsaSize::Bits3072, OaepHash::Sha1),
            Self::RsaOaep4096Sha1Aes256 => (RsaSize::Bits4096, OaepHash::Sha1),
            Self::RsaOaep2048Sha256Aes256 => (RsaSize::Bits2048, OaepHash::Sha256),
            Self::RsaOaep2048Sha1Aes256 => (RsaSize::Bits2048, OaepHash::Sha1),
        }
    }

    pub(crate) fn since(self) -> Level {
        match self.rsa().0 {
            RsaSize::Bits2048 => Feature::Rsa2048Imports.level(),
            RsaSize::Bits3072 | RsaSize::Bits4096 => Level::FIRST,
        }
    }
}

/// The fields that an import job has since the third level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFields {
    /// The job allows any number of imports until it expires.
    pub is_reusable: bool,
    pub later: Later<()>,
}

/// A key pair for imports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportJob {
    /// The job can import only into this keyring.
    pub keyring: KeyringName,
    pub method: ImportMethod,
    /// The public half, as `SubjectPublicKeyInfo` in DER.
    pub public: Box<[u8]>,
    /// The private half; `None` once it was used up.
    pub wrapped: Option<Wrapped>,
    pub created_at: TimeMs,
    /// After this time the job cannot be used, and a tick removes it.
    pub expires_at: TimeMs,
    /// The key and version that were last imported with this job.
    pub used: Option<(KeyId, VersionNumber)>,
    /// The protection of the private half, and of the imported key.
    pub protection: Protection,
    pub later: Later<JobFields>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewImportJob {
    /// Drawn by the proposer.
    pub id: ImportJobId,
    /// The job can import only into this keyring.
    pub keyring: KeyringName,
    pub method: ImportMethod,
    pub lives: ImportLife,
    /// The private half depends on the ceremony that made this set. If the ceremony was held again since, the
    /// outcome is a conflict.
    pub set: SetId,
    /// The private half.
    pub wrapped: Wrapped,
    /// The public half, as `SubjectPublicKeyInfo` in DER.
    pub public: Box<[u8]>,
    /// The protection of the private half, and of the imported key.
    pub protection: Protection,
    pub later: Later<JobFields>,
}

impl NewImportJob {
    pub(crate) fn since(&self) -> Level {
        if self.later.is_reusable {
            Feature::ReusableImportJobs.level()
        } else {
            self.method.since()
        }
    }

    pub(crate) fn describe(&self) -> String {
        let (method, protection) = (self.method.as_str(), self.protection.as_str());
        let (id, keyring) = (self.id, &self.keyring);
        let reusable = if self.later.is_reusable {
            ", reusable"
        } else {
            ""
        };
        format!("{id} of keyring {keyring}, {method}, protection {protection}{reusable}")
    }
}

/// The new key or version for imported material.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportTarget {
    /// Version 1 of a new key.
    Key {
        spec: KeySpec,
        /// Drawn by the proposer.
        id: KeyId,
        /// As in `Change::CreateKey`.
        set: SetId,
    },
    /// The next version of an existing key.
    Version {
        name: KeyName,
        /// As in `Change::RotateKey`.
        id: KeyId,
        /// As in `Change::RotateKey`.
        version: VersionNumber,
    },
    /// The only version of a lent key.
    Loan {
        name: KeyName,
        /// As in `Change::RotateKey`.
        id: KeyId,
        loan: Loan,
    },
}

impl ImportTarget {
    pub fn name(&self) -> &KeyName {
        match self {
            Self::Key { spec, .. } => &spec.name,
            Self::Version { name, .. } | Self::Loan { name, .. } => name,
        }
    }

    pub(crate) fn version(&self) -> VersionNumber {
        match self {
            Self::Key { .. } | Self::Loan { .. } => VersionNumber(1),
            Self::Version { version, .. } => *version,
        }
    }

    /// Clears the fields that the proposer added.
    pub(crate) fn forget_proposer(&mut self) {
        match self {
            Self::Key { id, set, .. } => {
                *id = KeyId::default();
                *set = SetId::default();
            }
            Self::Version { id, version, .. } => {
                *id = KeyId::default();
                *version = VersionNumber::default();
            }
            Self::Loan { id, loan, .. } => (*id, loan.fingerprint) = (KeyId::default(), [0; 32]),
        }
    }
}
