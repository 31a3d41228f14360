//! At home: finds the differences in a page of a returning site. The custodians' list and the merge both come from here.

mod data_keys;
mod keys;
mod rules;

use super::State;
use crate::ids::{ClusterId, Revision, TimeMs};
use crate::keys::Key;
use crate::lifecycle::KeyState;
use crate::limits::INDEX_GAP;
use crate::merge::{Basis, Difference, Effect, Split};
use crate::names::KeyringName;
use crate::regions::{Source, States, StatesPage};

/// The site whose page home compares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Returning {
    /// The other site of a pair.
    Partner,
    Region,
    /// A region that has followed this site since the split began.
    Again,
}

/// The site that gives the base of the three-way merge.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BaseOf {
    Home,
    /// Home was restored during the split, and the site has a copy from the lost time. The base is the restored state.
    RestoredHome,
    ReturningSite,
    /// The site is restored to a state before home's base. Its own base counts, except for what it has replayed: that may never
    /// have reached home.
    RestoredSite,
    Nobody,
    /// The site has a copy that is older than home's state. Only its material counts.
    Outdated,
}

struct Comparison<'a> {
    state: &'a State,
    keyring: &'a KeyringName,
    base: BaseOf,
    /// Whether the site is the other one of a pair.
    is_signed: bool,
    since: TimeMs,
}

impl BaseOf {
    fn for_item(self, is_replayed: bool) -> Self {
        if self == Self::RestoredSite && is_replayed {
            Self::Home
        } else {
            self
        }
    }
}

impl Comparison<'_> {
    /// Home has made keys in the split without the checks of a shared keyring.
    fn sharing(&self) -> Vec<Difference> {
        let (state, prefix) = (self.state, format!("{}/", self.keyring));
        if let Err(refusal) = state.check_can_share(self.keyring) {
            let words =
                format!("the returning site erases its copy, and gets no new one: {refusal}");
            let subject = format!("keyring {}", self.keyring);
            return vec![Difference::new(&subject, &words, None, Effect::Lost)];
        }
        let is_new =
            |key: &&Key| key.info.created_at >= self.since && key.info.state != KeyState::Destroyed;
        let denied = |key: &Key| {
            let rule = state.export_denial(&key.info.name, &key.info.labels)?;
            let words = format!(
                "the returning site gets a copy, although the rule `{rule}` denies its export"
            );
            Some(Difference::new(
                key.info.name.as_str(),
                &words,
                Some(key.info.id),
                Effect::Lost,
            ))
        };
        state
            .keys
            .list(&prefix, None)
            .filter(is_new)
            .filter_map(denied)
            .collect()
    }

    fn is_news(&self, difference: &Difference) -> bool {
        !(difference.effect.is_made_once()
            && self.state.shared.base.has_recorded(difference.digest))
    }
}

impl State {
    /// The caller has checked that the site may return the page's keyring.
    pub(super) fn differences(&self, page: &StatesPage, site: Returning) -> Vec<Difference> {
        let is_of_pair = site == Returning::Partner;
        let split = self.shared.base.split_of(page.keyring.as_str());
        let split = split.filter(|_| site != Returning::Again);
        let ours = split.map_or(Basis::Unknown, |it| it.basis);
        let known = split.and_then(|it| it.keyrings.get(&page.keyring)).copied();
        let base = match page.source {
            Source::Copy(whole) => {
                // The other site of a pair can only have a copy of this site's own keys.
                let from = if is_of_pair {
                    self.cluster
                } else {
                    page.copied_from
                };
                split.map_or(BaseOf::Outdated, |split| {
                    self.base_of_copy((split, known), from, whole)
                })
            }
            Source::Home(theirs, _) if is_of_pair && theirs >= ours.max(Basis::Backup) => {
                BaseOf::ReturningSite
            }
            Source::Home(_, through) if ours == Basis::Copy && Some(through) < known => {
                BaseOf::RestoredSite
            }
            Source::Home(..) if ours > Basis::Unknown => BaseOf::Home,
            Source::Home(..) if is_of_pair => BaseOf::Nobody,
            Source::Home(..) => BaseOf::Outdated,
        };
        // A site that has taken its keyrings back does not know when the other one took them.
        let has_taken_back =
            ours != Basis::Copy && matches!(base, BaseOf::ReturningSite | BaseOf::Nobody);
        let restore = split.and_then(|split| split.restore);
        let since = match restore.filter(|_| base == BaseOf::RestoredHome) {
            Some(restore) => restore.time,
            None => split.filter(|_| !has_taken_back).map_or_default(|it| it.at),
        };
        let it = Comparison {
            state: self,
            keyring: &page.keyring,
            base,
            is_signed: is_of_pair,
            since,
        };
        let found: Vec<_> = match &page.states {
            States::Keys(keys, data_keys) => {
                let keys = keys.iter().flat_map(|key| it.key(key));
                let keys = keys.filter(|difference| it.is_news(difference));
                keys.chain(data_keys.iter().flat_map(|key| it.data_key(key)))
                    .collect()
            }
            States::Rules(_) | States::Deleted(..) if base == BaseOf::Outdated => Vec::new(),
            States::Rules(range) if is_of_pair && !range.is_of_all && range.from.is_none() => {
                it.rules(range).into_iter().chain(it.sharing()).collect()
            }
            States::Rules(range) => it.rules(range),
            States::Deleted(keyrings, ids) => ids
                .iter()
                .filter_map(|id| it.deleted(keyrings, *id))
                .collect(),
        };
        let words = "the returning site has shared it, but home never got it. It stays that site's own, and is no longer shared";
        let apart = page.never_received.iter();
        let apart =
            apart.map(|it| Difference::new(&format!("keyring {it}"), words, None, Effect::Listed));
        apart.chain(found).collect()
    }

    /// A copy is outdated only if this site is sure to have all its changes. `whole` is a revision of the cluster `from`, and `known` that
    /// of the copy with which this site has taken over. Revisions of two clusters, or of two incarnations, say nothing about each other.
    fn base_of_copy(
        &self,
        (split, known): (&Split, Option<Revision>),
        from: Option<ClusterId>,
        whole: Revision,
    ) -> BaseOf {
        let old_home = self.regions.home().map(|home| home.cluster);
        let old_home = old_home.filter(|_| split.basis == Basis::Copy);
        let from = from.or(old_home).or(self.cluster);
        let is_outdated = if from == self.cluster {
            if split
                .restore
                .is_some_and(|restore| restore.revision < whole)
            {
                return BaseOf::RestoredHome;
            }
            split.restored_after.is_none_or(|after| whole <= after)
        } else {
            let lag = known.and_then(|known| known.0.checked_sub(whole.0));
            from == old_home && lag.is_some_and(|lag| lag < INDEX_GAP / 2)
        };
        // A first copy that is not complete lacks rules that nobody has removed.
        if is_outdated || whole == Revision(0) {
            BaseOf::Outdated
        } else {
            BaseOf::Home
        }
    }
}
