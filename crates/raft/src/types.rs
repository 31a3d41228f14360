//! openraft's types, as this crate uses them.

pub(crate) use crate::runtime::Runtime;
use bytes::Bytes;
use conclave_core::NodeId;
use conclave_core::limits::MEMBERS_MAX;
use conclave_core::members::Member;
use conclave_core::members::Membership;
use openraft::type_config::alias;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

openraft::declare_raft_types!(
    /// What openraft replicates.
    pub(crate) Types:
        D = Proposal,
        R = Applied,
        Node = Member,
        AsyncRuntime = Runtime,
);

pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type Payload = alias::PayloadOf<Types>;
pub(crate) type RaftMembership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;

/// The index of an entry, or 0 if there is no entry.
pub(crate) fn index(log_id: Option<LogId>) -> u64 {
    log_id.map_or(0, |id| id.index)
}

/// Bytes that this crate does not decode. Cheap to clone; `Debug` shows only their length.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Opaque(pub(crate) Bytes);

impl From<Vec<u8>> for Opaque {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl fmt::Debug for Opaque {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Opaque {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Opaque {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Copy;
        impl Visitor<'_> for Copy {
            type Value = Opaque;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Opaque, E> {
                Ok(Opaque(Bytes::copy_from_slice(bytes)))
            }
        }
        deserializer.deserialize_bytes(Copy)
    }
}

/// An encoded [`Command`](conclave_core::Command).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposal(pub(crate) Opaque);

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// An encoded [`Outcome`](conclave_core::Outcome). Empty for openraft's own entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Applied(pub(crate) Opaque);

pub(crate) fn membership(raft: &RaftMembership) -> Membership {
    let voters = raft.get_joint_config().iter();
    Membership {
        voters: voters
            .map(|set| set.iter().copied().map(NodeId).collect())
            .collect(),
        nodes: raft
            .nodes()
            .map(|(id, it)| (NodeId(*id), it.clone()))
            .collect(),
    }
}

/// Whether an honest leader can have made this configuration. openraft relies on it.
pub(crate) fn is_possible(raft: &RaftMembership) -> bool {
    let sets = raft.get_joint_config();
    (1..=2).contains(&sets.len())
        && sets.iter().all(|set| !set.is_empty())
        && raft.voter_ids().all(|id| raft.get_node(&id).is_some())
        && raft.nodes().count() <= MEMBERS_MAX
}
