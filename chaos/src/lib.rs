//! Runs nodes in a hostile world.
//!
//! [`sim`] runs them in a simulated world, from a seed. [`real`] runs `conclaved` and `conclave` as processes on
//! loopback, with a SoftHSM token each. It kills and freezes them by their own process id, and looks at them from
//! outside only. Both leave [`evidence`], which the same [`invariants`] judge.

#![forbid(unsafe_code)]

#[cfg(not(any(tokio_unstable, doc, doctest)))]
compile_error!(
    "build with --cfg tokio_unstable: .cargo/config.toml says so, and an exported RUSTFLAGS overrides it silently"
);

pub mod answers;
pub mod approver;
pub mod calls;
pub mod evidence;
pub mod history;
pub mod invariants;
pub mod issuer;
mod merkle;
mod model;
mod named;
pub mod planted;
pub mod real;
pub mod rules;
mod shares;
pub mod sim;
