//! A long buffer with secrets.

use std::mem::take;
use std::ops::{Deref, DerefMut};
use zeroize::{Zeroize as _, Zeroizing};

/// Is wiped in one pass when it is dropped. `Zeroizing<Vec<u8>>` writes each byte by itself, which costs more than to encrypt it.
#[derive(Default)]
pub struct Wiped(Vec<u8>);

impl From<Vec<u8>> for Wiped {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl Deref for Wiped {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

/// A vector that grows leaves a copy that nobody wipes.
impl DerefMut for Wiped {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

impl Drop for Wiped {
    fn drop(&mut self) {
        // All of the allocation is then spare capacity, which is wiped as a whole.
        self.0.clear();
        self.0.zeroize();
    }
}

impl AsRef<[u8]> for Wiped {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Wiped> for Zeroizing<Vec<u8>> {
    fn from(mut wiped: Wiped) -> Self {
        Self::new(take(&mut wiped.0))
    }
}
