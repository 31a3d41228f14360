//! One node's messages are held in both directions and then arrive all at once, as if the node had paused.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;

#[derive(Default)]
pub(super) struct Pause;

impl Fault for Pause {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let links = injector.links_of(node);
        let length = injector.millis(300, 5_000);
        injector.break_links(&links, Wrong::Held, length);
    }
}
