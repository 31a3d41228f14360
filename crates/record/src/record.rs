//! `conclave.store.v1.AuditRecord`. A test of the server checks that the fields here match `proto/conclave/store/v1/audit.proto`.

use crate::details::{Details, Kind};
use crate::operation::AuditOperation;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use thiserror::Error;

/// A leaf of the audit log. Its bytes are the same on every node: prost writes fields in the order
/// of their tags, and the context in the order of its names.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditRecord {
    /// From 0, without gaps.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// Milliseconds since the Unix epoch. Goes back only if an administrator corrects recorded time.
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    /// The node that the caller spoke to.
    #[prost(uint64, tag = "3")]
    pub node_id: u64,
    /// 16 bytes.
    #[prost(bytes = "vec", tag = "4")]
    pub request_id: Vec<u8>,
    /// The client's attempt at this request, from 0.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    #[prost(string, tag = "6")]
    pub principal: String,
    /// How the caller proved its name: `mtls`, `login`, `credential` or `console`. `node` for the cluster itself.
    #[prost(string, tag = "7")]
    pub authentication: String,
    #[prost(string, tag = "9")]
    pub operation: String,
    /// The key's name. If the key does not exist, the name that was asked for.
    #[prost(string, tag = "10")]
    pub key: String,
    /// 16 bytes; empty if the key did not exist.
    #[prost(bytes = "vec", tag = "11")]
    pub key_id: Vec<u8>,
    /// 0 if there is no version.
    #[prost(uint32, tag = "12")]
    pub version: u32,
    /// The number of items in a batch. For refusals: how many refusals of this principal, for the same reason and
    /// within a second, share this record. The other fields then show the first refusal.
    #[prost(uint32, tag = "14")]
    pub count: u32,
    #[prost(enumeration = "AuditOutcome", tag = "15")]
    pub outcome: i32,
    /// Stable: programs depend on the reasons.
    #[prost(string, tag = "16")]
    pub reason: String,
    /// The key's revision on which the decision was based.
    #[prost(uint64, tag = "17")]
    pub key_revision: u64,
    /// The revision of the access rules on which the decision was based.
    #[prost(uint64, tag = "18")]
    pub access_revision: u64,
    /// For people: what changed, for example `ACTIVE -> SUSPENDED`.
    #[prost(string, tag = "19")]
    pub detail: String,
    /// Only for a re-encryption.
    #[prost(string, tag = "20")]
    pub destination_key: String,
    /// Only for a re-encryption.
    #[prost(uint32, tag = "21")]
    pub destination_version: u32,
    /// 16 bytes: the registered data key that was made, used or deleted.
    #[prost(bytes = "vec", tag = "22")]
    pub data_key_id: Vec<u8>,
    /// The alias that the caller used for the key, or that was set or deleted.
    #[prost(string, tag = "23")]
    pub alias: String,
    /// Only for a re-encryption.
    #[prost(string, tag = "24")]
    pub destination_alias: String,
    /// For a destruction, or when personal data is forgotten: the revision. For an erasure: the node has erased from its
    /// disk everything that was destroyed or forgotten up to this revision.
    #[prost(uint64, tag = "25")]
    pub destruction_revision: u64,
    /// Only for a re-encryption: a message is now bound to other additional data than before.
    #[prost(bool, tag = "27")]
    pub aad_replaced: bool,
    /// For `mtls` and `login`: the SHA-256 of the certificate's public key. For `credential`: its id. For `console`: the SHA-256 of
    /// the browser's secret.
    #[prost(bytes = "vec", tag = "28")]
    pub credential_id: Vec<u8>,
    /// The key that was created or imported, or that the caller wanted to create.
    #[prost(message, optional, tag = "29")]
    pub created_key: Option<CreatedKey>,
    /// Only for an export to a public key: the SHA-256 of that key.
    #[prost(bytes = "vec", tag = "30")]
    pub exported_to: Vec<u8>,
    /// The SHA-256 of the row with the personal data. Empty if the record has none.
    #[prost(bytes = "vec", tag = "31")]
    pub personal_data_hash: Vec<u8>,
    /// The records whose personal data was forgotten.
    #[prost(uint64, repeated, tag = "32")]
    pub forgotten_records: Vec<u64>,
    /// The keyring, or `*`, if the record is about no single key.
    #[prost(string, tag = "33")]
    pub keyring: String,
    /// When a scheduled destruction is due, or when lent material expires.
    #[prost(uint64, tag = "34")]
    pub due_ms: u64,
    #[prost(string, repeated, tag = "35")]
    pub added_rules: Vec<String>,
    #[prost(string, repeated, tag = "36")]
    pub removed_rules: Vec<String>,
    #[prost(uint64, tag = "37")]
    pub proposal_id: u64,
    /// Only in the record that makes a proposal.
    #[prost(string, tag = "38")]
    pub statement: String,
    #[prost(message, optional, tag = "39")]
    pub signature: Option<Signature>,
    #[prost(btree_map = "string, string", tag = "40")]
    pub set_labels: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "41")]
    pub removed_labels: Vec<String>,
    /// From level 3. Use [`Self::read`], which also knows older records.
    #[prost(
        oneof = "Details",
        tags = "42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 54, 55, 56, 57, 58, 59, 70, 71, 72, 73, 74"
    )]
    pub details: Option<Details>,
}

