//! Decides whether a caller may use a key version, on the state that this node has.

use super::delivery::Delivery;
use crate::callers::{Asker, Caller};
use crate::error::ServiceError;
use conclave_core::{
    Algorithm, Call, Denial, Direction, EncryptionContext, Key, KeyId, KeyName, KeyState,
    Operation, Origin, Permission, Protection, State, UsePermit, UseRecord, UsedKey, VersionNumber,
    Wrapped,
};
use conclave_keystore::VersionRef;
use conclave_proto::VAULT_CONTEXT;
use tokio::time::Instant;

/// A version that may be used, taken out of the state.
#[derive(Clone)]
pub(crate) struct Chosen {
    pub(crate) name: KeyName,
    pub(crate) id: KeyId,
    protection: Protection,
    pub(crate) number: VersionNumber,
    pub(crate) algorithm: Algorithm,
    wrapped: Wrapped,
    public: Option<Box<[u8]>>,
    pub(crate) asker: Asker,
    pub(super) origin: Origin,
    /// Also messages without a context open. Vault has ignored the context of such a key, so some callers send it and others do not.
    pub(super) opens_unbound: bool,
}

impl Chosen {
    /// For work that the node does by itself: a version in any state. `None` if the version does not exist or is
    /// destroyed.
    pub(crate) fn of_version(key: &Key, number: VersionNumber, deadline: Instant) -> Option<Self> {
        let version = key.versions.get(number)?;
        Some(Self {
            name: key.info.name.clone(),
            id: key.info.id,
            protection: key.info.protection,
            algorithm: key.info.algorithm,
            number,
            wrapped: version.wrapped.clone()?,
            public: version.public.clone(),
            asker: Asker {
                principal: None,
                deadline,
            },
            origin: key.info.fields().origin,
            opens_unbound: false,
        })
    }

    pub(crate) fn version_ref(&self) -> VersionRef<'_> {
        VersionRef {
            name: &self.name,
            id: self.id,
            number: self.number,
            algorithm: self.algorithm,
            protection: self.protection,
            wrapped: &self.wrapped,
            public: self.public.as_deref(),
            asker: &self.asker,
        }
    }
}

/// A decision, with the revisions that it read.
pub(super) struct Decision {
    key: UsedKey,
    chosen: Result<Chosen, Denial>,
}

impl Decision {
    fn of(
        state: &State,
        caller: &Caller,
        permit: Result<UsePermit<'_>, Denial>,
        (name, version): (&KeyName, Option<VersionNumber>),
    ) -> Self {
        let key = match &permit {
            Ok(permit) => permit.used_key(),
            Err(_) => state.refused_key(name, version),
        };
        let chosen = permit.map(|permit| Chosen {
            name: permit.info.name.clone(),
            id: permit.info.id,
            protection: permit.info.protection,
            algorithm: permit.info.algorithm,
            number: permit.number,
            wrapped: permit.wrapped.clone(),
            public: permit.public.map(Box::from),
            asker: caller.asker(),
            origin: permit.info.fields().origin,
            opens_unbound: false,
        });
        Self { key, chosen }
    }

    /// Writes into a record which key the decision is about.
    pub(super) fn noted_in(self, key: &mut Option<UsedKey>) -> Result<Chosen, ServiceError> {
        *key = Some(self.key);
        Ok(self.chosen?)
    }
}

pub(super) fn decide(
    state: &State,
    caller: &Caller,
    context: &EncryptionContext,
    operation: Operation,
    direction: Direction,
    name: &KeyName,
    version: Option<VersionNumber>,
) -> Decision {
    let call = Call {
        context: Some(context),
        ..caller.call(state)
    };
    let permit = state.decide_use(&call, operation, direction, name, version);
    let mut decision = Decision::of(state, caller, permit, (name, version));
    if let Ok(chosen) = &mut decision.chosen
        && chosen.origin == Origin::Vault
        && matches!(operation, Operation::Decrypt | Operation::ReEncrypt)
        && context.len() == 1
        && context.get(VAULT_CONTEXT).is_some()
    {
        let none = EncryptionContext::default();
        let unbound = Call {
            context: Some(&none),
            ..call
        };
        chosen.opens_unbound = state
            .decide_use(&unbound, operation, direction, name, version)
            .is_ok();
    }
    decision
}

