//! Remembers who has connected without a post-quantum key exchange.

use crate::limits::CLASSICAL_CALLERS_MAX;
use conclave_env::network::{ClassicalConnections, Port};
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct Classical(Mutex<ClassicalConnections>);

impl Classical {
    pub(crate) fn note(&self, port: Port, caller: String) {
        let (mut all, new) = (self.0.lock(), (port, caller));
        *all.totals.entry(port).or_default() += 1;
        all.callers.retain(|it| *it != new);
        // Otherwise strangers at one port could hide the callers of the others.
        if all.callers.iter().filter(|it| it.0 == port).count() == CLASSICAL_CALLERS_MAX {
            let oldest = all.callers.iter().position(|it| it.0 == port);
            all.callers.remove(oldest.expect("some were counted"));
        }
        all.callers.push(new);
    }

    pub(crate) fn all(&self) -> ClassicalConnections {
        self.0.lock().clone()
    }
}
