//! Reads the audit log and its indexes from this node's disk. Old leaves may come from the archive, which can take seconds.

use super::Replica;
use crate::error::RaftError;
use crate::machine::{Export, KeyringLeaves};
use conclave_core::audit::history::Erasure;
use conclave_core::{AuditSequence, KeyId, State, audit};

impl Replica {
    /// The state and the audit log for a backup, with only the roots of the first segments. Nothing is applied while the state is
    /// copied, and `look` sees the same state.
    pub fn export<R>(&self, segments_held: u64, look: impl FnOnce(&State) -> R) -> (Export, R) {
        self.core().machine.export(segments_held, look)
    }

    /// Returns the records as they are stored.
    pub fn audit_records(
        &self,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Vec<(AuditSequence, Vec<u8>)>, RaftError> {
        Ok(self.core().machine.leaves(start, limit)?)
    }

    /// The next records from `start` on that name a keyring, as they are stored. Reads at most one tile, which may have none.
    pub fn audit_records_about(
        &self,
        keyring: &str,
        start: AuditSequence,
    ) -> Result<KeyringLeaves, RaftError> {
        Ok(self.core().machine.leaves_about(keyring, start)?)
    }

    /// Extends the index by which [`Self::audit_records_about`] skips tiles, by at most one segment. Returns false if nothing was left.
    pub async fn index_keyrings(&self) -> Result<bool, RaftError> {
        Ok(self.core().machine.index_keyrings().await?)
    }

    /// Returns the personal data of records as it is stored, beginning with record `start`. Records without personal data are
    /// left out.
    pub fn personal_data(
        &self,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Vec<(AuditSequence, Vec<u8>)>, RaftError> {
        Ok(self.core().machine.personal_data(start, limit)?)
    }

    /// Proves that a record is among the first `size` records of the audit log (RFC 6962 section 2.1.1). The lowest sibling comes
    /// first. Panics if the record is not among them.
    pub fn inclusion_path(
        &self,
        record: AuditSequence,
        size: u64,
    ) -> Result<Vec<audit::Hash>, RaftError> {
        Ok(self.core().machine.inclusion_path(record, size)?)
    }

    /// How many records a majority has found in the archive.
    pub fn archived_records(&self) -> u64 {
        self.with_state(|state| state.archived().agreed().archived_records())
    }

    /// Reads the next segment in the archive, and compares it with this node's log. Returns false if the archive does not have it yet.
    pub fn check_archive(&self) -> Result<bool, RaftError> {
        Ok(self.core().machine.check_archive()?)
    }

    /// The archive has this many segments, as far as [`Replica::check_archive`] has seen.
    pub fn checked_segments(&self) -> u64 {
        self.core().machine.checked_segments()
    }

    /// Deletes the segments that both a majority and this node have found in the archive, and personal data that has expired.
    pub async fn drop_archived(&self) -> Result<(), RaftError> {
        if self.core().machine.drop_archived().await? {
            self.trigger_snapshot().await;
        }
        Ok(())
    }

    /// All audit records of a key from `start` on, except those of uses.
    pub fn key_history(
        &self,
        key: KeyId,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Vec<AuditSequence>, RaftError> {
        Ok(self.core().machine.key_history(key, start, limit)?)
    }

    /// Erasures that nodes have reported in the audit log, from the record `start` on.
    pub fn erasures(&self, start: AuditSequence, limit: usize) -> Result<Vec<Erasure>, RaftError> {
        Ok(self.core().machine.erasures(start, limit)?)
    }
}
