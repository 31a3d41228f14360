//! Random bytes of the HSM, drawn in advance: one call into the module serves many data keys.

use crate::keystore::keep_from_swap;
use crate::limits::DRAWN_BYTES;
use conclave_crypto::Secret;
use conclave_env::{Hsm, HsmError};
use tokio::sync::Mutex;
use zeroize::Zeroize;

/// Unused random bytes, in locked memory. They are wiped when they are given out.
pub(crate) struct Drawn(Mutex<Left>);

struct Left {
    bytes: Secret<DRAWN_BYTES>,
    /// The unused bytes are the first `count` ones.
    count: usize,
}

impl Drawn {
    pub(crate) fn new() -> Self {
        let bytes = Secret::zeroed();
        keep_from_swap(bytes.expose());
        Self(Mutex::new(Left { bytes, count: 0 }))
    }

    /// 32 bytes that nobody else gets.
    pub(crate) async fn take(&self, hsm: &dyn Hsm) -> Result<Secret<32>, HsmError> {
        let mut left = self.0.lock().await;
        let left = &mut *left;
        if left.count < 32 {
            // A call that fails or is cancelled may have overwritten some of the bytes.
            left.count = 0;
            hsm.random(left.bytes.expose_mut()).await?;
            left.count = DRAWN_BYTES;
        }
        let taken = left.bytes.expose_mut().get_mut(left.count - 32..left.count);
        let taken = taken.expect("as many are left");
        let secret = Secret::from_slice(taken).expect("32 bytes");
        taken.zeroize();
        left.count -= 32;
        Ok(secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_hsm::SoftwareHsm;
    use conclave_mem::MemEntropy;
    use std::collections::BTreeSet;
    use std::sync::Arc;

    #[tokio::test]
    async fn no_bytes_are_given_twice_and_none_are_kept() {
        let hsm = SoftwareHsm::new(Arc::new(MemEntropy::new(1)));
        let drawn = Drawn::new();
        let mut seen = BTreeSet::new();
        for _ in 0..3 * DRAWN_BYTES / 32 {
            let secret = drawn.take(&hsm).await.unwrap();
            assert!(seen.insert(*secret.expose()));
            let left = drawn.0.lock().await;
            let given = left.bytes.expose().get(left.count..).unwrap();
            assert!(
                given.iter().all(|byte| *byte == 0),
                "wiped as they are given"
            );
        }
        assert!(!seen.contains(&[0; 32]));
    }

    #[tokio::test]
    async fn an_hsm_that_fails_gives_nothing() {
        let hsm = SoftwareHsm::new(Arc::new(MemEntropy::new(1)));
        let drawn = Drawn::new();
        drawn.take(&hsm).await.unwrap();
        while drawn.0.lock().await.count > 0 {
            drawn.take(&hsm).await.unwrap();
        }
        hsm.fail(Some(HsmError::Busy));
        assert!(drawn.take(&hsm).await.is_err());
        assert_eq!(drawn.0.lock().await.count, 0);
        hsm.fail(None);
        assert_ne!(*drawn.take(&hsm).await.unwrap().expose(), [0; 32]);
    }
}
