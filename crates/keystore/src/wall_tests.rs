//! No handle can show, copy or lend the key that it holds. `.ci/wall` checks the public functions and fields.

use crate::{
    CredentialVerifier, Keks, Keystore, Lacking, LinkKeys, OwnKek, Quorum, Ready, Root, ShareSlot,
    Unsealed,
};
use conclave_env::{Hsm, HsmControl};
use static_assertions::assert_not_impl_any;
use std::fmt::{Debug, Display};
use std::ops::Deref;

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
