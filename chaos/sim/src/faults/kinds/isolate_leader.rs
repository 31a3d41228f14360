//! The leader reaches no other node. Clients still reach it.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;
use crate::world::machine::leader;

#[derive(Default)]
pub(super) struct IsolateLeader;

impl Fault for IsolateLeader {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let Some(node) = leader(injector.machines()) else {
            return;
        };
        let links = injector.links_of(node);
        let length = injector.millis(300, 15_000);
        injector.break_links(&links, Wrong::Cut, length);
    }
}
