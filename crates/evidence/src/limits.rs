//! All limits of this crate.

pub const FRAMEWORK_BYTES_MAX: usize = 256 * 1024;
/// Records in the sample of one population.
pub const SAMPLE_MAX: u16 = 1_000;
/// A query names this many exceptions, and counts the others.
pub(crate) const EXCEPTIONS_NAMED_MAX: usize = 100_000;
/// A page shows this many exceptions of a line. `report.json` has the others.
pub(crate) const EXCEPTIONS_SHOWN_MAX: usize = 5;
/// A rotation is late after this time. Nodes rotate within seconds, unless all of them are sealed.
pub(crate) const ROTATION_GRACE_MS: u64 = 3_600_000;
