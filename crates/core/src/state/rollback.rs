//! What no later state takes back. Signatures and tags stay valid after the thing that they allow has ended, so a forged snapshot could
//! bring it back. A node that has seen the end refuses such a snapshot (docs/adr/0066).

use super::State;
use crate::custody::Custody;
use crate::ids::Revision;
use crate::regions::{Link, LinkState};

impl State {
    /// Says what `later` undoes, if it cannot have followed from this state. `applied` is the last entry of this state.
    pub fn undone_by(&self, later: &Self, applied: Revision) -> Option<String> {
        // Until all have confirmed, the ceremony can be held again.
        let is_signed = |it: &&Custody| it.signers().is_some() && it.unconfirmed().is_none();
        let ours = self.custody().filter(is_signed)?;
        let Some(theirs) = later.custody().filter(is_signed) else {
            return Some("it does not require the custodians' signatures".to_owned());
        };
        if is_older(theirs, ours) {
            return Some("it has a root key, a KEK or a service key that was replaced".to_owned());
        }
        for (name, link) in later.regions.links() {
            let added = link.added_at();
            let known = self.regions.links().get(name);
            let known = known.filter(|it| it.added_at() == added);
            if added <= applied && known.is_none_or(|it| has_ended(it) && !has_ended(link)) {
                return Some(format!("it links region {name}, which was removed"));
            }
        }
        let home = later.regions.home().filter(|it| it.since <= applied)?;
        let known = self.regions.home().filter(|it| it.since == home.since);
        // Only a pair makes a home a region again.
        let has_stepped_down = home.later.shares_rules;
        known
            .is_none_or(|it| it.has_taken_over && !home.has_taken_over && !has_stepped_down)
            .then(|| "it follows a home that this cluster has left".to_owned())
    }
}

fn is_older(one: &Custody, other: &Custody) -> bool {
    let kek = |it: &Custody| (it.wrapped.software_kek.kek, it.old_kek().is_none());
    one.generation < other.generation
        || one.service_number() < other.service_number()
        || kek(one) < kek(other)
}

fn has_ended(link: &Link) -> bool {
    let is_emptied = link.state == LinkState::Removed && link.open_keyrings().1.is_empty();
    is_emptied || matches!(link.state, LinkState::Broken | LinkState::TakenOver)
}
