//! Creates keys at their first use, so that an application with a key for each person needs no calls for them.

use super::CryptoApi;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::FIRST_USES_AT_ONCE;
use crate::services::keys::KeyApi;
use crate::uses::blank_record;
use conclave_core::{
    Call, Demand, Denial, EncryptionContext, KeyName, Operation, Permission, Reason, RequestId,
    State, Target, UseRecord,
};
use conclave_proto::v1 as wire;
use futures::FutureExt as _;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

/// The valid items of one group of a batch.
pub(super) struct Encryption<'a> {
    pub(super) key: &'a KeyName,
    pub(super) context: &'a EncryptionContext,
    pub(super) items: usize,
    pub(super) creates_key: bool,
}

impl Encryption<'_> {
    fn is_allowed(&self, state: &State, caller: &Caller) -> bool {
        let call = Call {
            context: Some(self.context),
            ..caller.call(state)
        };
        state
            .access()
            .decide(&call, Permission::Encrypt, state.keys().target(self.key))
            .is_ok()
    }
}

impl CryptoApi {
    /// Creates those of the keys that do not exist, and waits until this node has them. Returns why any could not be created.
    pub(super) async fn create_missing(
        &self,
        caller: &Caller,
        batch: &[Encryption<'_>],
    ) -> Result<BTreeMap<KeyName, ServiceError>, ServiceError> {
        let mut failures = BTreeMap::new();
        let mut uses: Vec<_> = batch.iter().filter(|group| group.creates_key).collect();
        if uses.is_empty() {
            return Ok(failures);
        }
        let replica = self.0.replica.get()?;
        replica.with_state(|state| uses.retain(|group| state.keys().named(group.key).is_none()));
        if uses.is_empty() {
            return Ok(failures);
        }
        // This node may lag, and the caller may only be allowed to use the keys.
        self.0.catch_up(&replica, caller.deadline).await?;
        // A caller without the permission to encrypt must not learn which keys exist.
        replica.with_state(|state| uses.retain(|group| group.is_allowed(state, caller)));
        let names: BTreeSet<_> = uses.into_iter().map(|group| group.key).collect();
        let mut missing = Vec::with_capacity(names.len());
        for name in names {
            if !replica.with_key(name, |_, key| key.is_some())? {
                missing.push(name);
            }
        }
        if let Err(denial) =
            replica.with_state(|state| self.check_quotas(state, caller, batch, &missing))
        {
            // The items are now refused, and recorded, like those of any batch over its quota.
            caller.over_quota.get_or_init(|| denial);
            return Ok(failures);
        }
        // Refusals wait for the end of their second, so all of them wait together.
        let (allowed, refused): (Vec<_>, Vec<_>) = replica.with_state(|state| {
            let (call, access) = (caller.call(state), state.access());
            let decide =
                |name| access.decide(&call, Permission::CreateKey, Target::key(name, None));
            missing
                .iter()
                .copied()
                .partition(|name| decide(name).is_ok())
        });
        for some in allowed.chunks(FIRST_USES_AT_ONCE).chain([&refused[..]]) {
            let creations = some.iter().map(|it| self.create(caller, it).boxed());
            let results = join_all(creations.collect::<Vec<_>>()).await;
            let results = some.iter().zip(results);
            failures.extend(results.filter_map(|(it, end)| Some(((*it).clone(), end.err()?))));
        }
        if failures.len() < missing.len() {
            self.0.catch_up(&replica, caller.deadline).await?;
        }
        Ok(failures)
    }

    /// Checks that the quotas have room for the whole batch, and for its new keys.
    fn check_quotas(
        &self,
        state: &State,
        caller: &Caller,
        batch: &[Encryption<'_>],
        new_keys: &[&KeyName],
    ) -> Result<(), Denial> {
        if new_keys.is_empty() {
            return Ok(());
        }
        let mut demand = Demand::default();
        for group in batch.iter().filter(|group| group.is_allowed(state, caller)) {
            let record = UseRecord {
                key: Some(state.refused_key(group.key, None)),
                context: group.context.clone(),
                count: u32::try_from(group.items).unwrap_or(u32::MAX),
                ..blank_record(caller, Operation::Encrypt)
            };
            state.add_use(&mut demand, &record);
        }
        for name in new_keys {
            state.add_creation(&mut demand, &caller.call(state), Target::key(name, None));
        }
        Ok(state.check_demand(&caller.principal, &demand, || self.0.env.clock.now())?)
    }

    async fn create(&self, caller: &Caller, name: &KeyName) -> Result<(), ServiceError> {
        let caller = caller.with_request(RequestId(self.0.env.entropy.draw()));
        let asked = wire::CreateKeyRequest {
            name: name.to_string(),
            ..Default::default()
        };
        let (keys, call) = (KeyApi(self.0.clone()), (&caller, "create_key"));
        let here = |it| keys.create_key(&caller, it);
        match self.0.here_or_at_home(call, asked, here).await {
            // Another call was faster.
            Err(error) if error.reason() == Reason::KeyExists => Ok(()),
            created => created.map(drop),
        }
    }
}
