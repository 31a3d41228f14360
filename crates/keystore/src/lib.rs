//! Holds a node's keys in clear, and offers operations on them: the root key, the KEKs, the audit key, the service keys and the
//! material of key versions (docs/adr/0085).
//!
//! No other code of a node can get their bytes, except through [`exits`]. To keep it so:
//!
//! - A public type that holds a key has only private fields, and no method that returns the key or a handle of the HSM.
//! - No public function wraps a key under a key that its caller chooses, or gives a key to a callback.
//! - Only [`Keystore::new`] takes an HSM or a source of randomness.
//!
//! [`UnderRoot`] is the exception: it only wraps keys that its caller has already, and no function returns one.

mod error;
pub mod exits;
mod keystore;
pub mod limits;
pub mod parallel;
mod rehearsal;
mod root;
mod unsealed;
#[cfg(test)]
mod wall_tests;

pub use error::{Computed, KeystoreError};
pub use keystore::{Keystore, keep_from_swap};
pub use rehearsal::Rehearsal;
pub use root::{Attempt, Ceremony, Quorum, Root, ShareSlot};
pub use unsealed::{
    Coded, CredentialVerifier, Forgotten, Imported, Keks, Lacking, LinkKeys, LogToSign, Message,
    OwnKek, Plaintext, Ready, Signed, UnderRoot, Unsealed, VersionPlace, VersionRef,
    is_made_of_primes, locked_in,
};
