//! The node's part of a door's [`OptimisticRead`].

use super::Caller;
use crate::error::ServiceError;
use conclave_core::{DataKeyId, DataKeyUse, Revision, UseRecord, UsedKey};
use conclave_door_kit::optimistic::Seen;

/// A key, or one of its data keys.
pub(crate) fn seen(key: &UsedKey, data_key: Option<(DataKeyId, Revision)>) -> Option<Seen> {
    let (id, revision) = match data_key {
        Some((id, revision)) => (id.0, revision),
        None => (key.id?.0, key.revision),
    };
    Some(Seen {
        id,
        revision: revision.0,
        access_revision: key.access_revision.0,
    })
}

impl Caller {
    /// Tries `read` on this node's own state, if a door has asked for this. `None`: an ordinary read must answer.
    pub(crate) fn read_optimistically<T>(
        &self,
        read: impl FnOnce() -> Option<(T, Seen)>,
    ) -> Option<T> {
        let optimistic = self.optimistic.as_ref().filter(|it| it.is_first_call)?;
        let (found, seen) = read()?;
        optimistic.read.note(seen);
        Some(found)
    }

    /// Refuses a call that is no use, while an earlier read may have been outdated.
    pub(crate) fn check_no_optimistic_read(&self) -> Result<(), ServiceError> {
        self.unproved()
            .map_or(Ok(()), |_| Err(ServiceError::Contended))
    }

    /// Refuses a use whose commit would not prove that an earlier read was current.
    pub(crate) fn check_optimistic_read(&self, record: &UseRecord) -> Result<(), ServiceError> {
        let Some(read) = self.unproved() else {
            return Ok(());
        };
        let data_key = match record.data_key.as_deref() {
            Some(DataKeyUse::Of { id, revision }) => Some((*id, *revision)),
            Some(DataKeyUse::Register(_)) | None => None,
        };
        let is_proof = |key| seen(key, data_key) == Some(read);
        let mut keys = record.key.iter().chain(&record.destination);
        keys.any(is_proof)
            .then_some(())
            .ok_or(ServiceError::Contended)
    }

    /// Call this when the use has its record, or may have one. The door must not repeat it.
    pub(crate) fn end_optimistic_read(&self) {
        if let Some(it) = &self.optimistic {
            it.read.end();
        }
    }

    fn unproved(&self) -> Option<Seen> {
        self.optimistic.as_ref()?.read.unproved()
    }
}
