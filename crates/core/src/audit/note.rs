//! [`Note`]: what a subject says of a change in the audit log.

use crate::context::{Labels, Pairs};
use crate::ids::KeyId;
use crate::level::{Feature, Level};
use conclave_record::details::Detail;
use conclave_record::{AuditOperation, AuditOutcome, AuditRecord, CreatedKey, Signature};

/// The details of a write for the audit log. The caller and the request come from the command.
#[derive(Default)]
pub(crate) struct Note {
    pub(crate) operation: Option<AuditOperation>,
    /// Whether the record is in the key's history.
    pub(crate) is_in_history: bool,
    pub(crate) key: String,
    pub(crate) key_id: Vec<u8>,
    pub(crate) version: u32,
    pub(crate) key_revision: u64,
    pub(crate) access_revision: u64,
    pub(crate) detail: Detail,
    pub(crate) created: Option<CreatedKey>,
    pub(crate) data_key_id: Vec<u8>,
    pub(crate) alias: String,
    pub(crate) destruction_revision: u64,
    pub(crate) forgotten_records: Vec<u64>,
    pub(crate) keyring: String,
    pub(crate) added_rules: Vec<String>,
    pub(crate) removed_rules: Vec<String>,
    pub(crate) set_labels: Labels,
    pub(crate) removed_labels: Vec<String>,
    pub(crate) proposal: u64,
    pub(crate) statement: String,
    pub(crate) signature: Option<Signature>,
    pub(crate) due_ms: u64,
    /// Goes into the personal data, in the place of an encryption context.
    pub(crate) personal: Pairs,
    /// Another key whose history also gets the record.
    pub(crate) also: Option<KeyId>,
}

impl Note {
    pub(crate) fn into_record(self, level: Level, cause: AuditRecord) -> AuditRecord {
        let mut words = vec![
            self.detail.to_string(),
            words_for(cause.outcome(), cause.count),
        ];
        words.retain(|words| !words.is_empty());
        AuditRecord {
            operation: self.operation.expect("each record has one").to_string(),
            detail: words.join("; "),
            // Earlier levels have only the text.
            details: match self.detail {
                Detail::Typed(details) if level.has(Feature::TypedAuditDetails) => Some(details),
                Detail::Typed(_) | Detail::Text(_) => None,
            },
            key: self.key,
            key_id: self.key_id,
            version: self.version,
            key_revision: self.key_revision,
            access_revision: self.access_revision,
            created_key: self.created,
            data_key_id: self.data_key_id,
            alias: self.alias,
            destruction_revision: self.destruction_revision,
            forgotten_records: self.forgotten_records,
            keyring: self.keyring,
            added_rules: self.added_rules,
            removed_rules: self.removed_rules,
            due_ms: self.due_ms,
            set_labels: self.set_labels.into(),
            removed_labels: self.removed_labels,
            proposal_id: self.proposal,
            statement: self.statement,
            signature: self.signature,
            ..cause
        }
    }

    pub(crate) fn of(detail: impl Into<Detail>) -> Self {
        Self {
            detail: detail.into(),
            ..Self::default()
        }
    }
}

/// Says how many refusals share a record; empty for other records.
pub(crate) fn words_for(outcome: AuditOutcome, count: u32) -> String {
    if outcome == AuditOutcome::Allowed || count < 2 {
        return String::new();
    }
    format!("the first of {count} refused for this reason")
}
