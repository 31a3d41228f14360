//! What a status says of the service key. Everybody may see a status, so it names no principal.

use crate::context::NodeContext;
use crate::time::timestamp;
use conclave_core::regions::LinkState;
use conclave_core::{Feature, State, TimeMs};

impl NodeContext {
    /// How many credentials of the previous service key still work, and when the last of them ends.
    pub(crate) fn old_credentials(&self, state: &State) -> Option<(u32, TimeMs)> {
        let rules = state.old_credentials(self.env.clock.now().max(state.time()));
        let ends = rules.filter_map(|it| state.custodians().old_credentials().end_of(it));
        ends.map(|end| (1, end))
            .reduce(|(count, last), (_, end)| (count + 1, last.max(end)))
    }

    pub(crate) fn credential_warnings(&self, state: &State) -> Vec<String> {
        let old = self.old_credentials(state).map(|(count, end)| {
            format!(
                "{count} credentials of the old service key work until {} at the latest: `conclave access list` marks them. \
                 Give their holders new ones, and run `conclave access credential revoke --old`",
                timestamp(end)
            )
        });
        let is_whole = state.has(Feature::ServiceKeyRotation)
            && state.custody().is_some_and(|it| it.service().is_none());
        let links = state.regions().links().iter();
        let with_key = links.filter(|(_, it)| {
            is_whole && it.has_credentials && !matches!(it.state, LinkState::Proposed(_))
        });
        let whole = with_key.map(|(name, _)| {
            format!(
                "region {name} gets the whole service key, and so can compute AWS access keys for keyrings that it does not share: \
                 run `conclave custody rotate-root --replace-secrets`"
            )
        });
        old.into_iter().chain(whole).collect()
    }

    /// In a region: why home does not answer this node, if it does not.
    pub(crate) fn link_problem(&self, state: &State) -> Option<String> {
        let problem = self.links.problem.lock().clone()?;
        let replaced = state.custodians().old_credentials();
        let answered_at = self.links.answers.lock().1;
        // An answer may have been on its way during the replacement.
        let was_linked_again = answered_at > Some(replaced.replaced_at.plus(60_000));
        if replaced.replaced_by == 0 || was_linked_again {
            return Some(problem);
        }
        Some(format!(
            "{problem}. This cluster replaced its secrets at {}, and so got a new fingerprint. If home has not linked it since, \
             remove the old link there, and link the region again",
            timestamp(replaced.replaced_at)
        ))
    }
}
