//! What the programs `load` and `cluster` share (docs/internals/benchmarks.md).

pub mod load;
pub mod outage;
