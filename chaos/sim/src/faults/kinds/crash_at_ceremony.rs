//! The power of a node fails while it is being unsealed or holds the ceremony.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct CrashAtCeremony {
    waits: bool,
}

impl Fault for CrashAtCeremony {
    fn begin(&mut self, _: &mut Injector<'_>) {
        self.waits = true;
    }

    fn step(&mut self, injector: &mut Injector<'_>) {
        if self.waits
            && let Some(node) = injector.shared.custody.busy().first().copied()
        {
            self.waits = false;
            let down = injector.millis(100, 3_000);
            injector.crash(node, down);
        }
    }
}
