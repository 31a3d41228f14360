//! The power of a node fails while it installs a snapshot of the leader.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::links::Wrong;
use crate::world::orders::Order;
use conclave_mem::Cut;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct CrashAtInstall;

impl Fault for CrashAtInstall {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        // A node that is down comes back with a lag, so it may receive a snapshot.
        let node = injector.first_down().unwrap_or_else(|| injector.any_node());
        if injector.is_armed(node) {
            return;
        }
        let cut = if injector.rng.random() {
            Cut::BeforeInstall
        } else {
            Cut::AfterInstall
        };
        if !injector.is_down(node) {
            // The node must fall so far behind that the others have purged the entries that it needs.
            let (links, length) = (injector.links_of(node), injector.millis(6_000, 15_000));
            injector
                .counted_as("IsolateNode")
                .break_links(&links, Wrong::Cut, length);
            for other in injector.machines().iter().filter(|other| other.id != node) {
                other.order(Order::Snapshot);
            }
        }
        injector.arm(node, cut);
    }
}
