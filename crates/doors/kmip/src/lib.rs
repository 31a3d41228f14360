//! The door for KMIP 1.0 to 2.1 (docs/integrations/kmip.md). It translates one message at a time into calls of `conclave.v1`. The node reads
//! the message, names the caller and limits it.

mod ahead;
mod attribute;
mod call;
mod crypto;
mod describe;
mod failure;
mod key_block;
mod label;
pub mod limits;
mod message;
mod object;
mod operations;
mod rsa;
mod search;
mod spec;
pub mod ttlv;
mod version;

pub use call::{Memory, Node, Work};
pub use message::{answer, is_request, refuse};
