//! The outcomes of commands: what `apply` returns.

use crate::codec::{self, DecodeError};
use crate::ids::{ImportJobId, LogIndex};
use crate::keys::{AliasView, KeyView};
use crate::refusal::Refusal;
use crate::uses::Verdict;
use serde::{Deserialize, Serialize};

/// The result of `apply`, the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The cluster was formed, or time passed.
    None,
    Written(Result<Written, Refusal>),
    /// One verdict for each record of the batch, in the same order.
    Verdicts(Vec<Verdict>),
    /// Nothing was recorded: the batch exceeds a limit, is too old to be remembered, comes from a process that has
    /// ended or from a removed node, or has the id of another batch.
    BatchRefused,
    /// Each node has the digest of its state at this log index.
    Compared(LogIndex),
    /// One answer for each write of the command, in the same order.
    EachWritten(Vec<Result<Written, Refusal>>),
    /// Like `Written`, in a cluster with regions. The proposer may lag, and not know of them.
    WrittenAtHome(Result<Written, Refusal>),
    /// The same for `EachWritten`.
    EachWrittenAtHome(Vec<Result<Written, Refusal>>),
}

impl Outcome {
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Written {
    /// For changes that return nothing else.
    Done,
    /// The key right after the write.
    Key(Box<KeyView>),
    /// The alias right after the write, or right before it was deleted.
    Alias(Box<AliasView>),
    ImportJob(ImportJobId),
    /// This was the last approval, and the proposed change is done.
    Approved,
}

pub(crate) type WriteResult = Result<Written, Refusal>;

impl From<()> for Written {
    fn from((): ()) -> Self {
        Self::Done
    }
}

impl From<KeyView> for Written {
    fn from(key: KeyView) -> Self {
        Self::Key(Box::new(key))
    }
}

impl From<AliasView> for Written {
    fn from(alias: AliasView) -> Self {
        Self::Alias(Box::new(alias))
    }
}
