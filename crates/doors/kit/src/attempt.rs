//! Gives an audit record to a use that ends at the door (docs/adr/0092).
//!
//! Many doors must read a key before they can ask for its use, and reads have no record. So a door first [`announce`]s the use. If the
//! request then fails before the door has called the use, the node decides the use by itself, and records the refusal.

use conclave_proto::{AuditOperation, Presented};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub type Context = BTreeMap<String, String>;

/// A use that a door is about to ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use {
    pub operation: AuditOperation,
    /// A name, an alias or an id.
    pub key: String,
    /// 0: the primary version.
    pub version: u32,
    /// The registered data key that the door will open. `key` should wrap it.
    pub data_key: Option<[u8; 16]>,
    /// One for each item. Empty for one item without a context.
    pub contexts: Vec<Context>,
    /// In Vault, a key has more purposes.
    pub is_as_vault: bool,
    /// Empty: the node draws one.
    pub request_id: Vec<u8>,
    /// Counts only if the node finds no reason of its own.
    pub cause: Option<Cause>,
}

/// Why a door refuses a use that the node may allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    NotFound,
    State,
    Purpose,
    /// The ciphertext belongs to another key.
    OtherKey,
}

/// One request at a door. Shared by the door and the node.
#[derive(Clone, Default)]
pub struct Attempt(Arc<Mutex<Stage>>);

#[derive(Default)]
enum Stage {
    #[default]
    Begun,
    /// The door has read a key, and has announced no use.
    Read,
    /// The door may read without an announcement.
    Free,
    Announced(Box<Use>),
    Called,
}

impl Use {
    pub fn new(operation: AuditOperation, key: impl Into<String>) -> Self {
        Self {
            operation,
            key: key.into(),
            version: 0,
            data_key: None,
            contexts: Vec::new(),
            is_as_vault: false,
            request_id: Vec::new(),
            cause: None,
        }
    }
}

/// Call this before the first read for a use. It replaces an earlier announcement.
pub fn announce(caller: &Presented, coming: Use) {
    if let Some(attempt) = caller.attached::<Attempt>() {
        *attempt.stage() = Stage::Announced(coming.into());
    }
}

/// Completes the announced use, unless the door has called it.
pub fn amend(caller: &Presented, change: impl FnOnce(&mut Use)) {
    if let Some(attempt) = caller.attached::<Attempt>()
        && let Stage::Announced(coming) = &mut *attempt.stage()
    {
        change(coming);
    }
}

impl Attempt {
    pub fn note_read(&self) {
        let mut stage = self.stage();
        if matches!(*stage, Stage::Begun) {
            *stage = Stage::Read;
        }
    }

    /// From now on the use has its own record. Returns false if the door has read a key first, and has announced nothing.
    pub fn note_call(&self) -> bool {
        !matches!(
            std::mem::replace(&mut *self.stage(), Stage::Called),
            Stage::Read
        )
    }

    pub fn has_called(&self) -> bool {
        matches!(*self.stage(), Stage::Called)
    }

    /// The use that the door has announced, and has not called.
    pub fn take_uncalled(&self) -> Option<Use> {
        match std::mem::take(&mut *self.stage()) {
            Stage::Announced(coming) => Some(*coming),
            Stage::Begun | Stage::Read | Stage::Free | Stage::Called => None,
        }
    }

    /// For a request in which a use may follow any read, as when KMIP computes the digest of an object.
    pub fn with_free_reads() -> Self {
        Self(Arc::new(Mutex::new(Stage::Free)))
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin() -> (Presented, Attempt) {
        let (mut caller, attempt) = (Presented::default(), Attempt::default());
        caller.attach(attempt.clone());
        (caller, attempt)
    }

    #[test]
    fn only_a_use_that_was_never_called_is_left() {
        let ((caller, attempt), sign) = (begin(), Use::new(AuditOperation::Sign, "a/k"));
        announce(&caller, sign.clone());
        attempt.note_read();
        assert_eq!(attempt.take_uncalled(), Some(sign.clone()));
        announce(&caller, sign);
        assert!(attempt.note_call());
        amend(&caller, |_| unreachable!("the use has its own record"));
        assert_eq!(attempt.take_uncalled(), None);
    }

    #[test]
    fn a_door_that_reads_first_and_announces_nothing_is_noticed() {
        let (_, attempt) = begin();
        attempt.note_read();
        assert!(!attempt.note_call());
        // A read that explains a refusal comes after the call.
        attempt.note_read();
        assert!(attempt.note_call());
    }
}
