//! Tests the door through `WebDoor`, with a node that answers what the test says.

mod errors;
mod keys;
mod names;
mod node;
mod signature;
mod uses;
