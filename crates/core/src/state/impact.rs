//! What a change means to the regions, and so how long its answer waits for them.

use super::State;
use crate::access::ApprovalStep;
use crate::change::Change;
use crate::command::{Body, Write};
use crate::descriptor::About;
use crate::names::KeyName;
use crate::regions::Extent;

/// What the answer to a change must wait for.
#[derive(Clone, Debug)]
pub struct Impact {
    pub extent: Extent,
    /// Whether a caller can take the answer for the acknowledgement of a revocation.
    pub may_revoke: bool,
    /// The key that gets new material.
    pub material: Option<KeyName>,
}

impl State {
    /// `None` if the change cannot matter to regions. Ask before the change: it may remove its proposal or its data key.
    pub fn impact_of(&self, change: &Change) -> Option<Impact> {
        let change = self.meant_by(change);
        let scope = change.reach()?;
        let extent = if let About::DataKey(id) = change.describe().about {
            self.keyring_of(change)
                .map_or(Extent::DataKey(id), Extent::keyring)
        } else {
            Extent::Scope(scope)
        };
        Some(Impact {
            extent,
            may_revoke: !change.is_harmless() || change.completes_earlier_steps(),
            material: change.key_with_new_material().cloned(),
        })
    }

    /// Whether any keyring needs a second site for new material.
    pub fn has_second_sites(&self) -> bool {
        !self.shared.with_second_site.is_empty()
    }

    /// Whether the command can take no right away in a shared keyring. Uses change a keyring only by registering data keys.
    pub(super) fn takes_nothing_away(&self, body: &Body) -> bool {
        let is_harmless = |it: &Write| self.meant_by(&it.change).is_harmless();
        !self.shared.in_regions.is_empty()
            && (matches!(body, Body::Uses(_))
                || matches!(body, Body::Write(write) if is_harmless(write))
                || matches!(body, Body::KeyWrites(writes) if writes.iter().all(is_harmless)))
    }

    /// The last approval makes the change of its proposal.
    fn meant_by<'a>(&'a self, change: &'a Change) -> &'a Change {
        let Change::Approval(ApprovalStep::Approve(id, _)) = change else {
            return change;
        };
        self.proposals.get(id).map_or(change, |it| &it.write.change)
    }
}
