//! Makes packs of evidence for auditors, and verifies them (docs/security/evidence.md).

mod destructions;
mod log;
pub mod make;
mod pack;
pub mod regions;
pub mod verify;
