//! Some or all open connections are reset.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct Reset;

impl Fault for Reset {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let one_in = injector.rng.random_range(1..=4);
        let count = injector
            .shared
            .wires
            .reset(|| injector.rng.random_ratio(1, one_in));
        injector.took_effect(&format!("{count} ends of connections"));
    }
}
