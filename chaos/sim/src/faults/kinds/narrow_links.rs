//! All connections are narrow, so that the leader takes newer snapshots before one has arrived.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct NarrowLinks;

impl Fault for NarrowLinks {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let bytes_per_second = injector.rng.random_range(20_000..=200_000);
        injector.shared.wires.narrow(Some(bytes_per_second));
        let length = injector.millis(5_000, 30_000);
        injector.undo_after(length, |injector| injector.shared.wires.narrow(None));
        injector.took_effect(&format!("{bytes_per_second} bytes a second"));
    }
}
