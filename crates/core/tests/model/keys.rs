//! The reference model's rules for keys and their versions.

use crate::model::reference::{Model, ModelKey, ModelVersion};
use conclave_core::limits::WRAPPED_BYTES_MAX;
use conclave_core::{
    Algorithm, KeyId, KeyName, KeySpec, KeyState, Material, Protection, RotationPeriod, SetId,
    Transition, VersionNumber, Wrapped,
};

fn bounded(wrapped: &Wrapped) -> bool {
    !wrapped.blob.is_empty()
        && wrapped.blob.len() <= WRAPPED_BYTES_MAX
        && wrapped.tag.len() <= WRAPPED_BYTES_MAX
}

/// None of the algorithms here has a public key.
fn fits(material: &Material) -> bool {
    bounded(&material.wrapped) && material.public.is_none()
}

/// The lifecycle of keys and versions, as a table.
fn step(from: KeyState, past: &[KeyState], transition: Transition) -> Option<KeyState> {
    use KeyState::{
        Active, Compromised, Deactivated, DestroyScheduled, Destroyed, Disabled, PreActive,
        Suspended,
    };
    let mut past = past.iter().rev().copied();
    match (from, transition) {
        (PreActive, Transition::Activate) | (Suspended, Transition::Resume) => Some(Active),
        (Active, Transition::Suspend) => Some(Suspended),
        (Active | Suspended, Transition::Disable) => Some(Disabled),
        (Disabled, Transition::Enable) => past.find(|it| matches!(it, Active | Suspended)),
        (Active | Suspended | Disabled, Transition::Deactivate) => Some(Deactivated),
        (Active | Suspended | Disabled, Transition::MarkCompromised) => Some(Compromised),
        (
            PreActive | Active | Suspended | Disabled | Deactivated | Compromised,
            Transition::ScheduleDestruction,
        ) => Some(DestroyScheduled),
        (DestroyScheduled, Transition::CancelDestruction) => match past.next()? {
            Active | Suspended | Disabled => Some(Disabled),
            before @ (PreActive | Deactivated | Compromised) => Some(before),
            DestroyScheduled | Destroyed => None,
        },
        (DestroyScheduled, Transition::Destroy) => Some(Destroyed),
        _ => None,
    }
}

