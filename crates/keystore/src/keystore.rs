//! The HSM and the source of randomness, which only this package can reach.

use crate::error::KeystoreError;
use conclave_crypto::{Secret, root};
use conclave_env::os::lock_for_life;
use conclave_env::{Entropy, Hsm, HsmControl};
use std::sync::{Arc, Once};

/// The keystore of one node. Each value that holds a key keeps its keystore, and takes no HSM or entropy as an argument: a false HSM
/// would be told the KEKs, and a chosen nonce would reveal a wrapped key.
#[derive(Clone)]
pub struct Keystore {
    pub(crate) hsm: Arc<dyn Hsm>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

impl Keystore {
    pub fn new(hsm: Arc<dyn Hsm>, entropy: Arc<dyn Entropy>) -> Self {
        Self { hsm, entropy }
    }

    pub fn hsm_control(&self) -> HsmControl {
        self.hsm.clone().into()
    }

    /// Tells this keystore's HSM from any other. A handle means another key in another HSM, so it must stay with its own.
    pub(crate) fn hsm_id(&self) -> usize {
        Arc::as_ptr(&self.hsm).addr()
    }

    /// Panics unless a handle is from this keystore's HSM.
    pub(crate) fn assert_is(&self, hsm_id: usize) {
        assert!(self.hsm_id() == hsm_id, "the handle is of another HSM");
    }

    /// Generates a secret from the randomness of the HSM and of the operating system, so that neither source alone decides it.
    pub(crate) async fn random<const N: usize>(
        &self,
        label: &[u8],
    ) -> Result<Secret<N>, KeystoreError> {
        let mut from_hsm: Secret<32> = Secret::zeroed();
        self.hsm.random(from_hsm.expose_mut()).await?;
        let mut from_os: Secret<32> = Secret::zeroed();
        self.entropy.fill(from_os.expose_mut());
        Ok(root::mix_entropy(&from_hsm, &from_os, label))
    }
}

/// Locks the page of a long-lived secret into memory. Logs once if this fails.
pub fn keep_from_swap(secret: &[u8]) {
    static SAID: Once = Once::new();
    if !lock_for_life(secret) {
        SAID.call_once(|| {
            tracing::warn!(
                "secrets cannot be locked in memory and may be swapped out: raise the limit of \
                 locked memory (ulimit -l, LimitMEMLOCK)"
            );
        });
    }
}
