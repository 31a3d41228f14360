//! Changes of keys that have a precondition (docs/adr/0064).

use super::KeyApi;
use super::finding::label_change;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::services::convert;
use conclave_core::limits::{VERSION_NUMBER_MAX, VERSIONS_PER_KEY_MAX};
use conclave_core::refusal::{ChangedRefusal, NameRefusal, ProtectionRefusal};
use conclave_core::regions::Extent;
use conclave_core::{
    Change, ExpectedKey, Feature, Goal, Impact, KeyId, KeyName, KeyState, KeyUpdate, NewRotation,
    Permission, Refusal, Revision, State, VersionNumber,
};
use conclave_keystore::VersionPlace;
use conclave_proto::v1::ReadConsistency::Linearizable;
use conclave_proto::{KMIP_KEY, v1 as wire};
use std::collections::BTreeMap;

/// The version that a rotation or an import must make.
#[derive(Clone, Copy)]
pub(super) struct ExpectedVersion {
    key: Option<KeyId>,
    number: VersionNumber,
}

impl ExpectedVersion {
    pub(super) fn of(
        wire::NextVersion { key_id, number }: wire::NextVersion,
    ) -> Result<Self, ServiceError> {
        let number = convert::version(number)
            .ok_or_else(|| ServiceError::invalid("expected", "give the number of the version"))?;
        let key = key_id_of("expected", &key_id)?;
        Ok(Self { key, number })
    }

    /// The material is bound to its place, and `apply` refuses it if the key has changed since. So a check on the node is enough.
    pub(super) fn check(self, name: &KeyName, place: VersionPlace) -> Result<(), Refusal> {
        let (name, expected, next) = (name.clone(), self.number, place.version);
        if self.key.is_some_and(|it| it != place.id) {
            return Err(ChangedRefusal::Replaced(name).into());
        }
        if expected != next {
            return Err(ChangedRefusal::NextVersion {
                name,
                expected,
                next,
            }
            .into());
        }
        Ok(())
    }
}

impl KeyApi {
    pub(super) async fn update_key(
        &self,
        caller: &Caller,
        asked: wire::UpdateKeyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let (context, name) = (&self.0, self.0.key_name(caller, &asked.name).await?);
        let update = self.update_of(name, asked)?;
        if update.releases_name {
            let name = update.name.clone();
            context
                .authorise(caller, &Change::ReleaseName { name })
                .await?;
            self.check_keeps_objects(caller, &update.name).await?;
        }
        let written = if update.parts().next().is_none() {
            None
        } else if context.level()?.has(Feature::AtomicKeyUpdates) {
            let pieces = update.clone().pieces().into_iter();
            let pieces = pieces.map(|it| Change::UpdateKey(it.into())).collect();
            context.write_all(caller, pieces, true).await?
        } else {
            let changes = self.single_changes(caller, &update).await?;
            context.write_all(caller, changes, false).await?
        };
        match written {
            Some(written) => self.key_of(written),
            None => self.settled_key(caller, &update).await,
        }
    }

