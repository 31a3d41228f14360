//! One host's messages to another host are lost, but not those in the other direction.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct PartitionOneWay;

impl Fault for PartitionOneWay {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let (one, other) = injector.any_link();
        let link = if injector.rng.random() {
            (one, other)
        } else {
            (other, one)
        };
        let length = injector.millis(300, 12_000);
        injector.break_links(&[link], Wrong::CutOneWay, length);
    }
}
