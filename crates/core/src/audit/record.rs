//! One audit record, in the protobuf form that others can read: `conclave.store.v1.AuditRecord`. A test of the server checks
//! that the fields here match `proto/conclave/store/v1/audit.proto`.

use crate::approval::Signature;
use crate::change::KeySpec;
use crate::ids::{NodeId, Revision, TimeMs};
use crate::names::KeyName;
use crate::period::RotationPeriod;
use crate::uses::{UseRecord, UsedKey};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::collections::BTreeMap;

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
    /// What changed, for example `ACTIVE -> SUSPENDED`.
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

impl From<&KeySpec> for CreatedKey {
    fn from(spec: &KeySpec) -> Self {
        Self {
            algorithm: spec.algorithm.as_str().to_owned(),
            protection: spec.protection.as_str().to_owned(),
            rotation_period_ms: spec.rotate_every.map_or(0, RotationPeriod::as_ms),
            exportable: spec.exportable,
        }
    }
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

impl AuditRecord {
    pub fn newest_revision(&self) -> Revision {
        Revision(
            self.key_revision
                .max(self.access_revision)
                .max(self.destruction_revision),
        )
    }

    /// The bytes that are stored and hashed.
    pub fn to_leaf(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

/// The leaf of a use, with the same bytes as [`AuditRecord::to_leaf`]. Nearly all records are uses, so this function
/// avoids copying their texts.
pub(crate) fn use_leaf(
    sequence: u64,
    time: TimeMs,
    node: NodeId,
    it: &UseRecord,
    personal_data_hash: &[u8],
) -> Vec<u8> {
    let outcome = match it.refusal {
        None => AuditOutcome::Allowed,
        Some(refusal) if refusal.is_denial() => AuditOutcome::Denied,
        Some(_) => AuditOutcome::Failed,
    };
    let (key, destination) = (it.key.as_ref(), it.destination.as_ref());
    let version =
        |used: Option<&UsedKey>| used.and_then(|used| used.version).map_or(0, |v| v.0.into());
    let id = key.and_then(|used| used.id);
    let mut leaf = Fields(Vec::with_capacity(LEAF_BYTES));
    leaf.number(1, sequence);
    leaf.number(2, time.0);
    leaf.number(3, node.0);
    leaf.bytes(4, it.request.as_bytes());
    leaf.number(5, it.attempt.into());
    leaf.text(6, it.principal.as_str());
    leaf.text(7, it.authentication.kind());
    leaf.text(9, it.operation.as_str());
    leaf.text(10, key.map_or("", |used| used.name.as_str()));
    leaf.bytes(11, id.as_ref().map_or(&[], |id| id.as_bytes().as_slice()));
    leaf.number(12, version(key));
    leaf.number(14, it.count.into());
    leaf.number(15, outcome as u64);
    leaf.text(16, it.refusal.map_or("", |refusal| refusal.as_str()));
    leaf.number(17, key.map_or(0, |used| used.revision.0));
    leaf.number(18, key.map_or(0, |used| used.access_revision.0));
    let words = words_for(outcome, it.count);
    match &it.later.0.target {
        None => leaf.text(19, &words),
        Some(target) => leaf.text(
            19,
            format!("for target {target}; {words}").trim_end_matches("; "),
        ),
    }
    leaf.text(20, destination.map_or("", |used| used.name.as_str()));
    leaf.number(21, version(destination));
    let data_key = it.data_key.as_ref().map(|it| it.id());
    let data_key = data_key.as_ref();
    leaf.bytes(22, data_key.map_or(&[], |id| id.as_bytes().as_slice()));
    let alias = |used: Option<&UsedKey>| used.and_then(|used| used.alias.clone());
    leaf.text(23, alias(key).as_ref().map_or("", KeyName::as_str));
    leaf.text(24, alias(destination).as_ref().map_or("", KeyName::as_str));
    leaf.number(27, it.aad_replaced.into());
    leaf.bytes(28, it.authentication.id());
    leaf.bytes(30, it.exported_to.as_ref().map_or(&[], |it| it.as_slice()));
    leaf.bytes(31, personal_data_hash);
    leaf.0
}

/// Says how many refusals share a record; empty for other records.
pub(crate) fn words_for(outcome: AuditOutcome, count: u32) -> String {
    if outcome == AuditOutcome::Allowed || count < 2 {
        return String::new();
    }
    format!("the first of {count} refused for this reason")
}

/// The typical length of a use's leaf.
const LEAF_BYTES: usize = 256;

/// Builds a protobuf message. Like proto3, it leaves out default values.
pub(super) struct Fields(pub(super) Vec<u8>);

impl Fields {
    fn number(&mut self, tag: u32, number: u64) {
        if number != 0 {
            encode_key(tag, WireType::Varint, &mut self.0);
            encode_varint(number, &mut self.0);
        }
    }

    pub(super) fn bytes(&mut self, tag: u32, bytes: &[u8]) {
        if !bytes.is_empty() {
            encode_key(tag, WireType::LengthDelimited, &mut self.0);
            encode_varint(length(bytes), &mut self.0);
            self.0.extend_from_slice(bytes);
        }
    }

    pub(super) fn text(&mut self, tag: u32, text: &str) {
        self.bytes(tag, text.as_bytes());
    }

    /// Writes an entry of a map. Protobuf encodes each entry as a message with two fields.
    pub(super) fn pair(&mut self, tag: u32, name: &str, value: &str) {
        let mut entry = Self(Vec::new());
        entry.text(1, name);
        entry.text(2, value);
        encode_key(tag, WireType::LengthDelimited, &mut self.0);
        encode_varint(length(&entry.0), &mut self.0);
        self.0.append(&mut entry.0);
    }
}

fn length(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authentication::Authentication;
    use crate::codec::Later;
    use crate::context::EncryptionContext;
    use crate::data_key::DataKeyUse;
    use crate::ids::{DataKeyId, KeyId, RequestId, Revision, VersionNumber};
    use crate::names::PrincipalName;
    use crate::uses::{Operation, UseRefusal};
    use proptest::prelude::*;

    /// Builds the full [`AuditRecord`] of a use, to compare its bytes with those of [`use_leaf`].
    fn long_way(
        sequence: u64,
        time: TimeMs,
        node: NodeId,
        it: &UseRecord,
        personal_data_hash: &[u8],
    ) -> AuditRecord {
        let outcome = match it.refusal {
            None => AuditOutcome::Allowed,
            Some(refusal) if refusal.is_denial() => AuditOutcome::Denied,
            Some(_) => AuditOutcome::Failed,
        };
        let name = |used: &Option<UsedKey>| used.as_ref().map(|it| it.name.to_string());
        let version = |used: &Option<UsedKey>| used.as_ref().and_then(|it| it.version);
        let id = it.key.as_ref().and_then(|used| used.id);
        let alias = |used: &Option<UsedKey>| {
            let alias = used.as_ref().and_then(|it| it.alias.as_ref());
            alias.map(ToString::to_string).unwrap_or_default()
        };
        AuditRecord {
            sequence,
            time_ms: time.0,
            node_id: node.0,
            request_id: it.request.as_bytes().to_vec(),
            attempt: it.attempt,
            principal: it.principal.to_string(),
            authentication: "mtls".to_owned(),
            operation: it.operation.as_str().to_owned(),
            key: name(&it.key).unwrap_or_default(),
            key_id: id.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
            version: version(&it.key).map_or(0, |version| version.0),
            count: it.count,
            outcome: outcome.into(),
            reason: it.refusal.map_or("", UseRefusal::as_str).to_owned(),
            key_revision: it.key.as_ref().map_or(0, |used| used.revision.0),
            access_revision: it.key.as_ref().map_or(0, |used| used.access_revision.0),
            detail: words_for(outcome, it.count),
            destination_key: name(&it.destination).unwrap_or_default(),
            destination_version: version(&it.destination).map_or(0, |version| version.0),
            data_key_id: it
                .data_key
                .as_ref()
                .map(|it| it.id().as_bytes().to_vec())
                .unwrap_or_default(),
            alias: alias(&it.key),
            destination_alias: alias(&it.destination),
            destruction_revision: 0,
            aad_replaced: it.aad_replaced,
            credential_id: it.authentication.id().to_vec(),
            created_key: None,
            exported_to: it.exported_to.map(Vec::from).unwrap_or_default(),
            personal_data_hash: personal_data_hash.to_vec(),
            forgotten_records: Vec::new(),
            ..AuditRecord::default()
        }
    }

    fn used() -> impl Strategy<Value = Option<UsedKey>> {
        let used = (
            "[a-z]{1,9}/[a-z]{1,63}",
            any::<Option<[u8; 16]>>(),
            any::<Option<u32>>(),
            any::<u64>(),
            prop::option::of("[a-z]{1,9}/[a-z]{1,9}"),
        );
        prop::option::of(
            used.prop_map(|(name, id, version, revision, alias)| UsedKey {
                name: KeyName::new(&name).unwrap(),
                id: id.map(KeyId),
                version: version.map(VersionNumber),
                revision: Revision(revision),
                alias: alias.map(|alias| KeyName::new(&alias).unwrap()),
                access_revision: Revision(revision / 2),
            }),
        )
    }

    fn record() -> impl Strategy<Value = UseRecord> {
        let refusal = prop::option::of(prop::sample::select(vec![
            UseRefusal::PermissionDenied,
            UseRefusal::CiphertextInvalid,
        ]));
        let operation = prop::sample::select(vec![Operation::Encrypt, Operation::ReEncrypt]);
        let numbers = (any::<[u8; 16]>(), any::<u32>(), any::<u32>());
        let texts = ("[a-z]{1,20}", "[0-9.:]{0,20}");
        let data_key = prop::option::of(any::<[u8; 16]>());
        let rest = (operation, used(), used(), refusal, data_key);
        (numbers, texts, rest).prop_map(|((request, attempt, count), (principal, source), rest)| {
            let (operation, key, destination, refusal, data_key) = rest;
            let data_key = data_key.map(|id| {
                let (id, revision) = (DataKeyId(id), Revision(1));
                Box::new(DataKeyUse::Of { id, revision })
            });
            UseRecord {
                holds: None,
                request: RequestId(request),
                attempt,
                principal: PrincipalName::new(&principal).unwrap(),
                authentication: Authentication::Certificate([7; 32]),
                source,
                operation,
                key,
                destination,
                data_key,
                context: EncryptionContext::default(),
                destination_context: EncryptionContext::default(),
                aad_replaced: attempt % 2 == 1,
                count,
                refusal,
                exported_to: (count % 2 == 1).then_some([8; 32]),
                later: Later::default(),
            }
        })
    }

    proptest! {
        #[test]
        fn a_use_has_the_leaf_of_its_record(
            it in record(),
            sequence in any::<u64>(),
            time in any::<u64>(),
            node in 0_u64..4,
            hash in prop::collection::vec(any::<u8>(), 0..33),
        ) {
            let (time, node) = (TimeMs(time), NodeId(node));
            let expected = long_way(sequence, time, node, &it, &hash).to_leaf();
            prop_assert_eq!(use_leaf(sequence, time, node, &it, &hash), expected);
        }
    }
}
