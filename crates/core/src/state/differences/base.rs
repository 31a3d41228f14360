//! Chooses the base of the three-way merge for one page of a returning site (docs/adr/0095).

use super::Returning;
use crate::ids::{ClusterId, Revision, TimeMs};
use crate::limits::INDEX_GAP;
use crate::merge::{Basis, Split};
use crate::regions::{Source, StatesPage};
use crate::state::State;

/// The site that gives the base.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BaseOf {
    Home,
    /// Home was restored during the split, and the site has a copy from the lost time. The base is the restored state.
    RestoredHome,
    /// Home was restored at this entry, and has kept no base, because it knew of no other site. Its present state is the base, except
    /// for rules that have changed since.
    UnawareHome(Revision),
    ReturningSite,
    /// The site is restored to a state before home's base. Its own base counts, except for what it has replayed: that may never
    /// have reached home.
    RestoredSite,
    Nobody,
    /// The site has a copy that is older than home's state. Only its material counts.
    Outdated,
}

impl BaseOf {
    pub(super) fn for_item(self, is_replayed: bool) -> Self {
        if self == Self::RestoredSite && is_replayed {
            Self::Home
        } else {
            self
        }
    }
}

impl State {
    /// Also returns the time from which the sites may differ. Zero if it is unknown.
    pub(super) fn base_for(&self, page: &StatesPage, site: Returning) -> (BaseOf, TimeMs) {
        let is_of_pair = site == Returning::Partner;
        let split = self.shared.base.kept_for(page.keyring.as_str());
        let split = split.filter(|_| site != Returning::Again);
        let ours = split.map_or(Basis::Unknown, |split| split.basis);
        let known = split
            .and_then(|split| split.keyrings.get(&page.keyring))
            .copied();
        // The other site of a pair can only have a copy of this site's own keys.
        let from = if is_of_pair {
            self.cluster
        } else {
            page.copied_from
        };
        let base = match page.source {
            // A first copy that is not complete lacks rules that nobody has removed.
            Source::Copy(Revision(0)) => BaseOf::Outdated,
            Source::Copy(whole) if let Some(split) = split => {
                self.base_of_copy((split, known), from, whole)
            }
            Source::Copy(whole) => {
                let lost = self
                    .shared
                    .base
                    .lost()
                    .filter(|_| !is_of_pair && from == self.cluster);
                let lost = lost.filter(|lost| lost.contains(&whole));
                lost.map_or(BaseOf::Outdated, |lost| BaseOf::UnawareHome(lost.end))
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
            None => split
                .filter(|_| !has_taken_back)
                .map_or_default(|split| split.at),
        };
        (base, since)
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
        if is_outdated {
            BaseOf::Outdated
        } else {
            BaseOf::Home
        }
    }
}
