//! At home: sharing a keyring exports its keys, so it obeys the rules that deny `export` (docs/adr/0068).

use super::State;
use crate::change::Change;
use crate::context::Labels;
use crate::keys::{ImportTarget, Key};
use crate::level::Feature;
use crate::lifecycle::KeyState;
use crate::names::KeyName;
use crate::refusal::RegionRefusal;
use crate::regions::Share;
use crate::rules::{Call, Condition, Effect, Permission, Rule, Target};

impl State {
    /// Refuses to share a keyring that has a key whose export a rule denies to this caller. A new lease sends no key.
    pub fn check_first_copy(&self, call: &Call<'_>, change: &Change) -> Result<(), RegionRefusal> {
        let Change::Region(step) = change else {
            return Ok(());
        };
        let Some((name, keyring)) = step.shared() else {
            return Ok(());
        };
        let share = self
            .regions
            .links()
            .get(name)
            .and_then(|it| it.shares.get(keyring));
        let is_denial =
            |it: &&Rule| it.effect == Effect::Deny && it.acts.contains(Permission::ExportKey);
        let denials: Vec<_> = self
            .access
            .about(call.principal, keyring.as_str())
            .filter(is_denial)
            .collect();
        if denials.is_empty() || share.is_some_and(Share::is_open) {
            return Ok(());
        }
        let prefix = format!("{keyring}/");
        let has_material = |key: &&Key| key.info.state != KeyState::Destroyed;
        for key in self.keys.list(&prefix, None).filter(has_material) {
            let (act, target) = (Permission::ExportKey, key.into());
            if let Some(rule) = denials
                .iter()
                .find(|it| it.covers(act, target) && it.holds(call, act, target))
            {
                return Err(RegionRefusal::ExportDenied(
                    key.info.name.clone(),
                    (*rule).clone().into(),
                ));
            }
        }
        Ok(())
    }

    /// Refuses new material that would go to a region against a rule, and labels that would put a shared key under such a rule.
    pub(super) fn check_later_copy(&self, change: &Change) -> Result<(), RegionRefusal> {
        if let Change::CreateKey { spec, .. }
        | Change::Import {
            target: ImportTarget::Key { spec, .. },
            ..
        } = change
        {
            self.check_stays_home(&spec.name, &spec.labels)
        } else if let Change::RotateKey { name, .. }
        | Change::PrepareRotation { name, .. }
        | Change::RotateOffSchedule { name, .. }
        | Change::Import {
            target: ImportTarget::Version { name, .. },
            ..
        } = change
        {
            let key = self.keys.get(name);
            key.map_or(Ok(()), |it| self.check_stays_home(name, &it.info.labels))
        } else if let Change::UpdateKey(update) = change {
            update
                .settings()
                .try_for_each(|it| self.check_later_copy(&it))
        } else if let Change::SetLabels { name, set, remove } = change
            && let Some(key) = self
                .keys
                .get(name)
                .filter(|it| it.info.state != KeyState::Destroyed)
            && self.check_stays_home(name, &key.info.labels).is_ok()
            && let Ok(labels) = key.info.labels.changed(set, remove, self.level())
        {
            self.check_stays_home(name, &labels)
        } else {
            Ok(())
        }
    }

    /// Nobody calls when a later key goes to a region. So only the rules count that deny its export to everybody, at all times.
    pub(super) fn check_stays_home(
        &self,
        name: &KeyName,
        labels: &Labels,
    ) -> Result<(), RegionRefusal> {
        if !self.has(Feature::ExportGuards)
            || self.shared.in_regions.is_empty()
            || !self.is_shared(name)
        {
            return Ok(());
        }
        let denial = self.export_denial(name, labels);
        denial.map_or(Ok(()), |it| {
            Err(RegionRefusal::ExportDenied(name.clone(), it.clone().into()))
        })
    }

    pub(super) fn export_denial(&self, name: &KeyName, labels: &Labels) -> Option<&Rule> {
        let target = Target::key(name, Some(labels));
        let holds = |it: &Condition| matches!(it, Condition::Label { name, value } if target.has_label(name, value));
        let mut rules = self.access.about_everybody(name.keyring_str());
        rules.find(|it| {
            it.effect == Effect::Deny
                && it.covers(Permission::ExportKey, target)
                && it.when.iter().all(holds)
        })
    }
}
