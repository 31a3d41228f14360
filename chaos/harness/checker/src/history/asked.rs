//! The calls that clients make, with their arguments.

use super::{Changed, DataKeyPlace, MessageId, ProofId, ProofKind};
use crate::named::operation_of;
use conclave_core::Transition;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    CreateKey {
        key: String,
        /// The key begins `PRE_ACTIVE`.
        later: bool,
    },
    /// The key begins `PRE_ACTIVE`, and the cluster activates it on its date.
    CreateDatedKey {
        key: String,
        /// Milliseconds since 1970.
        date_ms: u64,
    },
    /// Only the cluster does this.
    PrepareRotation {
        key: String,
    },
    RotateKey {
        key: String,
    },
    Transition {
        key: String,
        /// `None`: the whole key.
        version: Option<u32>,
        transition: Transition,
    },
    /// Schedules the destruction of a key or of one version, one day later.
    Destroy {
        key: String,
        /// `None`: the whole key.
        version: Option<u32>,
        /// Destroys the key even if it was used recently.
        force: bool,
    },
    Grant(String),
    Revoke(String),
    Encrypt {
        /// A key or an alias.
        key: String,
        /// `None`: the primary version.
        version: Option<u32>,
        /// Different from all other plaintexts of the run.
        plaintexts: Vec<Vec<u8>>,
    },
    DataKey {
        key: String,
    },
    /// Generates a data key that the cluster keeps.
    Register {
        key: String,
    },
    OpenDataKey(DataKeyPlace),
    DeleteDataKey(DataKeyPlace),
    SetAlias {
        alias: String,
        /// In the same keyring as the alias.
        key: String,
        /// The alias exists already and gets another key.
        moves: bool,
    },
    DeleteAlias {
        alias: String,
    },
    ProveRecord {
        sequence: u64,
    },
    /// Forgets the personal data of a record.
    Forget {
        sequence: u64,
    },
    Decrypt {
        messages: Vec<MessageId>,
    },
    /// Decrypts and encrypts inside the node, under the same key.
    ReEncrypt {
        message: MessageId,
    },
    Prove {
        kind: ProofKind,
        key: String,
        /// `None`: the primary version.
        version: Option<u32>,
        message: Vec<u8>,
    },
    /// A use of the table `plain::PLAIN_USES`.
    Plain {
        name: &'static str,
        key: String,
        /// `None`: the primary version.
        version: Option<u32>,
    },
    /// Verifies a code or signature under the version that made it.
    Check {
        kind: ProofKind,
        proof: ProofId,
        /// The part that was changed before the call. A changed proof must not verify.
        changed: Changed,
    },
    SetRotation {
        key: String,
        /// `None`: the key is rotated by hand only.
        every_ms: Option<u64>,
    },
    Random,
    GetKey {
        key: String,
    },
    /// Reads the root of the audit log.
    ReadRoot,
}

impl Asked {
    /// The operation's name in the audit log; `None` if the call leaves no record.
    pub fn operation(&self) -> Option<&'static str> {
        Some(match self {
            Self::CreateKey { .. } | Self::CreateDatedKey { .. } => "CreateKey",
            Self::RotateKey { .. } => "RotateKey",
            Self::PrepareRotation { .. } => "PrepareRotation",
            Self::Transition { transition, .. } => transition.operation().as_str(),
            Self::Destroy { .. } => Transition::ScheduleDestruction.operation().as_str(),
            Self::Grant(_) | Self::Revoke(_) => "ChangeRules",
            Self::Encrypt { .. } => "Encrypt",
            Self::DataKey { .. } | Self::Register { .. } => "GenerateDataKey",
            Self::OpenDataKey(_) => "DecryptDataKey",
            Self::DeleteDataKey(_) => "DeleteDataKey",
            Self::SetAlias { moves: false, .. } => "CreateAlias",
            Self::SetAlias { moves: true, .. } => "UpdateAlias",
            Self::DeleteAlias { .. } => "DeleteAlias",
            Self::Forget { .. } => "ForgetPersonalData",
            Self::Decrypt { .. } => "Decrypt",
            Self::ReEncrypt { .. } => "ReEncrypt",
            Self::Prove { kind, .. } => match kind {
                ProofKind::Code => "GenerateMac",
                ProofKind::Signature => "Sign",
            },
            Self::Check { kind, .. } => match kind {
                ProofKind::Code => "VerifyMac",
                ProofKind::Signature => "Verify",
            },
            Self::Plain { name, .. } => operation_of(name),
            Self::SetRotation { .. } => "SetKeyRotation",
            Self::Random => "GenerateRandom",
            Self::GetKey { .. } | Self::ReadRoot | Self::ProveRecord { .. } => return None,
        })
    }

    pub fn is_write(&self) -> bool {
        match self {
            Self::CreateKey { .. }
            | Self::CreateDatedKey { .. }
            | Self::RotateKey { .. }
            | Self::PrepareRotation { .. }
            | Self::Transition { .. }
            | Self::Destroy { .. }
            | Self::SetRotation { .. }
            | Self::DeleteDataKey(_)
            | Self::SetAlias { .. }
            | Self::DeleteAlias { .. }
            | Self::Forget { .. }
            | Self::Grant(_)
            | Self::Revoke(_) => true,
            Self::Encrypt { .. }
            | Self::DataKey { .. }
            | Self::Decrypt { .. }
            | Self::ReEncrypt { .. }
            | Self::Prove { .. }
            | Self::Check { .. }
            | Self::Random
            | Self::Plain { .. }
            | Self::Register { .. }
            | Self::OpenDataKey(_)
            | Self::ProveRecord { .. }
            | Self::GetKey { .. }
            | Self::ReadRoot => false,
        }
    }
}

impl Asked {
    /// A short line for the trace, without plaintexts.
    pub fn brief(&self) -> String {
        match self {
            Self::Encrypt {
                key,
                version,
                plaintexts,
            } => format!("Encrypt {} under {key} {version:?}", plaintexts.len()),
            Self::Decrypt { messages } if messages.len() > 3 => {
                format!("Decrypt {} messages", messages.len())
            }
            Self::Prove {
                kind, key, version, ..
            } => format!("Prove by {kind:?} under {key} {version:?}"),
            other => format!("{other:?}"),
        }
    }
}
