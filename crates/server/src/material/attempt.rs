//! An unseal attempt on this node: the accepted shares, in locked memory, until there are enough or the time
//! is up.

use crate::limits::UNSEAL_ATTEMPT_LIFE;
use conclave_core::{AttemptId, PrincipalName, SetId};
use conclave_crypto::Share;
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

    pub(crate) fn expires_at(&self) -> Instant {
        self.began + UNSEAL_ATTEMPT_LIFE
    }

    /// Whether the attempt still accepts shares of `set`.
    pub(crate) fn is_current(&self, set: SetId) -> bool {
        self.set == set && Instant::now() < self.expires_at()
    }
}