/// The properties of a new key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreatedKey {
    #[prost(string, tag = "1")]
    pub algorithm: String,
    #[prost(string, tag = "2")]
    pub protection: String,
    /// 0 if the key is rotated only by hand.
    #[prost(uint64, tag = "3")]
    pub rotation_period_ms: u64,
    #[prost(bool, tag = "4")]
    pub exportable: bool,
}

/// `conclave.store.v1.ApprovalSignature`: either `ssh`, or the four parts of a passkey's assertion.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
pub struct Signature {
    #[prost(string, tag = "1")]
    pub ssh: String,
    #[prost(bytes = "vec", tag = "2")]
    pub passkey: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub client_data: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub authenticator_data: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub assertion: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AuditOutcome {
    /// Never written.
    Unspecified = 0,
    Allowed = 1,
    /// Refused by the rules.
    Denied = 2,
    /// Allowed by the rules, but failed.
    Failed = 3,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "this version cannot read the {part} of audit record {sequence} ({operation:?}): use the newest version"
)]
pub struct UnreadableRecord {
    pub sequence: u64,
    operation: String,
    part: &'static str,
}

/// The name that a key gets when its own name is released.
pub fn released_name(name: &str, key_id: &[u8]) -> String {
    let keyring = name.split('/').next().unwrap_or_default();
    format!("{keyring}/released/{}", hex::encode(key_id))
}

impl AuditRecord {
    pub fn known_operation(&self) -> Result<AuditOperation, UnreadableRecord> {
        AuditOperation::parse(&self.operation).ok_or_else(|| self.unreadable("operation"))
    }

    /// Whether this record has removed the personal data of another. Records that schedule or cancel this also name the other.
    pub fn has_forgotten(&self, sequence: u64) -> bool {
        self.operation == AuditOperation::ForgetPersonalData.as_str()
            && self.outcome() == AuditOutcome::Allowed
            && self.forgotten_records.contains(&sequence)
    }

    /// The details of an allowed operation that has details of this kind.
    pub fn read<T: Kind>(&self) -> Result<T, UnreadableRecord> {
        match &self.details {
            Some(details) => T::of(details).cloned(),
            None => T::from_text(&self.detail),
        }
        .ok_or_else(|| self.unreadable("details"))
    }

    pub fn unreadable(&self, part: &'static str) -> UnreadableRecord {
        UnreadableRecord {
            sequence: self.sequence,
            operation: self.operation.clone(),
            part,
        }
    }

    /// The highest index of the Raft log that the record names.
    pub fn newest_revision(&self) -> u64 {
        (self.key_revision.max(self.access_revision)).max(self.destruction_revision)
    }

    /// The bytes that are stored and hashed.
    pub fn to_leaf(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}
