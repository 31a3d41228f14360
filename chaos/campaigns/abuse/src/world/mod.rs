//! The cluster under attack: how it is set up, and what the attacker knows of it.

pub(crate) mod certificates;
pub(crate) mod console;
pub(crate) mod keys;
pub(crate) mod ports;
pub(crate) mod probes;
pub(crate) mod region;
mod target;

pub(crate) use target::THIEF;
pub use target::Target;
