//! Messages between two hosts take up to 600 ms.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct SlowLink;

impl Fault for SlowLink {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let link = injector.any_link();
        let [one, other] = injector.hosts_of(link);
        let latency = injector.millis(50, 600);
        injector
            .sim
            .set_link_max_message_latency(one.as_str(), other.as_str(), latency);
        injector.took_effect(&format!("{one}-{other}"));
        let length = injector.millis(1_000, 15_000);
        let usual = injector.plan().latency_max;
        injector.undo_after(length, move |injector| {
            injector.sim.set_link_max_message_latency(one, other, usual);
        });
    }
}
