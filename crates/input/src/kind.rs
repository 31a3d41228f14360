//! The kinds of files, and their limits.

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// What a file is expected to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// Completes "the limit for".
    pub name: &'static str,
    pub bytes_max: usize,
}

#[rustfmt::skip]
impl Kind {
    pub const CERTIFICATES: Self     = Self::new("certificates",                  4 * MIB);
    pub const REVOCATION_LISTS: Self = Self::new("revocation lists",             64 * MIB);
    pub const KEY: Self              = Self::new("a key",                         4 * MIB);
    pub const KEY_SET: Self          = Self::new("the keys of an issuer",       256 * KIB);
    pub const VAULT_KEY: Self        = Self::new("a key from Vault",             16 * MIB);
    pub const INVITATION: Self       = Self::new("an invitation",               256 * KIB);
    pub const SHARE: Self            = Self::new("a share",                     256 * KIB);
    pub const IDENTITY: Self         = Self::new("an age identity",                   MIB);
    pub const PASSPHRASE: Self       = Self::new("a PIN or a passphrase",        64 * KIB);
    pub const TOKEN: Self            = Self::new("a token or a credential",      64 * KIB);
    pub const SIGNATURE: Self        = Self::new("a signature or a wrapped key", 64 * KIB);
    pub const CLAIMS: Self           = Self::new("the claims of a token",        32 * KIB);
    pub const PROOF: Self            = Self::new("proofs or a checkpoint",        8 * MIB);
    pub const RULES: Self            = Self::new("rules",                        16 * MIB);
    pub const SETTINGS: Self         = Self::new("settings",                          MIB);

    pub const fn new(name: &'static str, bytes_max: usize) -> Self {
        Self { name, bytes_max }
    }
}
