//! Turns audit records into a report on the controls of a compliance framework (docs/security/evidence.md). The report depends on nothing but
//! the records, so an auditor can compute it again. The command line and the console use this crate. It checks no hash and no signature.

mod custody;
mod exceptions;
mod findings;
mod framework;
mod html;
mod keys;
mod limits;
mod population;
mod regions;
mod report;
mod scope;
mod tally;
#[cfg(test)]
mod tests;
pub mod words;

pub use framework::{Control, Framework, FrameworkError, Source};
pub use html::STYLE;
pub use limits::{FRAMEWORK_BYTES_MAX, SAMPLE_MAX};
pub use population::Population;
pub use report::{Grade, Line, Report};
pub use scope::{Scope, Side};
pub use tally::{Tally, is_needed};
