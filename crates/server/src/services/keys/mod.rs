//! `KeyService`: the life of keys.

mod aliases;
mod comparing;
mod data_keys;
mod destruction;
mod finding;
mod history;
mod imports;
pub(crate) mod published;
mod updates;

use super::convert;
use crate::callers::Caller;
use crate::callers::optimistic::seen;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::jobs::rotation::{self, NextVersion};
use crate::limits::WRITE_CONFLICTS_MAX;
use crate::services::frames::frames;
use conclave_core::regions::Extent;
use conclave_core::{
    Change, Denial, KeyId, KeyState, Material, Origin, Permission, Refusal, Revision, State,
    Transition, Wrapped, Written,
};
use conclave_keystore::VersionPlace;
use conclave_proto::{ApiRequest, v1 as wire};
use published::signer_of_tokens;
use std::sync::Arc;
use tonic::Request;
use updates::ExpectedVersion;

pub(crate) struct KeyApi(pub(crate) Arc<NodeContext>);

conclave_proto::for_each_call!(key, frames for KeyApi.0 by admit);

/// Admits the caller, unless an earlier read of the same request may have been outdated.
fn admit(
    context: &NodeContext,
    request: &Request<impl ApiRequest>,
) -> Result<Caller, ServiceError> {
    let caller = context.admit(request)?;
    caller.check_no_optimistic_read()?;
    Ok(caller)
}

impl KeyApi {
    pub(super) async fn create_key(
        &self,
        caller: &Caller,
        asked: wire::CreateKeyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let spec = convert::key_spec(asked)?;
        let context = &self.0;
        let id = KeyId::of_random(context.env.entropy.draw());
        let unsealed = context.unsealed()?;
        let with = |material: Material| Change::CreateKey {
            spec: spec.clone(),
            id,
            set: unsealed.set(),
            material: Box::new(material),
        };
        let asked = with(Wrapped::nothing().into());
        if let Some(earlier) = context.authorise(caller, &asked).await? {
            return self.key_of(earlier);
        }
        let change = if spec.later.origin == Origin::Lent {
            asked
        } else {
            let replica = context.replica.get()?;
            let place = replica.with_state(|state| VersionPlace::first(id, &spec, state));
            with(unsealed.generate(place, &caller.asker()).await?)
        };
        match context.write(caller, change).await {
            Err(ServiceError::Refused(Refusal::Conflict)) => Err(context.root_key_replaced()),
            answer => self.key_of(answer?),
        }
    }

    /// The material is bound to its version number. If another rotation takes this number first, the node makes
    /// new material for the next one.
    async fn rotate_key(
        &self,
        caller: &Caller,
        asked: wire::RotateKeyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let expected = asked.expected.map(ExpectedVersion::of).transpose()?;
        let context = &self.0;
        let as_asked = |change: Change| {
            if asked.keep_schedule
                && let Change::RotateKey {
                    name,
                    id,
                    version,
                    material,
                } = change
            {
                return Change::RotateOffSchedule {
                    name,
                    id,
                    version,
                    material,
                };
            }
            change
        };
        let asked = as_asked(rotation::asked(name.clone()));
        if let Some(earlier) = context.authorise(caller, &asked).await? {
            return self.key_of(earlier);
        }
        for _ in 0..WRITE_CONFLICTS_MAX {
            let replica = context.replica.get()?;
            if expected.is_some() {
                context.catch_up(&replica, caller.deadline).await?;
            }
            let next = replica
                .with_state(|state| Some(NextVersion::of(context, state.keys().get(&name)?, state)))
                .transpose()?;
            if let Some((expected, next)) = expected.zip(next.as_ref()) {
                expected.check(&name, next.place)?;
            }
            let change = match next {
                Some(next) => as_asked(next.make(context, &caller.asker()).await?),
                // `apply` answers that there is no such key, or a conflict if only this node does not know it yet.
                None => asked.clone(),
            };
            match context.write(caller, change).await {
                Err(ServiceError::Refused(Refusal::Conflict)) => {
                    context.catch_up(&replica, caller.deadline).await?;
                }
                answer => return self.key_of(answer?),
            }
        }
        Err(ServiceError::Contended)
    }

    async fn transition(
        &self,
        caller: &Caller,
        asked: wire::TransitionRequest,
        transition: Transition,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let version = convert::version(asked.version);
        let change = Change::Transition {
            name,
            version,
            transition,
        };
        self.key_of(self.0.write(caller, change).await?)
    }

    async fn set_key_rotation(
        &self,
        caller: &Caller,
        asked: wire::SetKeyRotationRequest,
    ) -> Result<wire::Key, ServiceError> {
        let change = Change::SetRotation {
            name: self.0.key_name(caller, &asked.name).await?,
            every: asked
                .rotation_period
                .map(convert::rotation_period)
                .transpose()?,
        };
        self.key_of(self.0.write(caller, change).await?)
    }

    async fn schedule_key_destruction(
        &self,
        caller: &Caller,
        asked: wire::ScheduleKeyDestructionRequest,
    ) -> Result<wire::Key, ServiceError> {
        let unused_for = self.0.settings().keys.unused_before_destruction();
        let change = Change::ScheduleDestruction {
            name: self.0.key_name(caller, &asked.name).await?,
            version: convert::version(asked.version),
            after: convert::waiting_period(asked.waiting_period)?,
            unused_for_ms: (!asked.force).then_some(unused_for),
        };
        let written = self.0.write(caller, change).await;
        self.key_of(written.map_err(|it| self.in_view_of_split(it))?)
    }

