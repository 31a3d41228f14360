//! Copies of keys in clouds (BYOK). People set the desired state, the bridge reports the observed state, and the cluster compares
//! the two (docs/adr/0046).
//!
//! No other subject uses this one. Outside this folder, `state/` calls it, `audit/replay.rs` replays its records, and `change`, `refusal`,
//! `rules::act`, `proposal::statement`, `rows` and the limits have a variant or a number for it. Released variants must keep their place.

mod copy;
mod difference;
mod observed;
mod orders;
mod replay;
mod reports;
mod rows;
mod step;
mod target;
mod wanted;

pub use copy::{CloudCopy, OpenOrder};
pub use difference::Difference;
pub use observed::{ObservedKey, ObservedVersion, RemoteState};
pub(crate) use rows::CLOUD_ROW;
pub use rows::{TargetKeys, TargetStatus};
pub use step::{CloudStep, CopyReport, Order, Report};
pub use target::{Cloud, CloudTarget, Trust};
pub use wanted::Wanted;

use crate::access::Access;
use crate::audit::Note;
use crate::entry::Entry;
use crate::ids::VersionNumber;
use crate::keys::Keys;
use crate::limits::CLOUD_TARGETS_PER_KEYRING_MAX;
use crate::names::KeyName;
use crate::refusal::{CloudRefusal as No, LimitedThing, Refusal, SharedThing};
use crate::shared::Shared;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clouds {
    targets: BTreeMap<KeyName, TargetKeys>,
}

impl Clouds {
    pub fn targets(&self) -> &BTreeMap<KeyName, TargetKeys> {
        &self.targets
    }

    pub fn target(&self, name: &KeyName) -> Result<&TargetKeys, No> {
        self.targets
            .get(name)
            .ok_or_else(|| No::NoTarget(name.clone()))
    }

    pub fn copy(&self, target: &KeyName, key: &KeyName) -> Option<&CloudCopy> {
        let at = self.targets.get(target)?;
        at.copies
            .get(&at.target.name_of(key))
            .filter(|it| it.key == *key)
    }

    pub(crate) fn is_awaited(
        &self,
        keys: &Keys,
        name: &KeyName,
        version: VersionNumber,
        target: &KeyName,
    ) -> bool {
        let due = || {
            Some(
                self.copy(target, name)?
                    .due(&self.targets.get(target)?.target, keys.get(name)?),
            )
        };
        due().is_some_and(|it| it.contains(&version))
    }

    /// A target that has, or had, a copy of this key.
    pub(crate) fn target_of<'a>(&'a self, key: &'a KeyName) -> Option<&'a KeyName> {
        self.targets_in(key.keyring_str())
            .find(|it| self.copy(it, key).is_some())
    }

    /// The original must outlive its copies.
    pub(crate) fn check_no_copies(
        &self,
        key: &KeyName,
        version: Option<VersionNumber>,
    ) -> Result<(), No> {
        let is_left = |copy: &CloudCopy| match version {
            None => copy.is_left(),
            Some(number) => {
                (copy.first..=copy.exported).contains(&number)
                    && copy.wanted_of(number) != Wanted::Deleted
            }
        };
        let mut targets = self.targets_in(key.keyring_str());
        let left = targets.find(|it| self.copy(it, key).is_some_and(is_left));
        left.map_or(Ok(()), |it| {
            Err(No::CopyLeft {
                key: key.clone(),
                target: it.clone(),
            })
        })
    }

    /// For a keyring that this cluster erases, because another has it.
    pub(crate) fn forget_keyring(&mut self, shared: &mut Shared, keyring: &str) {
        for target in self.targets_in(keyring).cloned().collect::<Vec<_>>() {
            self.remove_target(shared, &target);
        }
    }

    /// Wakes the bridge after a change of a key that has copies.
    pub(crate) fn note_change_of(&mut self, shared: &mut Shared, entry: Entry, key: &str) {
        let Some(key) = &KeyName::new(key).ok().filter(|_| !self.targets.is_empty()) else {
            return;
        };
        let targets = self
            .targets_in(key.keyring_str())
            .filter(|it| self.copy(it, key).is_some());
        for name in targets.cloned().collect::<Vec<_>>() {
            self.change_status(shared, &name, |it| it.changed = entry.revision);
        }
    }

    /// The bridge has fetched this version.
    pub(crate) fn note_export(
        &mut self,
        shared: &mut Shared,
        target: &KeyName,
        key: &KeyName,
        version: VersionNumber,
    ) {
        let Some(mut copy) = self.copy(target, key).cloned() else {
            return;
        };
        copy.exported = copy.exported.max(version);
        copy.again
            .entry(version)
            .and_modify(|has_left| *has_left = true);
        self.put_copy(shared, target, copy);
    }

    /// Returns the audit records that come before the one of this step.
    pub(crate) fn step(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        keys: &Keys,
        entry: Entry,
        step: &CloudStep,
    ) -> Result<Vec<Note>, Refusal> {
        self.check_step(shared, access, keys, step)?;
        match step {
            CloudStep::AddTarget(name, new) => {
                let at = |revision| CloudTarget {
                    revision,
                    ..new.clone()
                };
                if self
                    .targets
                    .get(name)
                    .is_none_or(|it| it.target != at(it.target.revision))
                {
                    self.put_target(shared, name, at(entry.revision));
                    self.change_status(shared, name, |it| it.changed = entry.revision);
                }
            }
            CloudStep::RemoveTarget { target, .. } => self.remove_target(shared, target),
            CloudStep::Order(order) => self.take_order(shared, keys, entry, order)?,
            CloudStep::Report(report) => {
                return Ok(self.take_report(shared, access, keys, entry, report));
            }
        }
        Ok(Vec::new())
    }

    pub(crate) fn check_step(
        &self,
        shared: &Shared,
        access: &Access,
        keys: &Keys,
        step: &CloudStep,
    ) -> Result<(), Refusal> {
        match step {
            CloudStep::AddTarget(name, new) => match self.targets.get(name).map(|it| &it.target) {
                Some(old) if (&old.cloud, &old.prefix) != (&new.cloud, &new.prefix) => {
                    Err(No::OtherPlace(name.clone()).into())
                }
                Some(_) => Ok(()),
                None if self.targets_in(name.keyring_str()).count()
                    >= CLOUD_TARGETS_PER_KEYRING_MAX =>
                {
                    Err(Refusal::limit(
                        LimitedThing::Targets,
                        CLOUD_TARGETS_PER_KEYRING_MAX,
                    ))
                }
                None => shared
                    .capacity
                    .check_share(SharedThing::CloudTargets, &name.keyring()),
            },
            CloudStep::RemoveTarget { target, force } => {
                let mut copies = self.target(target)?.copies.values();
                let left = copies.find(|it| !force && it.is_left());
                left.map_or(Ok(()), |it| {
                    Err(No::CopyLeft {
                        key: it.key.clone(),
                        target: target.clone(),
                    }
                    .into())
                })
            }
            CloudStep::Order(order) => self.check_order(shared, access, keys, order),
            CloudStep::Report(report) => {
                let is_same = self.target(&report.target)?.target.revision == report.revision;
                if is_same {
                    Ok(())
                } else {
                    Err(No::Changed(report.target.clone()).into())
                }
            }
        }
    }
}
