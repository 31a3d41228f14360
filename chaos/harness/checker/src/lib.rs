//! Makes calls, records their [`history`], and judges the [`evidence`] of a run by [`invariants`]. The simulator and the runs with
//! real processes share it.

pub mod answers;
pub mod approver;
pub mod calls;
pub mod evidence;
pub mod history;
pub mod invariants;
pub mod issuer;
pub mod key_history;
pub mod linearizability;
pub mod merkle;
pub mod model;
pub mod named;
pub mod requests;
pub mod rules;
pub mod shares;
pub mod specs;
