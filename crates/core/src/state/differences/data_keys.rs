//! The differences in registered data keys.

use super::base::BaseOf;
use super::{Comparison, Returning};
use crate::ids::DataKeyId;
use crate::merge::{DataKeyFacts, DataKeyStep, Difference, Effect, merge_data_key};
use crate::names::KeyringName;
use crate::regions::{States, StatesPage};
use crate::state::State;
use std::collections::BTreeSet;

impl State {
    /// The data keys that both sites have, or both lack, and of whose deletions the other one knows more. Each comes with its count of
    /// recoveries. They are no difference, but home needs them to judge a third site that lags.
    pub(in crate::state) fn higher_counts(
        &self,
        page: &StatesPage,
        site: Returning,
    ) -> Vec<(DataKeyId, u32)> {
        let spent = &self.shared.erasures.spent;
        let is_higher = |theirs: &&DataKeyFacts| {
            let key = self.keys.by_id(theirs.key);
            key.is_some_and(|key| key.info.name.keyring() == page.keyring)
                && self.keys.data_key(theirs.id).is_some_and(|ours| {
                    (ours.key, ours.created_at) == (theirs.key, theirs.created_at)
                        && ours.later.recoveries() < theirs.recoveries
                })
        };
        let is_unknown = |(id, recoveries): &(DataKeyId, u32)| {
            self.keys.data_key(*id).is_none()
                && !spent.is_deleted_after(*id, *recoveries)
                && spent.recoveries(*id) <= *recoveries
        };
        match &page.states {
            _ if self.base_for(page, site).0 == BaseOf::Outdated => Vec::new(),
            States::Rules(_) => Vec::new(),
            States::Keys(_, all) => {
                let higher = all.iter().filter(is_higher);
                higher.map(|it| (it.id, it.recoveries)).collect()
            }
            States::Deleted(_, all) => {
                // A region must not make home forget its own deletions.
                let room = if site == Returning::Partner {
                    all.len()
                } else {
                    spent.room()
                };
                all.iter().copied().filter(is_unknown).take(room).collect()
            }
        }
    }
}

impl Comparison<'_> {
    pub(super) fn data_key(&self, theirs: &DataKeyFacts) -> Vec<Difference> {
        let (keys, shared) = (&self.state.keys, &self.state.shared);
        let key = keys.by_id(theirs.key);
        let id = keys.place_of_data_key(shared, theirs.id, (theirs.key, theirs.created_at));
        let version = key.and_then(|it| it.versions.get(theirs.version));
        let states = key
            .map(|it| it.info.state)
            .into_iter()
            .chain(version.map(|it| it.state));
        let is_deleted = shared
            .erasures
            .spent
            .is_deleted_after(id, theirs.recoveries);
        let is_current = self.base != BaseOf::Outdated;
        let (words, effect) = match (keys.data_key(id), states.filter(|it| !it.processes()).min()) {
            _ if key.is_some_and(|it| it.info.name.keyring() != *self.keyring) => {
                return Vec::new();
            }
            (Some(ours), _) if is_current => {
                let Some(wrapper) = keys.by_id(ours.key) else {
                    return Vec::new();
                };
                return merge_data_key(&ours.facts((id, wrapper), self.state.time), theirs);
            }
            (Some(_), _) => return Vec::new(),
            (None, _) if is_deleted => return Vec::new(),
            (None, Some(state)) => (
                format!(
                    "only the returning site has it, under a key or version that is {state} at home. It opens only if home takes that back"
                ),
                Effect::Lost,
            ),
            (None, None) if id != theirs.id => (
                format!(
                    "each site has its own under this id. That of the returning site comes back as {id}"
                ),
                Effect::Listed,
            ),
            (None, None) => (
                "only the returning site has it. It comes back".to_owned(),
                Effect::Returns,
            ),
        };
        vec![Difference::new(
            &format!("data key {}", theirs.id),
            &words,
            None,
            effect,
        )]
    }

    pub(super) fn deleted(
        &self,
        keyrings: &BTreeSet<KeyringName>,
        (id, recoveries): (DataKeyId, u32),
    ) -> Option<Difference> {
        let (keys, shared) = (&self.state.keys, &self.state.shared);
        let ours = keys.data_key(id)?;
        let keyring = keys.by_id(ours.key)?.info.name.keyring();
        // A request that was repeated here has given the same id to another data key.
        let is_another =
            self.since.0 > 0 && ours.created_at > self.since && !shared.base.has_recorded(id.0);
        let (words, effect) = if ours.later.recoveries() > recoveries {
            (
                "the returning site has deleted it, but home's custodians have recovered it. It stays",
                Effect::Listed,
            )
        } else if is_another {
            (
                "the returning site has deleted its own under this id. Home has made this one in the split, and keeps it",
                Effect::Listed,
            )
        } else {
            (
                "the returning site has deleted it. Home does the same",
                Effect::DataKey(id, DataKeyStep::Delete(recoveries)),
            )
        };
        let difference = Difference::new(&format!("data key {id}"), words, None, effect);
        keyrings.contains(&keyring).then_some(difference)
    }
}
