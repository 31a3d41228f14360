//! How long each micro-benchmark runs.

use criterion::Criterion;
use std::time::Duration;

pub(crate) fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
}
