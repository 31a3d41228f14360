//! The shares that custodians have submitted on this node. They stay in locked memory until there are enough or the time is up.

use crate::keystore::Keystore;
use crate::limits::UNSEAL_ATTEMPT_LIFE;
use conclave_core::{AttemptId, PrincipalName, SetId};
use conclave_crypto::Share;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// An attempt to collect enough shares, without the shares.
#[derive(Clone)]
pub struct Attempt {
    pub id: AttemptId,
    pub set: SetId,
    /// The digest of the step that the shares approve. Empty for an unseal.
    pub approves: Vec<u8>,
    pub custodians: BTreeSet<PrincipalName>,
    began: Instant,
}

/// The shares of an attempt. Code outside this package cannot read them, and they rebuild a root key only if they are enough.
pub struct Quorum {
    pub(super) keystore: Keystore,
    pub(super) attempt: Attempt,
    pub(super) shares: BTreeMap<PrincipalName, Share>,
}

/// Keeps one attempt between its shares.
pub struct ShareSlot {
    keystore: Keystore,
    held: Mutex<Option<Quorum>>,
}

impl ShareSlot {
    pub fn new(keystore: &Keystore) -> Self {
        Self {
            keystore: keystore.clone(),
            held: Mutex::new(None),
        }
    }

    /// Adds a share to an attempt. If the attempt has ended meanwhile, it begins again with this share. Once it has `threshold`
    /// shares, ends the attempt and returns them.
    pub fn count(
        &self,
        attempt: Attempt,
        threshold: u8,
        name: &PrincipalName,
        share: Share,
    ) -> Option<Quorum> {
        let mut slot = self.held.lock();
        let is_same = |kept: &Attempt| kept.id == attempt.id && kept.approves == attempt.approves;
        let kept = slot
            .take()
            .filter(|kept| is_same(&kept.attempt) && kept.attempt.is_current(attempt.set));
        let held = slot.insert(kept.unwrap_or_else(|| Quorum {
            keystore: self.keystore.clone(),
            attempt,
            shares: BTreeMap::new(),
        }));
        held.attempt.custodians.insert(name.clone());
        held.shares.insert(name.clone(), share);
        slot.take_if(|held| held.shares.len() >= usize::from(threshold))
    }

    /// The attempt under way. Its time may be up.
    pub fn under_way(&self) -> Option<Attempt> {
        self.held.lock().as_ref().map(|held| held.attempt.clone())
    }

    pub fn clear(&self) {
        *self.held.lock() = None;
    }

    /// Forgets the shares if their time is up, and returns whether it has.
    pub fn clear_expired(&self) -> bool {
        let is_over = |held: &mut Quorum| Instant::now() >= held.attempt.expires_at();
        self.held.lock().take_if(is_over).is_some()
    }
}

impl Attempt {
    pub fn new(id: AttemptId, set: SetId, approves: &[u8]) -> Self {
        Self {
            id,
            set,
            approves: approves.to_vec(),
            custodians: BTreeSet::new(),
            began: Instant::now(),
        }
    }

    pub fn expires_at(&self) -> Instant {
        self.began + UNSEAL_ATTEMPT_LIFE
    }

    /// Whether the attempt still accepts shares of `set`.
    pub fn is_current(&self, set: SetId) -> bool {
        self.set == set && Instant::now() < self.expires_at()
    }
}