impl Model {
    pub(crate) fn live_key(
        &mut self,
        index: u64,
        name: &KeyName,
    ) -> Result<&mut ModelKey, &'static str> {
        let key = self.keys.get_mut(name.as_str()).ok_or("KEY_NOT_FOUND")?;
        if key.state == KeyState::Destroyed {
            return Err("KEY_STATE");
        }
        key.revision = index;
        Ok(key)
    }

    pub(crate) fn check_case(&self, name: &str) -> Result<(), &'static str> {
        let mut names = self.keys.keys().chain(self.aliases.keys());
        if names.any(|it| it != name && it.to_lowercase() == name.to_lowercase()) {
            return Err("NAME_CASE");
        }
        Ok(())
    }

    pub(crate) fn create(
        &mut self,
        index: u64,
        spec: &KeySpec,
        (id, set): (KeyId, SetId),
        material: &Material,
    ) -> Result<(), &'static str> {
        if !fits(material) || (spec.activate_at.is_some() && !spec.pre_active) {
            return Err("MALFORMED");
        }
        if spec.algorithm == Algorithm::ChaCha20Poly1305 && spec.protection == Protection::Hsm {
            return Err("MALFORMED");
        }
        if self.keys.contains_key(spec.name.as_str()) {
            return Err("KEY_EXISTS");
        }
        if self.aliases.contains_key(spec.name.as_str()) {
            return Err("ALIAS_EXISTS");
        }
        self.check_case(spec.name.as_str())?;
        let custody = self.custody.as_ref().ok_or("CUSTODY_NOT_INITIALIZED")?;
        if !self.is_settled() {
            return Err("CUSTODY_NOT_CONFIRMED");
        }
        if set != custody.set {
            return Err("CONFLICT");
        }
        if self.keys.values().any(|key| key.id == id.0) {
            return Err("CONFLICT");
        }
        let state = if spec.pre_active {
            KeyState::PreActive
        } else {
            KeyState::Active
        };
        let key = ModelKey {
            id: id.0,
            of_macs: spec.algorithm == Algorithm::HmacSha384,
            state,
            past: Vec::new(),
            destroy_at: None,
            versions: vec![ModelVersion::new()],
            primary_since: self.time,
            activate_at: spec.activate_at.map(|at| at.0),
            rotate_every: spec.rotate_every.map(RotationPeriod::as_ms),
            by_hand: spec.rewrap.by_hand,
            deactivate_old: spec.rewrap.deactivate_old,
            rewrap_below: 0,
            labels: spec.labels.clone().into(),
            revision: index,
        };
        self.keys.insert(spec.name.to_string(), key);
        Ok(())
    }

    pub(crate) fn rotate(
        &mut self,
        index: u64,
        name: &KeyName,
        id: KeyId,
        version: VersionNumber,
        material: &Material,
    ) -> Result<(), &'static str> {
        let key = self.keys.get_mut(name.as_str()).ok_or("KEY_NOT_FOUND")?;
        if key.state != KeyState::Active {
            return Err("KEY_STATE");
        }
        if key.id != id.0 || key.versions.len() + 1 != version.0 as usize {
            return Err("CONFLICT");
        }
        if !fits(material) {
            return Err("MALFORMED");
        }
        key.versions.push(ModelVersion::new());
        key.primary_since = self.time;
        key.revision = index;
        Ok(())
    }

    pub(crate) fn transition(
        &mut self,
        index: u64,
        name: &KeyName,
        version: Option<VersionNumber>,
        transition: Transition,
    ) -> Result<(), &'static str> {
        if !transition.is_by_hand() {
            return Err("MALFORMED");
        }
        self.step(index, name, version, transition, None)
    }

    fn step(
        &mut self,
        index: u64,
        name: &KeyName,
        version: Option<VersionNumber>,
        transition: Transition,
        date: Option<u64>,
    ) -> Result<(), &'static str> {
        let key = self.keys.get_mut(name.as_str()).ok_or("KEY_NOT_FOUND")?;
        let (state, past, destroy_at) = match version {
            None => (&mut key.state, &mut key.past, &mut key.destroy_at),
            Some(number) => {
                let place = (number.0 as usize).checked_sub(1);
                let version = place.and_then(|n| key.versions.get_mut(n));
                let version = version.ok_or("VERSION_NOT_FOUND")?;
                (
                    &mut version.state,
                    &mut version.past,
                    &mut version.destroy_at,
                )
            }
        };
        let to = step(*state, past, transition).ok_or("KEY_STATE")?;
        past.push(std::mem::replace(state, to));
        *destroy_at = date;
        if version.is_none() {
            key.activate_at = None;
        }
        key.revision = index;
        Ok(())
    }

    pub(crate) fn schedule_destruction(
        &mut self,
        index: u64,
        name: &KeyName,
        version: Option<VersionNumber>,
        after_ms: u64,
        unused_for_ms: Option<u64>,
    ) -> Result<(), &'static str> {
        let key = self.keys.get(name.as_str()).ok_or("KEY_NOT_FOUND")?;
        let all = (1..).zip(&key.versions);
        let concerned = all.filter(|(n, _)| version.is_none_or(|number| number.0 == *n));
        let recent = |version: &ModelVersion| {
            let rule = unused_for_ms.unwrap_or(0);
            version.uses > 0 && self.time < version.last_use + rule
        };
        let state = match version {
            None => Some(key.state),
            Some(number) => {
                let version = key.versions.get(number.0.wrapping_sub(1) as usize);
                version.map(|it| it.state)
            }
        };
        let may = state.and_then(|state| step(state, &[], Transition::ScheduleDestruction));
        if may.is_some() && concerned.into_iter().any(|(_, it)| recent(it)) {
            return Err("KEY_IN_USE");
        }
        let wraps = self.data_keys_under(name.as_str(), version.map(|it| it.0)) > 0;
        if may.is_some() && unused_for_ms.is_some() && wraps {
            return Err("DATA_KEYS_LEFT");
        }
        let at = self.time + after_ms;
        self.step(
            index,
            name,
            version,
            Transition::ScheduleDestruction,
            Some(at),
        )
    }
}
