//! The language of access rules: permissions, rules, how they are read and written, and the calls that they match. All subjects
//! name their permissions in it. [`crate::access`] keeps the rules and decides.

mod actor;
mod authentication;
mod call;
mod check;
mod forbidden;
mod identity;
mod parse;
mod permission;
mod rule;
mod scope;
mod show;
mod words;

pub use actor::Actor;
pub use authentication::{Ended, Standing};
pub use call::{Call, Target};
pub use check::RuleError;
pub use conclave_types::{Authentication, Vouched};
pub use forbidden::{Forbidden, Why};
pub use identity::{SPIFFE, trust_domain};
pub(crate) use permission::On;
pub use permission::{Permission, PermissionSet};
pub use rule::{ACTS, Condition, Effect, Hours, Identity, Quota, Requirement, Rule};
pub(crate) use scope::EVERY;
pub use scope::Scope;
