//! One node reaches no other node. Clients still reach it.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;

#[derive(Default)]
pub(super) struct IsolateNode;

impl Fault for IsolateNode {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let links = injector.links_of(node);
        let length = injector.millis(300, 15_000);
        injector.break_links(&links, Wrong::Cut, length);
    }
}
