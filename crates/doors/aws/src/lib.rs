//! The door for AWS KMS: translates its JSON API into `conclave.v1` (docs/doors/aws.md). A node serves it at the web port.

mod account;
mod call;
mod door;
mod error;
mod exception;
mod json;
pub mod limits;
mod operations;
mod page;
mod parameters;
mod signature;
mod specs;
#[cfg(test)]
mod tests;
mod uuid;

pub use door::Door;
