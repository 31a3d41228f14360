//! The nodes fall into two groups that do not reach each other.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct PartitionGroups;

impl Fault for PartitionGroups {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let nodes = injector.machines().len();
        let side: Vec<bool> = (0..nodes).map(|_| injector.rng.random()).collect();
        let all = (0..nodes).flat_map(|one| (one + 1..nodes).map(move |other| (one, other)));
        let across: Vec<_> = all
            .filter(|(one, other)| side[*one] != side[*other])
            .collect();
        let length = injector.millis(300, 15_000);
        injector.break_links(&across, Wrong::Cut, length);
    }
}
