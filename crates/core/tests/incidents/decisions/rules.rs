//! The language of rules, and how the state decides by them (docs/security/access-control.md).

mod approvals;
mod language;
mod regions;
mod uses;
mod writes;
