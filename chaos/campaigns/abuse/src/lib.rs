//! A siege: somebody attacks a real cluster while a good client goes on using its key. The program `siege` runs it.
//!
//! The attacker is a separate process with a limited share of one core. In peace, the same share is burnt for nothing,
//! so that the good client notices the attack and not a busy machine.
//!
//! Each folder uses only those before it: `world`, `attacker`, `attacks`, `runner`.

mod attacker;
mod attacks;
mod runner;
mod world;

pub use attacker::tally::Tally;
pub use attacks::{Attack, attack};
pub use runner::{Measured, Report, besiege};
pub use world::Target;
