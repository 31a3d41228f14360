//! The interface to a source of random bytes.

/// A cryptographically secure source of random bytes.
pub trait Entropy: Send + Sync + 'static {
    /// Panics if the operating system gives no random bytes, because nothing after that could be trusted.
    fn fill(&self, out: &mut [u8]);
}

impl dyn Entropy {
    /// `N` random bytes for an id or a nonce. Not for secrets, because nothing wipes the copies.
    pub fn draw<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill(&mut bytes);
        bytes
    }
}
