//! Chooses the base of the three-way merge for one page of a returning site (docs/adr/0095).

use super::Returning;
use crate::ids::{ClusterId, Revision, TimeMs};
use crate::limits::INDEX_GAP;
use crate::merge::{Basis, Loss, Split};
use crate::names::KeyringName;
use crate::places::{Place, PlaceKind};
use crate::regions::{CopiedFrom, Source, StatesPage};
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
    /// Like [`Self::UnawareHome`], but nothing shows that the copy's home has ever had this site's rules. So they have no base.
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
    /// The restore whose keys are the base.
    pub(super) fn restore(self) -> Option<Loss> {
        let (Self::RestoredHome(loss) | Self::UnawareHome(loss) | Self::Stranger(loss)) = self
        else {
            return None;
        };
        Some(loss)
    }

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
        // The other site of a pair can only have a copy of this site's own keys.
        let origin = if is_of_pair {
            let other = None;
            self.cluster.map(|cluster| CopiedFrom { cluster, other })
        } else {
            page.copied_from
        };
        let from = origin.map(|origin| origin.cluster);
        let base = match page.source {
            // A first copy that is not complete lacks rules that nobody has removed.
            Source::Copy(Revision(0)) => BaseOf::Outdated,
            Source::Copy(whole) => {
                let kept = split.and_then(|split| self.base_of_copy((split, known), from, whole));
                let lost = origin
                    .and_then(|from| self.base_after_losses(&page.keyring, (from, whole), site));
                // The merge of this very copy may have begun the split, and a further restore moves the base of a split.
                let is_sure = |base: &BaseOf| {
                    split.is_some_and(|split| match split.restore {
                        Some(_) if from == self.cluster => matches!(base, BaseOf::RestoredHome(_)),
                        Some(_) | None => known != Some(NO_COPY) || split.is_of_restored_site(),
                    })
                };
                (kept.filter(is_sure).or(lost).or(kept)).unwrap_or(BaseOf::Outdated)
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
        let began = split.filter(|_| !has_taken_back).map(|split| split.at);
        let since = base.restore().map(|loss| loss.time).or(began);
        (base, since.unwrap_or_default())
    }

    /// `None` unless the copy may have changes that a restore of this site has lost.
    fn base_after_losses(
        &self,
        keyring: &KeyringName,
        (from, whole): (CopiedFrom, Revision),
        site: Returning,
    ) -> Option<BaseOf> {
        let losses = self.shared.base.losses.all();
        let first = *losses.first().filter(|_| site != Returning::Again)?;
        if Some(from.cluster) != self.cluster {
            // That cluster may have taken over in any lost time. The last restored state may take away too much, but never too little.
            let resumed = losses.last()?.resumed;
            return self.base_of_heir(from, Loss { resumed, ..first });
        }
        let loss = *losses.iter().rfind(|loss| loss.after < whole)?;
        // Two restores of one backup resume with the same revision. So a later copy may be from the other one, unless this site knows
        // the share.
        let is_its_share = |place: &Place| {
            matches!(&place.kind, PlaceKind::FormerRegion(shared) if shared == keyring)
                && place.since <= whole
                && place.until > loss.time
        };
        let is_lost = whole < loss.resumed
            || (site == Returning::Region && !self.places().all().values().any(is_its_share));
        is_lost.then_some(BaseOf::UnawareHome(loss))
    }

    /// For a copy from another cluster. `None` if that has been this site's home.
    fn base_of_heir(&self, from: CopiedFrom, loss: Loss) -> Option<BaseOf> {
        let home = self.regions.home();
        let partner = home.filter(|home| home.later.shares_rules);
        let has_our_rules =
            |site| [self.cluster, partner.map(|it| it.cluster)].contains(&Some(site));
        if home.is_some_and(|home| home.cluster == from.cluster) {
            None
        } else if from.other.is_some_and(has_our_rules) {
            Some(BaseOf::UnawareHome(loss))
        } else {
            Some(BaseOf::Stranger(loss))
        }
    }

    /// `None` if the copy is surely older than the split. `whole` is a revision of the cluster `from`, and `known` that of the copy with
    /// which this site has taken over. Revisions of two clusters, or of two incarnations, say nothing about each other.
    fn base_of_copy(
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
