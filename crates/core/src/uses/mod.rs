//! Uses of keys: the operations, the records that nodes propose, and the verdicts of `apply`.

mod batch;
mod decision;
mod leaf;
mod memory;

pub use batch::{BatchId, UseBatch};
pub use decision::{Denial, UsePermit};
pub(crate) use leaf::write_use_leaf;
#[cfg(test)]
pub(crate) use memory::{AppliedBatch, Incarnations};
pub(crate) use memory::{Batches, BatchesLoader, Recall};

use crate::access::{Export, ExportedTo};
use crate::algorithm::{Algorithm, Mechanism, Protection, Purpose, ReceivingKind};
use crate::codec::{self, Later};
use crate::context::EncryptionContext;
use crate::ids::{AuditSequence, KeyId, RequestId, Revision, TimeMs, VersionNumber};
use crate::keys::{DataKeyUse, KeyInfo, level_of_data_key};
use crate::level::{Feature, Level};
use crate::names::{KeyName, PrincipalName};
use crate::refusal::UseRefusal;
use crate::rules::{Authentication, Permission};
use conclave_record::AuditOperation;
use serde::{Deserialize, Serialize};
use std::ops::Range;

macro_rules! operations {
    ($($operation:ident, $since:literal, $act:ident, $purpose:expr;)+) => {
        /// An operation that touches key material, or the HSM's random generator. Stored by its place in this list, so new
        /// operations come last.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Operation {
            $($operation,)+
        }

        impl Operation {
            pub const ALL: &[Self] = &[$(Self::$operation,)+];

            fn row(self) -> (AuditOperation, u32, Option<Purpose>, Permission) {
                match self {
                    $(Self::$operation => (AuditOperation::$operation, $since, $purpose, Permission::$act),)+
                }
            }
        }
    };
}

// The name in the audit log, the level of the cluster that brought the operation, its act, and the purpose of its keys.
operations! {
    Encrypt,             1, Encrypt,   Some(Purpose::Encrypt);
    Decrypt,             1, Decrypt,   Some(Purpose::Encrypt);
    GenerateDataKey,     1, Encrypt,   Some(Purpose::Encrypt);
    ReEncrypt,           1, Decrypt,   Some(Purpose::Encrypt);
    GenerateRandom,      1, Random,    None;
    GenerateMac,         1, Mac,       Some(Purpose::Mac);
    VerifyMac,           1, Verify,    Some(Purpose::Mac);
    Sign,                1, Sign,      Some(Purpose::Sign);
    Verify,              1, Verify,    Some(Purpose::Sign);
    DecryptDataKey,      1, Decrypt,   Some(Purpose::Encrypt);
    ExportKey,           1, ExportKey, None;
    AsymmetricDecrypt,   1, Decrypt,   Some(Purpose::AsymmetricDecrypt);
    Decapsulate,         1, Decrypt,   Some(Purpose::AsymmetricDecrypt);
    DeriveSharedSecret,  1, Agree,     Some(Purpose::Agree);
    GenerateDataKeyPair, 1, Encrypt,   Some(Purpose::Encrypt);
    RegisterDataKey,     1, Encrypt,   Some(Purpose::Encrypt);
    DecryptForeign,      2, Decrypt,   Some(Purpose::Encrypt);
    AsymmetricEncrypt,   2, Encrypt,   Some(Purpose::AsymmetricDecrypt);
}

impl Operation {
    pub fn as_str(self) -> &'static str {
        self.row().0.as_str()
    }

    pub fn since(self) -> Level {
        Level::new(self.row().1).expect("levels begin at 1")
    }

    /// What the caller does with the first key. With a second key, the caller encrypts.
    pub fn act(self) -> Permission {
        self.row().3
    }

    /// `None` if every purpose is allowed, or no key is needed.
    pub fn purpose(self) -> Option<Purpose> {
        self.row().2
    }

    /// Whether keys of this algorithm allow the operation. The purpose alone does not decide: decryption and decapsulation
    /// have the same purpose, but need different keys.
    pub fn takes(self, algorithm: Algorithm) -> bool {
        let decapsulates = matches!(
            algorithm.mechanism(),
            Mechanism::Receive(ReceivingKind::MlKem(_))
        );
        decapsulates == (self == Self::Decapsulate) && self.purpose() == Some(algorithm.purpose())
    }

    /// In Vault, every key also makes HMACs, and an RSA key both signs and encrypts.
    pub(crate) fn takes_in_vault(self, key: &KeyInfo) -> bool {
        let encrypts = key.fields().origin.is_vault() && key.algorithm.signing_rsa().is_some();
        self.takes(key.algorithm)
            || (self.purpose() == Some(Purpose::Mac) && key.protection == Protection::Software)
            || (self.purpose() == Some(Purpose::Encrypt) && encrypts)
    }
}

