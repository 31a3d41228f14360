//! The kinds of calls from which clients draw, and how often they draw each.

use super::super::plain::{PLAIN_USES, PlainUse};
use crate::history::ProofKind;
use conclave_core::Transition;

#[derive(Clone, Copy)]
pub enum Kind {
    Create,
    Rotate,
    Move(Transition),
    Destroy,
    SetRotation,
    Grant,
    Revoke,
    Encrypt,
    EncryptBatch,
    EncryptByAlias,
    Decrypt,
    DecryptBatch,
    ReEncrypt,
    DataKey,
    Register,
    OpenDataKey,
    DeleteDataKey,
    SetAlias,
    DeleteAlias,
    Prove(ProofKind),
    Check(ProofKind),
    Plain(&'static PlainUse),
    Random,
    Read,
    ReadRoot,
    ProveRecord,
    Forget,
    Repeat,
}

/// With the base weight of each kind, which a seed's own weight multiplies. A seed draws its weights in this order, so a
/// new kind changes what seeds mean.
const KINDS: [(Kind, u32); 34] = [
    (Kind::Create, 3),
    (Kind::Rotate, 3),
    (Kind::Move(Transition::Suspend), 4),
    (Kind::Move(Transition::Resume), 6),
    (Kind::Move(Transition::Deactivate), 1),
    (Kind::Move(Transition::Activate), 2),
    (Kind::Grant, 2),
    (Kind::Revoke, 2),
    (Kind::Encrypt, 18),
    (Kind::Decrypt, 14),
    (Kind::EncryptBatch, 5),
    (Kind::DecryptBatch, 5),
    (Kind::DataKey, 5),
    (Kind::ReEncrypt, 4),
    (Kind::Random, 2),
    (Kind::Read, 8),
    (Kind::Repeat, 3),
    (Kind::ReadRoot, 2),
    (Kind::Move(Transition::MarkCompromised), 1),
    (Kind::Destroy, 2),
    (Kind::Move(Transition::CancelDestruction), 1),
    (Kind::Prove(ProofKind::Code), 6),
    (Kind::Check(ProofKind::Code), 6),
    (Kind::Prove(ProofKind::Signature), 6),
    (Kind::Check(ProofKind::Signature), 6),
    (Kind::SetRotation, 3),
    (Kind::Register, 6),
    (Kind::OpenDataKey, 9),
    (Kind::DeleteDataKey, 5),
    (Kind::SetAlias, 3),
    (Kind::DeleteAlias, 1),
    (Kind::EncryptByAlias, 8),
    (Kind::ProveRecord, 2),
    (Kind::Forget, 1),
];
const PLAIN_WEIGHT: u32 = 4;

pub fn kinds() -> impl Iterator<Item = (Kind, u32)> {
    let plain = PLAIN_USES.iter().map(|it| (Kind::Plain(it), PLAIN_WEIGHT));
    KINDS.into_iter().chain(plain)
}

impl Kind {
    /// Without these, a run has nothing to do.
    pub fn is_indispensable(self) -> bool {
        matches!(self, Self::Create | Self::Encrypt)
    }

    /// The principal who usually makes the call.
    pub(super) fn principal(self) -> &'static str {
        match self {
            Self::Create
            | Self::Grant
            | Self::Revoke
            | Self::Destroy
            | Self::DeleteDataKey
            | Self::SetAlias
            | Self::DeleteAlias
            | Self::Forget => "admin",
            Self::Rotate
            | Self::Move(_)
            | Self::SetRotation
            | Self::ProveRecord
            | Self::ReadRoot => "ops",
            Self::Encrypt
            | Self::Decrypt
            | Self::EncryptBatch
            | Self::DecryptBatch
            | Self::DataKey
            | Self::Register
            | Self::OpenDataKey
            | Self::EncryptByAlias
            | Self::ReEncrypt
            | Self::Prove(_)
            | Self::Check(_)
            | Self::Plain(_)
            | Self::Random
            | Self::Read
            | Self::Repeat => "app",
        }
    }
}
