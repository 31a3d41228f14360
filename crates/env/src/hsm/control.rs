//! What a node may ask of its HSM outside the keystore.

use super::{Hsm, HsmError, HsmUsage};
use std::sync::Arc;

/// The calls of an [`Hsm`] that take no handle and give none. So whoever has this and the wrapped keys can unwrap nothing.
#[derive(Clone)]
pub struct HsmControl(Arc<dyn Hsm>);

impl HsmControl {
    pub fn description(&self) -> String {
        self.0.description()
    }

    pub fn usage(&self) -> HsmUsage {
        self.0.usage()
    }

    pub fn keeps_keys(&self) -> bool {
        self.0.keeps_keys()
    }

    pub async fn ping(&self) -> Result<(), HsmError> {
        self.0.ping().await
    }

    pub async fn clear(&self) -> Result<(), HsmError> {
        self.0.clear().await
    }

    pub async fn find_certificate_key(&self, label: &str) -> Result<Option<Vec<u8>>, HsmError> {
        self.0.find_certificate_key(label).await
    }

    pub async fn make_certificate_key(&self, label: &str) -> Result<Vec<u8>, HsmError> {
        self.0.make_certificate_key(label).await
    }

    pub async fn sign_by_certificate_key(
        &self,
        label: &str,
        digest: &[u8; 32],
    ) -> Result<Vec<u8>, HsmError> {
        self.0.sign_by_certificate_key(label, digest).await
    }
}

impl From<Arc<dyn Hsm>> for HsmControl {
    fn from(hsm: Arc<dyn Hsm>) -> Self {
        Self(hsm)
    }
}

impl<H: Hsm> From<Arc<H>> for HsmControl {
    fn from(hsm: Arc<H>) -> Self {
        Self(hsm)
    }
}
