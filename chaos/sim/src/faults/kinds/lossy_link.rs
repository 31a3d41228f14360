//! The link between two hosts fails again and again for a moment.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct LossyLink;

impl Fault for LossyLink {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let link = injector.any_link();
        let [one, other] = injector.hosts_of(link);
        let rate = injector.rng.random_range(0.005..0.1);
        injector
            .sim
            .set_link_fail_rate(one.as_str(), other.as_str(), rate);
        injector.took_effect(&format!("{one}-{other}"));
        let length = injector.millis(1_000, 15_000);
        injector.undo_after(length, move |injector| {
            injector.sim.set_link_fail_rate(one, other, 0.0);
        });
    }
}
