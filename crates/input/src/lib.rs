//! Reads what people give to Conclave: files, variables and arguments, in the forms in which editors, mail and other tools leave them
//! (docs/reference/inputs.md). All programs and the client library use it, and open no user's file themselves.
//!
//! [`Input::read`] reads a file up to the limit of its [`Kind`]. The methods of [`Input`] then give its content in one clean form. No
//! error repeats the content, or a name that may be a secret.

#![cfg_attr(
    not(feature = "full"),
    allow(dead_code, reason = "the modules that are left out are the callers")
)]

mod age;
mod ber;
mod certificates;
mod der;
pub mod encoded;
#[cfg(feature = "full")]
mod encrypted_key;
mod error;
mod file;
mod full_reads;
mod guess;
mod jwk;
pub mod key_set;
mod keys;
mod kind;
#[cfg(not(feature = "full"))]
mod left_out;
mod lines;
mod material;
mod numbers;
mod object;
mod offer;
#[cfg(feature = "full")]
mod openssh;
mod passphrase;
mod pem;
#[cfg(feature = "full")]
mod pfx;
mod process;
mod recognise;
mod scan;
mod secrets;
pub mod text;

#[cfg(not(feature = "full"))]
use left_out::{encrypted_key, openssh, pfx};

pub use error::{InputError, Problem};
pub use file::{Input, open};
pub use full_reads::FullReads;
pub use kind::Kind;
pub use lines::Lines;
pub use material::{Encoding, Material};
pub use offer::OFFER_PREFIX;
pub use passphrase::{passphrase, use_passphrase, use_passphrase_file};
pub use process::{arguments, exit_with_usage, hide_arguments, locate, variable};
pub use secrets::{has_private_key, shown, toml_error};

/// Bytes that are wiped when they are dropped.
pub type Bytes = zeroize::Zeroizing<Vec<u8>>;