    async fn release_key_name(
        &self,
        caller: &Caller,
        asked: wire::ReleaseKeyNameRequest,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let change = Change::ReleaseName { name: name.clone() };
        if self.0.authorise(caller, &change).await?.is_none() {
            self.check_keeps_objects(caller, &name).await?;
        }
        self.key_of(self.0.write(caller, change).await?)
    }

    pub(super) fn key_of(&self, written: Written) -> Result<wire::Key, ServiceError> {
        let Written::Key(view) = written else {
            return Err(ServiceError::Outdated);
        };
        let replica = self.0.replica.get()?;
        Ok(replica.with_state(|state| convert::key(*view, state)))
    }

    /// This needs no key in clear, so a sealed node answers too.
    async fn get_public_key(
        &self,
        caller: &Caller,
        asked: wire::GetPublicKeyRequest,
    ) -> Result<wire::PublicKey, ServiceError> {
        let for_use = match asked.for_use.as_str() {
            "" if asked.for_tokens => conclave_core::Operation::Sign.as_str(),
            named => named,
        };
        let (coming, read) = (
            (for_use, &*asked.name, asked.version),
            self.read_public_key(caller, &asked),
        );
        self.0.read_for_use(caller, coming, read).await
    }

    async fn get_key(
        &self,
        caller: &Caller,
        asked: wire::GetKeyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let (coming, read) = (
            (&*asked.for_use, &*asked.name, 0),
            self.read_key(caller, &asked),
        );
        self.0.read_for_use(caller, coming, read).await
    }

    async fn read_public_key(
        &self,
        caller: &Caller,
        asked: &wire::GetPublicKeyRequest,
    ) -> Result<wire::PublicKey, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let replica = self
            .0
            .read(caller, convert::consistency(asked.consistency)?)
            .await?;
        let now = replica.time().unwrap_or_else(|| self.0.env.clock.now());
        replica.with_key(&name, |state, key| {
            caller.may_read(state, &name, key)?;
            self.0.check_lease_of(state, &name.keyring())?;
            let key = key.ok_or_else(|| Denial::KeyNotFound(name.clone()))?;
            let version = match convert::version(asked.version) {
                Some(version) => version,
                None if asked.for_tokens => signer_of_tokens(state, key, now),
                None => key.info.primary,
            };
            let found = key
                .versions
                .get(version)
                .ok_or_else(|| Denial::VersionNotFound {
                    name: name.clone(),
                    version,
                })?;
            NodeContext::check_second_site_of_version(state, &key.info, version)?;
            let (name, algorithm) = (name.clone(), key.info.algorithm);
            let public = found.public.as_deref().ok_or_else(|| {
                if algorithm.purpose().has_public_key() {
                    return Denial::NoMaterial(name);
                }
                Denial::NoPublicKey { name, algorithm }
            })?;
            convert::public_key(&key.info, version, public)
        })?
    }

    async fn read_key(
        &self,
        caller: &Caller,
        asked: &wire::GetKeyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.replica.get()?;
        let own = |state: &State| {
            let (key, _) = state.keys().named(&name)?;
            caller
                .may(state, Permission::ReadKey, state.keys().target(&name))
                .ok()?;
            let seen = seen(&state.refused_key(&name, None), None)?;
            Some((Self::shown(state, key), seen))
        };
        if let Some(key) = caller.read_optimistically(|| replica.with_state(own)) {
            return Ok(key);
        }
        self.0.read(caller, consistency).await?;
        let (shown, stopped) = replica.with_key(&name, |state, key| {
            caller.may_read(state, &name, key)?;
            self.0.check_lease_of(state, &name.keyring())?;
            let Some(key) = key else {
                return Ok((None, Some(Revision(replica.applied().borrow().0))));
            };
            let mut states = key
                .versions
                .iter()
                .map(|(_, it)| it.state)
                .chain([key.info.state]);
            let stopped = states
                .any(|it| it != KeyState::Active)
                .then_some(key.info.revision);
            Ok::<_, ServiceError>((Some(Self::shown(state, key)), stopped))
        })??;
        // Who sees that a key is stopped, or that a name is gone, takes this for an acknowledgement.
        if let Some(revision) = stopped.filter(|_| {
            consistency == wire::ReadConsistency::Linearizable && !asked.without_waiting
        }) {
            self.0
                .await_regions_through(caller, &Extent::keyring(name.keyring()), revision)
                .await
                .map_err(ServiceError::of_read)?;
        }
        shown.ok_or_else(|| self.in_view_of_split(Denial::KeyNotFound(name).into()))
    }

    /// In a split, a missing key is no proof that there is nothing to erase.
    fn in_view_of_split(&self, error: ServiceError) -> ServiceError {
        let (ServiceError::Denied(Denial::KeyNotFound(name))
        | ServiceError::Refused(Refusal::KeyNotFound(name))) = &error
        else {
            return error;
        };
        let covers = |state: &State| {
            state
                .split()
                .is_some_and(|it| it.covers(name.keyring().as_str()))
        };
        if self.0.replica.any().is_some_and(|it| it.with_state(covers)) {
            return ServiceError::NoKeyInSplit(name.clone());
        }
        error
    }
}

/// Writes the handlers of the calls that change the state of a key or a version.
macro_rules! transitions {
    ($($call:ident: $Transition:ident,)+) => {
        impl KeyApi {
            $(async fn $call(&self, caller: &Caller, asked: wire::TransitionRequest) -> Result<wire::Key, ServiceError> {
                self.transition(caller, asked, Transition::$Transition).await
            })+
        }
    };
}

transitions! {
    activate_key: Activate,
    suspend_key: Suspend,
    resume_key: Resume,
    disable_key: Disable,
    enable_key: Enable,
    deactivate_key: Deactivate,
    mark_key_compromised: MarkCompromised,
    cancel_key_destruction: CancelDestruction,
}
