//! Chooses the base of the three-way merge for one page of a returning site (docs/adr/0095).

use super::Returning;
use crate::ids::{ClusterId, Revision, TimeMs};
use crate::limits::INDEX_GAP;
use crate::merge::{Basis, Loss, Split};
use crate::places::{Place, PlaceKind};
use crate::regions::{Source, StatesPage};
use crate::state::State;
use crate::state::splits::NO_COPY;

/// The site that gives the base.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BaseOf {
    Home,
    /// Home was restored during the split, and the site has a copy from the lost time. The base is the restored state.
    RestoredHome(Loss),
    /// The copy has what this restore of home has lost, and no split has the base of that time. It is the restored state.
    UnawareHome(Loss),
    /// Like [`Self::UnawareHome`], but nothing shows that the keyring has ever been this site's. So its rules have no base.
    Stranger(Loss),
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
    /// The restore that has lost changes in this page, if no split has the base of that time.
    pub(in crate::state) fn loss_in(&self, page: &StatesPage, site: Returning) -> Option<Loss> {
        let (BaseOf::UnawareHome(loss) | BaseOf::Stranger(loss), _) = self.base_for(page, site)
        else {
            return None;
        };
        Some(loss)
    }

    /// Also returns the time from which the sites may differ. Zero if it is unknown.
    pub(super) fn base_for(&self, page: &StatesPage, site: Returning) -> (BaseOf, TimeMs) {
        let is_of_pair = site == Returning::Partner;
        let split = self.shared.base.kept_for(page.keyring.as_str());
        let split = split.filter(|_| site != Returning::Again);
        let ours = split.map_or(Basis::Unknown, |split| split.basis);
        let known = split
            .and_then(|split| split.keyrings.get(&page.keyring))
            .copied();
        let base = match page.source {
            // A first copy that is not complete lacks rules that nobody has removed.
            Source::Copy(Revision(0)) => BaseOf::Outdated,
            Source::Copy(whole) => {
                let of = |from, whole| self.base_of_copy(page, (split, known), (from, whole), site);
                let base = if is_of_pair {
                    // It can only have a copy of this site's own keys.
                    of(self.cluster, whole)
                } else {
                    // A later home has what this site has changed since its takeover.
                    let restore = split
                        .and_then(|it| it.restore)
                        .filter(|_| ours == Basis::Copy);
                    let at_fork = (self.fork(page)).and_then(|fork| {
                        of(self.cluster, fork).or(restore.map(BaseOf::RestoredHome))
                    });
                    at_fork.or_else(|| of(page.copied_from, whole))
                };
                base.unwrap_or(BaseOf::Outdated)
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
        let since = match base {
            BaseOf::RestoredHome(loss) | BaseOf::UnawareHome(loss) | BaseOf::Stranger(loss) => {
                loss.time
            }
            BaseOf::Home
            | BaseOf::ReturningSite
            | BaseOf::RestoredSite
            | BaseOf::Nobody
            | BaseOf::Outdated => split
                .filter(|_| !has_taken_back)
                .map_or_default(|split| split.at),
        };
        (base, since)
    }

    /// The revision of this site from which another home has gone on. `None` also if this site has copied that home's state since.
    fn fork(&self, page: &StatesPage) -> Option<Revision> {
        let cluster = self.cluster.filter(|it| Some(*it) != page.copied_from)?;
        let theirs = page.earlier_homes.get(&cluster)?;
        (Some(theirs) > self.earlier_homes(None).get(&cluster)).then_some(*theirs)
    }

    /// For a copy with the changes of the cluster `from`, up to its revision `whole`. `None` if this site has all of these.
    fn base_of_copy(
        &self,
        page: &StatesPage,
        (split, known): (Option<&Split>, Option<Revision>),
        (from, whole): (Option<ClusterId>, Revision),
        site: Returning,
    ) -> Option<BaseOf> {
        let kept = split.and_then(|split| self.base_in_split((split, known), from, whole));
        let lost = from.and_then(|from| self.base_after_losses(page, (from, whole), site));
        // The merge of this very copy may have begun the split, and a further restore moves the base of a split.
        let is_sure = |base: &BaseOf| {
            split.is_some_and(|split| match split.restore {
                Some(_) if from == self.cluster => matches!(base, BaseOf::RestoredHome(_)),
                Some(_) | None => known != Some(NO_COPY) || split.is_of_restored_site(),
            })
        };
        kept.filter(is_sure).or(lost).or(kept)
    }

    /// `None` unless the copy may have changes that a restore of this site has lost.
    fn base_after_losses(
        &self,
        page: &StatesPage,
        (from, whole): (ClusterId, Revision),
        site: Returning,
    ) -> Option<BaseOf> {
        let losses = self.shared.base.losses.all();
        let first = *losses.first().filter(|_| site != Returning::Again)?;
        if Some(from) != self.cluster {
            let is_known = self.regions.home().is_some_and(|home| home.cluster == from);
            // No lost range has the fork, or nobody knows the fork. Then the latest base misses the fewest revocations.
            let resumed = losses.last().filter(|_| !is_known)?.resumed;
            let loss = Loss { resumed, ..first };
            return Some(match self.fork(page) {
                Some(_) => BaseOf::UnawareHome(loss),
                None => BaseOf::Stranger(loss),
            });
        }
        let loss = *losses.iter().rfind(|loss| loss.after < whole)?;
        // Two restores of one backup resume with the same revision. So a later copy may be from the other one, unless this site knows
        // the share.
        let is_its_share = |place: &Place| {
            matches!(&place.kind, PlaceKind::FormerRegion(shared) if *shared == page.keyring)
                && place.since <= whole
                && place.until > loss.time
        };
        let is_lost = whole < loss.resumed
            || (site == Returning::Region && !self.places().all().values().any(is_its_share));
        is_lost.then_some(BaseOf::UnawareHome(loss))
    }

    /// `None` if the copy is surely older than the split. `whole` is a revision of the cluster `from`, and `known` that of the copy with
    /// which this site has taken over. Revisions of two clusters, or of two incarnations, say nothing about each other.
    fn base_in_split(
        &self,
        (split, known): (&Split, Option<Revision>),
        from: Option<ClusterId>,
        whole: Revision,
    ) -> Option<BaseOf> {
        let old_home = self.regions.home().map(|home| home.cluster);
        let old_home = old_home.filter(|_| split.basis == Basis::Copy);
        let from = from.or(old_home).or(self.cluster);
        let is_outdated = if from == self.cluster {
            if let Some(loss) = split.restore.filter(|loss| loss.after < whole) {
                return Some(BaseOf::RestoredHome(loss));
            }
            split.restored_after.is_none_or(|after| whole <= after)
        } else {
            let lag = known.and_then(|known| known.0.checked_sub(whole.0));
            from == old_home && lag.is_some_and(|lag| lag < INDEX_GAP / 2)
        };
        (!is_outdated).then_some(BaseOf::Home)
    }
}