/// The key of a use, at the time of the decision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsedKey {
    /// The key's own name. If the key does not exist, the name from the request or the ciphertext.
    pub name: KeyName,
    /// `None` if the key did not exist.
    pub id: Option<KeyId>,
    /// `None` if the decision came before a version was chosen.
    pub version: Option<VersionNumber>,
    /// The key's revision; 0 if the key did not exist.
    pub revision: Revision,
    /// The alias that the caller used. A change of an alias also changes the key's revision, so `apply` need not compare
    /// the alias (docs/adr/0012).
    pub alias: Option<KeyName>,
    /// The revision of the access rules on the key's keyring.
    pub access_revision: Revision,
}

/// One use, with the node's decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseRecord {
    pub request: RequestId,
    /// The client's attempt at this request, from 0.
    pub attempt: u32,
    pub principal: PrincipalName,
    pub authentication: Authentication,
    /// The caller's address.
    pub source: String,
    pub operation: Operation,
    /// `None` for random bytes.
    pub key: Option<UsedKey>,
    /// Only for a re-encryption: the key of the result.
    pub destination: Option<UsedKey>,
    /// The registered data key that the use makes or opens.
    pub data_key: Option<Box<DataKeyUse>>,
    pub context: EncryptionContext,
    /// Only for a re-encryption: the context of the result.
    pub destination_context: EncryptionContext,
    /// Only for a re-encryption: a message is now bound to other additional data than before.
    pub aad_replaced: bool,
    /// The number of items in a batch. For refusals: how many refusals of this principal, for the same reason, share
    /// this record. The other fields then show the first refusal.
    pub count: u32,
    /// `None` if the use was allowed and succeeded.
    pub refusal: Option<UseRefusal>,
    /// Only for an export to a public key: its SHA-256.
    pub exported_to: Option<[u8; 32]>,
    /// If the decision depends on the time: the recorded times at which it is right.
    pub holds: Option<Range<TimeMs>>,
    pub later: Later<UseFields>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseFields {
    /// Only for an export by the bridge.
    pub target: Option<KeyName>,
    pub later: Later<()>,
}

impl UseRecord {
    pub(crate) fn since(&self) -> Level {
        let mut since = self.operation.since().max(self.authentication.since());
        if self.refusal == Some(UseRefusal::AskHome) {
            since = since.max(Feature::Regions.level());
        }
        if let Some(DataKeyUse::Register(new)) = self.data_key.as_deref() {
            since = since.max(new.later.since());
        }
        match self.data_key.as_deref() {
            Some(DataKeyUse::Register(new)) if new.later.life.is_some() => since
                .max(level_of_data_key(&new.wrapped))
                .max(Feature::DataKeyLifecycle.level()),
            _ if self.later.target.is_some() => since.max(Feature::Clouds.level()),
            Some(DataKeyUse::Register(new)) => since.max(level_of_data_key(&new.wrapped)),
            Some(DataKeyUse::Of { .. }) | None => since,
        }
    }

    /// `apply` will accept the decision only at these times.
    pub fn hold_during(&mut self, times: Range<TimeMs>) {
        let known = self.holds.take().unwrap_or(times.clone());
        self.holds = Some(known.start.max(times.start)..known.end.min(times.end));
    }

    /// An export has only one context, and it belongs to the wrapping key.
    pub(crate) fn context_of_destination(&self) -> &EncryptionContext {
        if self.operation == Operation::ExportKey {
            &self.context
        } else {
            &self.destination_context
        }
    }

    /// The bytes that the record adds to a batch if it shares nothing with other records, roughly.
    pub fn encoded_bytes(&self) -> usize {
        codec::encoded_bytes(self)
    }
}

/// The decision of `apply` on one use record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The node's decision was made on the current state, and the record is in the audit log.
    Recorded(AuditSequence),
    /// The state has changed meanwhile: the node must decide again.
    Retry,
}

impl Export {
    /// `None` if the record lacks a part of an allowed export.
    pub fn of(record: &UseRecord) -> Option<Self> {
        let key = record.key.as_ref()?;
        let to = match &record.destination {
            Some(under) => {
                ExportedTo::Key(under.name.clone(), under.version?, record.context.clone())
            }
            None => ExportedTo::Public(record.exported_to?),
        };
        Some(Self {
            key: key.name.clone(),
            version: key.version?,
            to,
        })
    }
}
