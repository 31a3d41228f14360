//! What clients asked for, and what they were answered. The workloads of simulated and real clusters write histories,
//! and the invariants read them.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a line for people says more of some calls than of others"
)]

mod asked;
mod recorder;

use conclave_core::KeyState;
use std::collections::BTreeMap;
use std::time::Duration;

pub use asked::Asked;
pub use recorder::{Encrypted, Listener, Recorder};

/// When a call began or ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// Counts beginnings and ends from 0, so that no two moments of a history are equal.
    pub order: u64,
    /// Time since the run began.
    pub at: Duration,
}

/// An index into [`History::messages`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId(pub usize);

/// An index into [`History::proofs`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProofId(pub usize);

/// An index into [`History::data_keys`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataKeyPlace(pub usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProofKind {
    /// A message authentication code.
    Code,
    Signature,
}

/// What was changed before a code or signature is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    Nothing,
    Message,
    Proof,
}

/// An index into [`History::calls`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub usize);

/// A key as an answer shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySeen {
    pub state: KeyState,
    pub primary: u32,
    pub versions: BTreeMap<u32, KeyState>,
}

impl KeySeen {
    /// Returns the new version's number, or the reason to refuse.
    pub fn add_version(&mut self, state: KeyState) -> Result<u32, &'static str> {
        if self.state != KeyState::Active {
            return Err("KEY_STATE");
        }
        let number = self.versions.keys().next_back().map_or(1, |last| last + 1);
        self.versions.insert(number, state);
        Ok(number)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A read, or a write that succeeded and shows the key.
    Key(KeySeen),
    /// A write that succeeded and returns nothing.
    Done,
    /// In the order of the plaintexts.
    Encrypted(Vec<MessageId>),
    /// In the order of the messages. One item can be refused alone, with a reason.
    Opened(Vec<Result<Vec<u8>, String>>),
    Proved(ProofId),
    /// The code or signature is valid.
    Verified,
    /// A new data key that the cluster keeps.
    Registered(DataKeyPlace),
    Secret {
        key: String,
        version: u32,
        /// 32 bytes.
        secret: Vec<u8>,
    },
    Included {
        /// Size of the log that the proof is for.
        size: u64,
        /// The encoded record.
        leaf: Vec<u8>,
        /// Its encoded personal data. Empty if there is none, or if it was forgotten.
        personal: Vec<u8>,
        /// Hashes from the leaf up to the root.
        path: Vec<Vec<u8>>,
    },
    Random(Vec<u8>),
    Root {
        /// Number of records.
        size: u64,
        /// 32 bytes.
        root: Vec<u8>,
    },
    /// Every node would refuse the call, with this reason.
    Refused(String),
    /// Nobody knows whether the call took effect. Carries the reason, which can be empty.
    Unknown(String),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub principal: String,
    /// The request id, which the audit log records; empty for reads.
    pub request: Vec<u8>,
    pub asked: Asked,
    pub begun: Moment,
    /// `None` if the client ended before the answer came.
    pub ended: Option<(Moment, Answer)>,
}

/// A message that a client received.
#[derive(Clone, Debug)]
pub struct Message {
    /// The key that the answer names.
    pub key: String,
    /// The version that the answer names.
    pub version: u32,
    pub plaintext: Vec<u8>,
    pub ciphertext: Vec<u8>,
    pub given: Moment,
}

/// A code or signature that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    pub kind: ProofKind,
    /// The key that the answer names.
    pub key: String,
    /// The version that the answer names.
    pub version: u32,
    pub message: Vec<u8>,
    pub bytes: Vec<u8>,
}

/// A registered data key that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataKey {
    /// The key that the answer names.
    pub key: String,
    pub id: Vec<u8>,
    pub plaintext: Vec<u8>,
}

/// All calls of a run, and what they returned.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In the order in which they began.
    pub calls: Vec<Call>,
    pub messages: Vec<Message>,
    pub proofs: Vec<Proof>,
    pub data_keys: Vec<DataKey>,
    /// Second answers to acknowledged writes, which were sent again under the same request id.
    pub repeats: Vec<(CallId, Answer)>,
    moments: u64,
    by_request: BTreeMap<Vec<u8>, CallId>,
}

impl Call {
    pub fn answer(&self) -> Option<&Answer> {
        self.ended.as_ref().map(|(_, answer)| answer)
    }

    /// When the call was acknowledged as done. `None` if it was refused or its outcome is unknown.
    pub fn acknowledged(&self) -> Option<Moment> {
        match &self.ended {
            Some((_, Answer::Refused(_) | Answer::Unknown(_))) | None => None,
            // The items of a batch can fail one by one.
            Some((_, Answer::Opened(items))) if items.iter().all(Result::is_err) => None,
            Some((moment, _)) => Some(*moment),
        }
    }

    /// Whether the outcome is known: done, or refused by every node alike.
    pub fn is_settled(&self) -> bool {
        !matches!(self.answer(), None | Some(Answer::Unknown(_)))
    }
}

impl Answer {
    /// A short line for the trace, without plaintexts and secrets.
    pub fn brief(&self) -> String {
        match self {
            Self::Opened(items) => {
                let opened = items.iter().filter(|item| item.is_ok()).count();
                format!("opened {opened} of {}", items.len())
            }
            Self::Encrypted(given) => format!("encrypted {}", given.len()),
            Self::Random(_) => "random bytes".to_owned(),
            Self::Secret { version, .. } => format!("a secret of version {version}"),
            Self::Root { size, .. } => format!("root of {size}"),
            Self::Included { size, .. } => format!("proved in a log of {size}"),
            other => format!("{other:?}"),
        }
    }
}

impl History {
    /// The call that was made under a request id.
    pub fn asked(&self, request: &[u8]) -> Option<&Asked> {
        let call = self.by_request.get(request)?;
        self.calls.get(call.0).map(|call| &call.asked)
    }

    /// The least number of records in the audit log, by the answers so far.
    pub fn records_known(&self) -> u64 {
        let told = self.calls.iter().filter_map(|call| match call.answer()? {
            Answer::Root { size, .. } | Answer::Included { size, .. } => Some(*size),
            _ => None,
        });
        told.max().unwrap_or(0)
    }

    fn moment(&mut self, at: Duration) -> Moment {
        let order = self.moments;
        self.moments += 1;
        Moment { order, at }
    }
}
