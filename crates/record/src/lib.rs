//! One record of the audit log, and the stable names in it. The state machine writes records. A restore and the evidence for
//! auditors read them, and decide by types, never by text (docs/adr/0049).

pub mod details;
mod duration;
mod names;
mod operation;
mod reason;
mod record;

pub use details::Details;
pub use duration::DurationMs;
pub use operation::AuditOperation;
pub use reason::Reason;
pub use record::{
    AuditOutcome, AuditRecord, CreatedKey, Signature, UnreadableRecord, released_name,
};