    /// KMIP finds its objects only under the name of their key, and nothing gives a key its name back after a cancelled destruction.
    pub(super) async fn check_keeps_objects(
        &self,
        caller: &Caller,
        name: &KeyName,
    ) -> Result<(), ServiceError> {
        let mut parts = name.as_str().split('/').skip(1);
        if parts.next() != Some(KMIP_KEY) {
            return Ok(());
        }
        let wraps_objects = parts.next().is_none();
        let refusal = |state: &State| -> Option<Refusal> {
            let key = state.keys().get(name);
            let key = key.filter(|key| key.info.state != KeyState::Destroyed)?;
            if state.periods().of(&name.keyring()) > 0 {
                return Some(ProtectionRefusal::KmipName(name.clone()).into());
            }
            let count_of = |(number, _)| state.keys().data_key_count(key.info.id, number);
            let count = key.versions.iter().map(count_of).sum();
            (wraps_objects && count > 0)
                .then(|| NameRefusal::WrapsObjects(name.clone(), count).into())
        };
        let replica = self.0.read(caller, Linearizable).await?;
        replica
            .with_state(refusal)
            .map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// For a cluster below level 4.
    async fn single_changes(
        &self,
        caller: &Caller,
        update: &KeyUpdate,
    ) -> Result<Vec<Change>, ServiceError> {
        for part in update.parts() {
            self.0.authorise(caller, &part).await?;
        }
        self.0
            .read(caller, Linearizable)
            .await?
            .with_state(|state| {
                caller.may(
                    state,
                    Permission::ReadKey,
                    state.keys().target(&update.name),
                )?;
                Ok(state.changes_left(update, self.0.env.clock.now())?)
            })
    }

    /// Nothing is left to change. But an earlier attempt may have made a change that a region still lacks.
    async fn settled_key(
        &self,
        caller: &Caller,
        KeyUpdate { name, expected, .. }: &KeyUpdate,
    ) -> Result<wire::Key, ServiceError> {
        let view = self
            .0
            .read(caller, Linearizable)
            .await?
            .with_key(name, |state, key| {
                caller.may_read(state, name, key)?;
                self.0.check_lease_of(state, &name.keyring())?;
                let key = key.ok_or_else(|| Refusal::KeyNotFound(name.clone()))?;
                expected.check(key).map_err(Refusal::from)?;
                Ok::<_, ServiceError>(state.keys().view(key))
            })??;
        let impact = Impact {
            extent: Extent::keyring(name.keyring()),
            may_revoke: true,
            material: None,
        };
        let settled = self.0.acknowledge(caller, &impact, Ok(view.into()));
        self.key_of(settled.await?)
    }

    fn update_of(
        &self,
        name: KeyName,
        asked: wire::UpdateKeyRequest,
    ) -> Result<KeyUpdate, ServiceError> {
        let expected = ExpectedKey {
            id: key_id_of("expected_key_id", &asked.expected_key_id)?,
            revision: (asked.expected_revision != 0).then_some(Revision(asked.expected_revision)),
        };
        let period = |it| Some(it).filter(|it| *it != prost_types::Duration::default());
        let rotation = asked
            .rotation_period
            .map(|it| period(it).map(convert::rotation_period).transpose());
        let (set_labels, remove_labels) = label_change(asked.set_labels, asked.remove_labels)?;
        Ok(KeyUpdate {
            goals: self.goals_of(asked.states)?,
            rotation: rotation.transpose()?.map(NewRotation),
            set_labels,
            remove_labels,
            releases_name: asked.release_name,
            ..KeyUpdate::new(name, expected)
        })
    }

    fn goals_of(
        &self,
        states: Vec<wire::StateGoal>,
    ) -> Result<BTreeMap<Option<VersionNumber>, Goal>, ServiceError> {
        let mut goals = BTreeMap::new();
        for it in states {
            let goal = match it.state() {
                wire::KeyState::Active => Goal::Active,
                wire::KeyState::Suspended => Goal::Suspended,
                wire::KeyState::Disabled => Goal::Disabled,
                wire::KeyState::DestroyScheduled => Goal::Destruction {
                    after: convert::waiting_period(None)?,
                    unused_for_ms: (!it.force)
                        .then(|| self.0.settings().keys.unused_before_destruction()),
                },
                wire::KeyState::Unspecified
                | wire::KeyState::PreActive
                | wire::KeyState::Deactivated
                | wire::KeyState::Compromised
                | wire::KeyState::Destroyed => {
                    return Err(ServiceError::invalid(
                        "states",
                        "choose ACTIVE, SUSPENDED, DISABLED or DESTROY_SCHEDULED",
                    ));
                }
            };
            for number in it.versions {
                if number > VERSION_NUMBER_MAX
                    || goals.len() > VERSIONS_PER_KEY_MAX as usize
                    || goals.insert(convert::version(number), goal).is_some()
                {
                    let rule = format!(
                        "name each version once, at most {VERSIONS_PER_KEY_MAX} of them, and none above {VERSION_NUMBER_MAX}"
                    );
                    return Err(ServiceError::invalid("states", rule));
                }
            }
        }
        Ok(goals)
    }
}

/// `None` for no bytes.
fn key_id_of(field: &'static str, bytes: &[u8]) -> Result<Option<KeyId>, ServiceError> {
    let id = || {
        KeyId::from_slice(bytes)
            .ok_or_else(|| ServiceError::invalid(field, "a key's id has 16 bytes"))
    };
    (!bytes.is_empty()).then(id).transpose()
}
