//! What no later state takes back. Signatures and tags stay valid after the thing that they allow has ended, so a forged snapshot could
//! bring it back. A node that has seen the end refuses such a snapshot (docs/adr/0066).

use super::State;
use crate::custody::Custody;
use crate::ids::Revision;
use crate::regions::{Link, LinkState};

impl State {
    /// Says what `later` undoes, if it cannot have followed from this state. `applied` is the last entry of this state.
    pub fn undone_by(&self, later: &Self, applied: Revision) -> Option<String> {
        let ours = self.custody().filter(|it| it.signers().is_some())?;
        // Until then, the ceremony can be held again.
        if ours.unconfirmed().is_some() {
            return None;
        }
        let Some(theirs) = later.custody().filter(|it| it.signers().is_some()) else {
            return Some("it does not require the custodians' signatures".to_owned());
        };
        if is_older(theirs, ours) {
            return Some("it has a root key or a service key that was replaced".to_owned());
        }
        for (name, link) in later.regions.links() {
            let added = link.added_at();
            let known = self.regions.links().get(name);
            let known = known.filter(|it| it.added_at() == added);
            if added <= applied && known.is_none_or(|it| has_ended(it) && !has_ended(link)) {
                return Some(format!("it links region {name}, which was removed"));
            }
        }
        let since = |state: &Self| state.regions.home().map(|it| it.since);
        (since(later).is_some_and(|it| it <= applied) && since(later) != since(self))
            .then(|| "it follows a home that this cluster has left".to_owned())
    }
}

fn is_older(one: &Custody, other: &Custody) -> bool {
    one.generation < other.generation || one.service_number() < other.service_number()
}

fn has_ended(link: &Link) -> bool {
    let is_emptied = link.state == LinkState::Removed && link.open_keyrings().1.is_empty();
    is_emptied || link.state == LinkState::Broken
}
