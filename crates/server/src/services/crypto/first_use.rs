//! Creates keys at their first use, so that an application with a key for each person needs no calls for them.

use super::CryptoApi;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::FIRST_USES_AT_ONCE;
use crate::services::keys::KeyApi;
use conclave_core::{Call, EncryptionContext, KeyName, Permission, Reason, RequestId, Target};
use conclave_proto::v1 as wire;
use futures::FutureExt as _;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

impl CryptoApi {
    /// Creates those of the keys that do not exist, and waits until this node has them. Returns why any could not be created.
    pub(super) async fn create_missing(
        &self,
        caller: &Caller,
        mut uses: Vec<(&KeyName, &EncryptionContext)>,
    ) -> Result<BTreeMap<KeyName, ServiceError>, ServiceError> {
        let mut failures = BTreeMap::new();
        if uses.is_empty() {
            return Ok(failures);
        }
        let replica = self.0.replica.get()?;
        replica.with_state(|state| uses.retain(|(it, _)| state.keys().named(it).is_none()));
        if uses.is_empty() {
            return Ok(failures);
        }
        // This node may lag, and the caller may only be allowed to use the keys.
        self.0.catch_up(&replica, caller.deadline).await?;
        // A caller without the permission to encrypt must not learn which keys exist.
        replica.with_state(|state| {
            uses.retain(|(name, context)| {
                let call = Call {
                    context: Some(context),
                    ..caller.call(state)
                };
                let target = Target::key(name, None);
                state
                    .access()
                    .decide(&call, Permission::Encrypt, target)
                    .is_ok()
            });
        });
        let names: BTreeSet<_> = uses.into_iter().map(|(name, _)| name).collect();
        let mut missing = Vec::with_capacity(names.len());
        for name in names {
            if !replica.with_key(name, |_, key| key.is_some())? {
                missing.push(name);
            }
        }
        for some in missing.chunks(FIRST_USES_AT_ONCE) {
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