/// A key as a caller names it.
pub(crate) struct Named {
    /// The key's own name, or an alias.
    pub(crate) name: KeyName,
    /// `None`: the primary version.
    pub(crate) version: Option<VersionNumber>,
}

impl Named {
    pub(super) fn decide(
        &self,
        state: &State,
        caller: &Caller,
        direction: Direction,
        record: &mut UseRecord,
    ) -> Result<Chosen, ServiceError> {
        let (operation, name) = (record.operation, &self.name);
        let decision = decide(
            state,
            caller,
            &record.context,
            operation,
            direction,
            name,
            self.version,
        );
        decision.noted_in(&mut record.key)
    }

    /// The key's other versions with which the caller may make codes, newest first. Each use is still decided by itself.
    pub(crate) fn other_mac_versions(
        &self,
        state: &State,
        caller: &Caller,
        max: usize,
    ) -> Vec<Self> {
        let context = EncryptionContext::default();
        let call = Call {
            context: Some(&context),
            ..caller.call(state)
        };
        let (operation, name) = (Operation::GenerateMac, &self.name);
        let permit =
            |version| state.decide_use(&call, operation, Direction::Protect, name, version);
        let Ok(named) = permit(self.version) else {
            return Vec::new();
        };
        let key = state.keys().by_id(named.info.id);
        let active: Vec<_> = key
            .iter()
            .flat_map(|key| key.versions.iter())
            .filter(|(number, version)| {
                *number != named.number && version.state == KeyState::Active
            })
            .map(|(number, _)| Some(number))
            .collect();
        let newest = active.into_iter().rev().take(max);
        let usable = newest.filter(|version| permit(*version).is_ok());
        let other = |version| Self {
            name: name.clone(),
            version,
        };
        usable.map(other).collect()
    }

    pub(super) fn decide_as_vault(
        &self,
        state: &State,
        caller: &Caller,
        direction: Direction,
        record: &mut UseRecord,
    ) -> Result<Chosen, ServiceError> {
        let call = Call {
            context: Some(&record.context),
            ..caller.call(state)
        };
        let permit =
            state.decide_vault_use(&call, record.operation, direction, &self.name, self.version);
        Decision::of(state, caller, permit, (&self.name, self.version)).noted_in(&mut record.key)
    }

    pub(super) fn decide_export(
        &self,
        state: &State,
        caller: &Caller,
        delivery: Option<&Delivery>,
    ) -> Decision {
        let call = caller.call(state);
        let permit = match delivery {
            None => state.decide_export(&call, &self.name, self.version),
            Some(it) => state
                .decide_delivery(
                    &call,
                    &self.name,
                    self.version.unwrap_or_default(),
                    &it.target,
                )
                .and_then(|permit| it.check_trust(state).map(|()| permit)),
        };
        Decision::of(state, caller, permit, (&self.name, self.version))
    }
}

/// Decides a use that has no key.
pub(super) fn check_anywhere(
    state: &State,
    caller: &Caller,
    act: Permission,
) -> Result<(), Denial> {
    state
        .access()
        .decide_anywhere(&caller.call(state), act)
        .map(drop)
        .map_err(|why| Denial::Permission { why, keyring: None })
}

/// The name of the key that a message was encrypted with.
pub(super) fn name_of<'a>(
    state: &'a State,
    caller: &Caller,
    id: KeyId,
) -> Result<&'a KeyName, ServiceError> {
    if let Some(key) = state.keys().by_id(id) {
        return Ok(&key.info.name);
    }
    check_anywhere(state, caller, Permission::Decrypt)?;
    Err(ServiceError::UnknownKeyId(id))
}
