//! Two hosts do not reach each other, while others reach both.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;

#[derive(Default)]
pub(super) struct PartitionPair;

impl Fault for PartitionPair {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let link = injector.any_link();
        let length = injector.millis(300, 15_000);
        injector.break_links(&[link], Wrong::Cut, length);
    }
}
