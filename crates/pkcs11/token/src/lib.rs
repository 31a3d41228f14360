//! Shows each keyring as a PKCS#11 token (docs/integrations/pkcs11.md). This crate has everything of the module that needs no pointer.
//! `conclave-pkcs11` adds the C entry points.
//!
//! The module holds no key and decides nothing. Each operation is one use of a key at the cluster.

mod attributes;
mod certificate;
mod chains;
mod cluster;
mod error;
mod fork;
mod generation;
mod input;
pub mod limits;
mod mechanism;
mod module;
mod naming;
mod object;
mod objects;
mod operation;
mod program;
mod session;
mod settings;
mod slots;
mod value;
mod version;

pub use error::{Error, Result};
pub use mechanism::{Mechanism, Parameter};
pub use module::Module;
pub use object::Template;
pub use operation::{Function, Output};
pub use session::Session;
pub use slots::library_info;
