//! The procedures of operators, custodians and auditors: custody, the authority, the backup job, restores, the witness and the archiver.
//!
//! A procedure gets a [`Context`]: a client, a clock, its files, and a way to ask and to tell. It reads no argument, variable or
//! terminal. So the command line and the simulator run the same code (docs/adr/0084).

mod context;

mod dialog;

mod error;

pub mod files;

pub mod fleet;

pub mod limits;

pub mod manifest;

pub mod profiles;

pub mod text;

pub mod waiting;

pub use context::{Context, Profile, Settings};
pub use dialog::{Dialog, Question, Topic};
pub use error::Error;
