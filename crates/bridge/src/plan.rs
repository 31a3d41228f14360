//! Chooses the next step for one copy, from what people want and what the cloud has. The bridge remembers nothing else, so it can
//! stop after any call.

use conclave_client::v1::{CloudCopy, RemoteState, Sighting, VersionSighting, WantedState};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Create,
    Name,
    Import {
        version: u32,
        /// The cloud's version that has lost this material.
        into: Option<String>,
    },
    /// With the cloud's id of the version.
    Change(String, Change),
    /// The cloud is still busy with an import.
    Wait,
    Refuse(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Enable,
    Disable,
    Delete,
    /// Cancels a deletion.
    Recover,
    MakeCurrent,
}

pub(crate) fn has_work(copy: &CloudCopy) -> bool {
    copy.order != 0 || !copy.due.is_empty()
}

/// No version has arrived since the push that began the copy.
pub(crate) fn is_new(copy: &CloudCopy) -> bool {
    copy.delivered < copy.first
}

/// Without an order, the bridge makes no second key for a copy, and takes no other key for it. Only an order makes a version due
/// that has arrived before.
pub(crate) fn may_begin(copy: &CloudCopy) -> bool {
    is_new(copy) || copy.due.first().is_some_and(|it| *it <= copy.delivered)
}

pub(crate) struct Plan<'a> {
    pub(crate) copy: &'a CloudCopy,
    pub(crate) key: &'a Sighting,
    pub(crate) can_make_current: &'a dyn Fn(&VersionSighting) -> bool,
}

/// For a copy that does not exist.
pub(crate) fn first_step(copy: &CloudCopy) -> Option<Step> {
    match (copy.due.is_empty(), may_begin(copy)) {
        (true, _) => None,
        (false, true) => Some(Step::Create),
        (false, false) => Some(Step::Refuse("the copy is gone, so it gets no new version")),
    }
}

impl Plan<'_> {
    /// An order ends with these steps. If it stayed open while a later step fails, the bridge would undo drift at each try.
    pub(crate) fn for_order(&self) -> Option<Step> {
        let (copy, key) = (self.copy, self.key);
        if copy.order_version != 0 && key.state() != RemoteState::Enabled {
            return Some(Step::Refuse(
                "the copy is not enabled, so the bridge changes no single version",
            ));
        }
        self.change_of_state()
    }

    /// A push also mends the name and the current version, but only once. If that fails, the difference stays for people to see.
    pub(crate) fn after_order(&self) -> Option<Step> {
        let (copy, key) = (self.copy, self.key);
        if copy.order_version != 0 || copy.wanted() != WantedState::Enabled || is_new(copy) {
            return None;
        }
        if key.name != copy.name {
            return Some(Step::Name);
        }
        let newest = self.version(copy.delivered);
        self.choice(newest.filter(|it| it.state() == RemoteState::Enabled)?)
    }

    pub(crate) fn for_versions(&self) -> Option<Step> {
        let (copy, key) = (self.copy, self.key);
        let (number, step) = copy
            .due
            .iter()
            .find_map(|it| Some((*it, self.delivery(*it)?)))?;
        Some(if key.name != copy.name && key.versions.is_empty() {
            Step::Name
        } else if !is_new(copy)
            && !copy.retired.contains_key(&copy.delivered)
            && number > copy.delivered
            && key.state() != RemoteState::Enabled
        {
            // An import would undo what somebody did on purpose. If the newest version is retired, that was our own order.
            Step::Refuse("the copy is not enabled, so it gets no new version")
        } else {
            step
        })
    }

    /// The versions that need no more steps. A retirement can come between an import and its report.
    pub(crate) fn arrived(&self) -> Vec<u32> {
        if self.copy.wanted() == WantedState::Enabled {
            return self
                .copy
                .due
                .iter()
                .copied()
                .take_while(|it| self.delivery(*it).is_none())
                .collect();
        }
        self.key
            .versions
            .iter()
            .map(|it| it.version)
            .filter(|it| *it > self.copy.delivered)
            .collect()
    }

    fn version(&self, number: u32) -> Option<&VersionSighting> {
        self.key
            .versions
            .iter()
            .rfind(|it| number > 0 && it.version == number)
    }

    fn delivery(&self, number: u32) -> Option<Step> {
        let Some(it) = self.version(number) else {
            return Some(Step::Import {
                version: number,
                into: None,
            });
        };
        match it.state() {
            RemoteState::Empty | RemoteState::Gone => Some(Step::Import {
                version: number,
                into: Some(it.id.clone()),
            }),
            RemoteState::Unspecified => Some(Step::Wait),
            RemoteState::Enabled => self.choice(it),
            RemoteState::Disabled | RemoteState::Deleting => None,
        }
    }

    fn choice(&self, wanted: &VersionSighting) -> Option<Step> {
        let current = self
            .key
            .versions
            .iter()
            .find(|it| it.id == self.key.current)
            .map_or(0, |it| it.version);
        (current < wanted.version && (self.can_make_current)(wanted))
            .then(|| Step::Change(wanted.id.clone(), Change::MakeCurrent))
    }

    fn change_of_state(&self) -> Option<Step> {
        let (copy, key) = (self.copy, self.key);
        if key.state() == RemoteState::Empty && copy.wanted() != WantedState::Deleted {
            return None;
        }
        if key.versions.is_empty() {
            // Azure shows no versions of a deleted key, and a new key at AWS has none.
            return change(key.state(), copy.wanted()).map(|it| Step::Change(String::new(), it));
        }
        // To retire a copy stops the versions of others, too. To enable a copy leaves them as they are.
        let is_meant = |it: &&VersionSighting| match copy.order_version {
            0 => it.version > 0 || copy.wanted() != WantedState::Enabled,
            only => it.version == only,
        };
        key.versions.iter().filter(is_meant).find_map(|it| {
            let own = copy
                .retired
                .get(&it.version)
                .and_then(|it| WantedState::try_from(*it).ok());
            let wanted = own.map_or(copy.wanted(), |it| it.max(copy.wanted()));
            // If somebody else deletes their own version, that is no business of ours.
            let step = change(it.state(), wanted)
                .filter(|step| it.version > 0 || *step != Change::Recover);
            Some(Step::Change(it.id.clone(), step?))
        })
    }
}

fn change(state: RemoteState, wanted: WantedState) -> Option<Change> {
    use {RemoteState as Is, WantedState as Wanted};
    match (state, wanted) {
        (Is::Enabled | Is::Disabled | Is::Empty | Is::Unspecified, Wanted::Deleted) => {
            Some(Change::Delete)
        }
        (Is::Deleting, Wanted::Enabled | Wanted::Disabled) => Some(Change::Recover),
        (Is::Disabled, Wanted::Enabled) => Some(Change::Enable),
        (Is::Enabled | Is::Unspecified, Wanted::Disabled) => Some(Change::Disable),
        _ => None,
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create => f.write_str("creates the copy"),
            Self::Name => f.write_str("sets the alias"),
            Self::Import { version, .. } => write!(f, "imports version {version}"),
            Self::Change(id, Change::Enable) => write!(f, "enables {id}"),
            Self::Change(id, Change::Disable) => write!(f, "disables {id}"),
            Self::Change(id, Change::Delete) => write!(f, "deletes {id}"),
            Self::Change(id, Change::Recover) => write!(f, "cancels the deletion of {id}"),
            Self::Change(id, Change::MakeCurrent) => write!(f, "makes {id} the current version"),
            Self::Wait => f.write_str("waits"),
            Self::Refuse(_) => f.write_str("stops"),
        }
    }
}
