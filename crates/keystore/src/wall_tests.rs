//! No handle can show, copy or lend the key that it holds. `.ci/wall` checks the public functions and fields.

use crate::{
    Ceremony, CredentialVerifier, Keks, Keystore, Lacking, LinkKeys, OwnKek, Quorum, Ready,
    Rehearsal, Root, ShareSlot, Unsealed,
};
use conclave_env::{Hsm, HsmControl};
use conclave_hsm::SoftwareHsm;
use conclave_mem::MemEntropy;
use static_assertions::assert_not_impl_any;
use std::fmt::{Debug, Display};
use std::ops::Deref;
use std::sync::Arc;

macro_rules! assert_opaque {
    ($($handle:ty),+) => {
        $(assert_not_impl_any!($handle: Debug, Display, serde::Serialize, PartialEq, PartialOrd, std::hash::Hash, AsRef<[u8]>, Deref, Hsm);)+
    };
}

assert_opaque!(
    CredentialVerifier,
    HsmControl,
    Keks,
    Keystore,
    Lacking,
    LinkKeys,
    OwnKek,
    Quorum,
    Ready<'static>,
    Root,
    ShareSlot,
    Unsealed
);
// A copy would outlive the moment at which its key is wiped.
assert_not_impl_any!(Root: Clone);
assert_not_impl_any!(OwnKek: Clone);
assert_not_impl_any!(Quorum: Clone);
assert_not_impl_any!(Unsealed: Clone);

#[tokio::test]
#[should_panic(expected = "the handle is of another HSM")]
async fn handles_from_a_false_hsm_do_not_reach_the_real_one() {
    let [real, other] = [1, 2].map(|seed| {
        let entropy = Arc::new(MemEntropy::new(seed));
        Keystore::new(Arc::new(SoftwareHsm::new(entropy.clone())), entropy)
    });
    let ceremony = Ceremony {
        cluster: Rehearsal::CLUSTER,
        threshold: 2,
        requires_signatures: false,
        has_service_secret: false,
    };
    let (root, custody) = Root::first(&other, ceremony).await.unwrap();
    let keks = root.import_keks(&custody).await.unwrap();
    drop(Unsealed::open(&real, Rehearsal::CLUSTER, &custody, keks).await);
}
