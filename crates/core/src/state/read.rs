//! What nodes read of the state: its subjects, and answers that need several of them.

use super::State;
use crate::access::{Access, Logins};
use crate::audit::{Archived, AuditTree};
use crate::clouds::Clouds;
use crate::custody::{Custodians, Custody, OldSet};
use crate::erasure::Erasures;
use crate::ids::{ClusterId, NodeId, Revision, TimeMs};
use crate::keys::{Key, Keys};
use crate::level::{Feature, Level};
use crate::members::Members;
use crate::names::{KeyName, PrincipalName};
use crate::observations::Observations;
use crate::places::Places;
use crate::refusal::{Refusal, SharedThing};
use crate::regions::Regions;
use crate::rules::{Authentication, Permission, Rule, Standing};
use std::collections::BTreeSet;

impl State {
    pub fn level(&self) -> Level {
        self.shared.level
    }

    /// Whether the level of the cluster has the feature.
    pub fn has(&self, feature: Feature) -> bool {
        self.shared.has(feature)
    }

    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    pub fn access(&self) -> &Access {
        &self.access
    }

    pub fn logins(&self) -> &Logins {
        &self.logins
    }

    pub fn custodians(&self) -> &Custodians {
        &self.custodians
    }

    /// `None` until the first ceremony.
    pub fn custody(&self) -> Option<&Custody> {
        self.custodians.custody()
    }

    /// Empty until the first entry of the log is applied.
    pub fn members(&self) -> &Members {
        &self.members
    }

    pub fn observations(&self) -> &Observations {
        &self.observations
    }

    pub fn places(&self) -> &Places {
        &self.shared.places
    }

    pub fn clouds(&self) -> &Clouds {
        &self.clouds
    }

    pub fn regions(&self) -> &Regions {
        &self.regions
    }

    pub fn audit(&self) -> &AuditTree {
        &self.shared.audit.tree
    }

    pub fn archived(&self) -> &Archived {
        &self.shared.audit.archived
    }

    pub fn erasures(&self) -> &Erasures {
        &self.shared.erasures
    }

    /// What a caller's proof is worth at this time.
    pub fn standing(
        &self,
        principal: &PrincipalName,
        authentication: &Authentication,
        time: TimeMs,
    ) -> Standing<'_> {
        let standing = self
            .logins
            .standing(&self.access, principal, authentication, time);
        // A token from a certificate is a bearer's secret all the same. At level 3, it counts as the certificate.
        let is_token = matches!(authentication, Authentication::Login(_))
            && self.has(Feature::TokensAreBearers);
        if is_token && standing == Standing::Certified {
            Standing::LoggedIn
        } else {
            standing
        }
    }

    /// The items that a limit has counted for a principal on the day of `now`.
    pub fn used_today(&self, rule: &Rule, principal: &PrincipalName, now: TimeMs) -> u64 {
        self.meters.get(rule, principal).at(now).day
    }

    /// The members for which a renewal waits.
    pub fn unrenewed(&self) -> BTreeSet<NodeId> {
        self.custodians.unrenewed(&self.members)
    }

    /// The only sets of shares that open a copy of a disk with material that was destroyed at this revision.
    pub fn sets_that_open(&self, destroyed: Revision) -> &[OldSet] {
        self.custodians
            .sets_that_open(&self.shared, &self.members, destroyed)
    }

    /// Keys for which a node must make the next version, the longest overdue first.
    pub fn due_rotations(&self, now: TimeMs) -> impl Iterator<Item = &Key> {
        let due = self.keys.due_rotations(&self.shared, now);
        due.filter(|key| {
            self.check_stays_home(&key.info.name, &key.info.labels)
                .is_ok()
        })
    }

    /// At home: whether the key's keyring is shared with a region.
    pub fn is_shared(&self, key: &KeyName) -> bool {
        self.shared.in_regions.contains(&key.keyring())
    }

    /// The versions that an ACTIVE key can still get, if less than a fifth of its room is left.
    pub fn last_versions(&self, key: &Key) -> Option<usize> {
        Keys::last_versions(&self.shared, key)
    }

    /// The keys for which [`Self::last_versions`] has a number, by name.
    pub fn nearly_full_keys(&self) -> impl Iterator<Item = (&Key, usize)> {
        self.keys.nearly_full(&self.shared)
    }

    /// How many of these things all keyrings have together, and the limit.
    pub fn usage_of(&self, what: SharedThing) -> (usize, usize) {
        self.shared.capacity.usage_of(what)
    }

    pub fn check_room_for_data_key(&self, key: &KeyName) -> Result<(), Refusal> {
        let is_of_home = self.access.is_of_home(key.keyring_str());
        if let Some(refusal) = self
            .access
            .ask_home(Permission::ChangeDataKey)
            .filter(|_| is_of_home)
        {
            return Err(refusal.into());
        }
        self.regions.check_backlog(&key.keyring())?;
        self.shared
            .capacity
            .check_share(SharedThing::DataKeys, &key.keyring())
    }

    /// `None` until the cluster is formed.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Recorded time: the latest time of all commands, unless an administrator has corrected it.
    pub fn time(&self) -> TimeMs {
        self.time
    }

    /// Refuses a request for a feature that the level of the cluster lacks.
    pub fn require(&self, feature: Feature) -> Result<(), Refusal> {
        self.check_level(feature.level())
    }

    /// Refuses a change or a use that needs a higher level. It must not get into the log, not even as the record of a refusal,
    /// because some nodes may not be able to read it.
    pub fn check_level(&self, needs: Level) -> Result<(), Refusal> {
        let level = self.shared.level;
        if needs > level {
            return Err(Refusal::AboveLevel { needs, level });
        }
        Ok(())
    }
}
