//! Which site of a pair is home, and which keys each site must have. Workloads note the keys, and an invariant checks them.

use conclave_core::{KeyId, KeyName, State};

/// What the sites have committed, as far as any node has applied it.
#[derive(Default)]
pub(crate) struct Roles {
    /// The site that is home, or that was home last.
    pub(crate) home: usize,
    /// From a takeover until the old home has heard of it.
    pub(crate) may_have_two_homes: bool,
    /// A site has stepped down or up in this step.
    pub(crate) have_changed: bool,
    pub(crate) is_home: [bool; 2],
    /// The longest audit log that each site has had. A node with a shorter one lags.
    pub(crate) records: [u64; 3],
    acknowledged: Vec<KeyName>,
    /// The keys that each site must have now, and why.
    pub(crate) owed: [Vec<(KeyName, Debt)>; 2],
    /// The keys with material that each site has brought to its return, until it has a new copy.
    pub(crate) brought: [Vec<(KeyId, KeyName)>; 2],
}

/// Why a site must have a key.
#[derive(Clone, Copy)]
pub(crate) enum Debt {
    IsHome,
    SteppedUp,
    HasAnswered,
    IsSecondSite,
}

impl Debt {
    /// The invariant, and its reason.
    pub(crate) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::IsHome => ("pairs_have_one_home", "is home"),
            Self::SteppedUp => ("switchovers_lose_nothing", "has become home"),
            Self::HasAnswered => ("standbys_have_what_they_answer", "has answered the call"),
            Self::IsSecondSite => ("new_keys_are_in_two_sites", "is the second site"),
        }
    }
}

impl Roles {
    pub(crate) fn acknowledge(&mut self, key: &KeyName) {
        self.acknowledged.push(key.clone());
        self.demand(self.home, key, Debt::IsHome);
    }

    pub(crate) fn demand(&mut self, site: usize, key: &KeyName, why: Debt) {
        self.owed[site].push((key.clone(), why));
    }

    pub(crate) fn has_no_home(&self) -> bool {
        self.is_home == [false; 2]
    }

    /// Returns whether the site has become home after the other one.
    pub(crate) fn note_role(&mut self, site: usize, state: &State) -> bool {
        let regions = state.regions();
        let is_home =
            regions.home().is_none_or(|it| it.has_taken_over) && regions.fence().is_none();
        let was_home = std::mem::replace(&mut self.is_home[site], is_home);
        self.have_changed |= is_home != was_home;
        let is_new = is_home && !was_home && self.home != site;
        if is_new {
            self.home = site;
            let all = self.acknowledged.iter();
            self.owed[site].extend(all.map(|it| (it.clone(), Debt::SteppedUp)));
        }
        is_new
    }
}
