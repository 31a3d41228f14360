//! An unseal attempt on this node: the accepted shares, in locked memory, until there are enough or the time
//! is up.

use crate::limits::UNSEAL_ATTEMPT_LIFE;
use conclave_core::{AttemptId, PrincipalName, SetId};
use conclave_crypto::Share;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::time::Instant;

pub(crate) struct Attempt {
    pub(crate) id: AttemptId,
    pub(crate) set: SetId,
    /// The digest of the handover that the shares approve. Empty for an unseal.
    pub(crate) approves: Vec<u8>,
    pub(crate) began: Instant,
    pub(crate) shares: BTreeMap<PrincipalName, Share>,
}

impl Attempt {
    pub(crate) fn new(id: AttemptId, set: SetId) -> Self {
        Self {
            id,
            set,
            approves: Vec::new(),
            began: Instant::now(),
            shares: BTreeMap::new(),
        }
    }

    /// Adds a share to this attempt, which `slot` keeps between shares. If the attempt has ended meanwhile, it begins again
    /// with this share. Once it has `threshold` shares, ends the attempt and returns it.
    pub(crate) fn count(
        self,
        slot: &Mutex<Option<Self>>,
        threshold: u8,
        name: &PrincipalName,
        share: Share,
    ) -> Option<Self> {
        let mut slot = slot.lock();
        let is_same = |it: &Self| it.id == self.id && it.approves == self.approves;
        let kept = slot
            .take()
            .filter(|it| is_same(it) && it.is_current(self.set));
        let attempt = slot.insert(kept.unwrap_or(self));
        attempt.shares.insert(name.clone(), share);
        slot.take_if(|it| it.shares.len() >= usize::from(threshold))
    }

    pub(crate) fn expires_at(&self) -> Instant {
        self.began + UNSEAL_ATTEMPT_LIFE
    }

    /// Whether the attempt still accepts shares of `set`.
    pub(crate) fn is_current(&self, set: SetId) -> bool {
        self.set == set && Instant::now() < self.expires_at()
    }
}
