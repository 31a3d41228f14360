//! Shows, lists, changes and deletes registered data keys, and sets what happens to them when their key is
//! rotated.

use super::KeyApi;
use crate::callers::optimistic::seen;
use crate::callers::{Caller, parallel};
use crate::error::{PageTokenError, ServiceError};
use crate::limits::DATA_KEYS_SEEN_PER_PAGE;
use crate::services::page::Page;
use crate::services::{convert, page_token};
use conclave_core::limits::LEASE_MS;
use conclave_core::regions::Extent;
use conclave_core::{
    Change, DataKey, DataKeyChange, DataKeyId, Denial, Feature, KeyName, Keys, Labels, Later,
    LifeStep, Permission, Refusal, Revision, State, TimeMs, VersionNumber,
};
use conclave_door_kit::sieve::{Glance, Sieve};
use conclave_proto::v1 as wire;

/// The filter of a list of data keys.
struct Wanted {
    key: KeyName,
    version: Option<VersionNumber>,
    labels: Labels,
    /// Empty: any data key.
    unique_label: String,
    token: String,
    size: usize,
}

impl Wanted {
    fn fits(&self, data_key: &DataKey) -> bool {
        let has = |pair: (&str, &str)| data_key.labels.iter().any(|its| its == pair);
        self.version.is_none_or(|it| it == data_key.version) && self.labels.iter().all(has)
    }

    /// One page, and where the next one begins if there may be more.
    fn page(
        &self,
        state: &State,
        now: TimeMs,
        sieve: &mut Sieve<'_>,
    ) -> Result<wire::ListDataKeysResponse, ServiceError> {
        let (key, _) = state
            .keys()
            .named(&self.key)
            .ok_or_else(|| Denial::KeyNotFound(self.key.clone()))?;
        if !self.unique_label.is_empty() {
            let id = state
                .keys()
                .data_key_labelled(key.info.id, &self.unique_label);
            let found =
                id.and_then(|id| Some((id, state.keys().data_key(id).filter(|it| self.fits(it))?)));
            return Ok(wire::ListDataKeysResponse {
                data_keys: Vec::from_iter(
                    found.map(|(id, it)| convert::data_key(&key.info.name, id, it, now)),
                ),
                next_page_token: String::new(),
            });
        }
        let digest = Keys::data_key_list_digest(key.info.id, self.version, &self.labels);
        let after = page_token::read(digest, &self.token)?;
        let after = after.map(|place| {
            let id = DataKeyId::from_slice(&place);
            id.ok_or(PageTokenError::Malformed)
        });
        let mut page = Page::of(self.size);
        let mut last: Option<DataKeyId> = None;
        let all = state.keys().data_keys_of(key.info.id, after.transpose()?);
        for (seen, (id, data_key)) in all.enumerate() {
            if page.is_full() || seen == DATA_KEYS_SEEN_PER_PAGE {
                let token = last.map(|id| page_token::write(digest, id.as_bytes()));
                return Ok(wire::ListDataKeysResponse {
                    data_keys: page.entries,
                    next_page_token: token.unwrap_or_default(),
                });
            }
            if self.fits(data_key) && sieve(&glance(id, data_key, now)) {
                page.push(convert::data_key(&key.info.name, id, data_key, now));
            }
            last = Some(id);
        }
        Ok(wire::ListDataKeysResponse {
            data_keys: page.entries,
            next_page_token: String::new(),
        })
    }
}

fn glance(id: DataKeyId, data_key: &DataKey, now: TimeMs) -> Glance<'_> {
    Glance {
        id: id.0,
        created_at_ms: data_key.created_at.0,
        state: data_key.life().map(|life| convert::state(life.state(now))),
        context: data_key.context.as_slice(),
        labels: data_key.labels.as_slice(),
    }
}

/// Says why a re-wrap needs a permission to decrypt.
fn explain_rewrap(error: ServiceError) -> ServiceError {
    let ServiceError::Refused(Refusal::PermissionDenied(why)) = &error else {
        return error;
    };
    let takes = if why.act == Permission::Decrypt {
        "`decrypt` on the key for every context. Or run `conclave key rotate`, so that the data keys go to a version that nobody knows"
    } else if why.act == Permission::UseCompromised {
        "`use-compromised` on the key. Or run `conclave key rotate`, so that the data keys go to a version that nobody knows"
    } else {
        return error;
    };
    let action = "re-wrap data keys to an imported version, whose importer could then open them";
    ServiceError::Forbidden { action, takes }
}

impl KeyApi {
    /// Recorded time stands still while nothing is written.
    fn now(&self, state: &State) -> TimeMs {
        self.0.env.clock.now().max(state.time())
    }

    pub(super) async fn set_rewrap_policy(
        &self,
        caller: &Caller,
        asked: wire::SetRewrapPolicyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let missing = || ServiceError::invalid("policy", "must be given");
        let change = Change::SetRewrap {
            name: self.0.key_name(caller, &asked.name).await?,
            policy: convert::rewrap_policy(asked.policy.ok_or_else(missing)?),
        };
        self.key_of(self.0.write(caller, change).await?)
    }

    pub(super) async fn request_rewrap(
        &self,
        caller: &Caller,
        asked: wire::RequestRewrapRequest,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let change = Change::RequestRewrap { name: name.clone() };
        if self
            .0
            .authorise(caller, &change)
            .await
            .map_err(explain_rewrap)?
            .is_none()
            && !self.0.level()?.has(Feature::GuardedRewraps)
        {
            // Below level 5 `apply` does not check this.
            let replica = self.0.replica.get()?;
            self.0.catch_up(&replica, caller.deadline).await?;
            let decided =
                replica.with_state(|state| state.decide_rewrap(&caller.call(state), &name));
            decided.map_err(|why| explain_rewrap(why.into()))?;
        }
        self.key_of(self.0.write(caller, change).await.map_err(explain_rewrap)?)
    }

    /// The call's name in the first release.
    pub(super) async fn rewrap_data_keys(
        &self,
        caller: &Caller,
        asked: wire::RewrapDataKeysRequest,
    ) -> Result<wire::Key, ServiceError> {
        let wire::RewrapDataKeysRequest { request_id, name } = asked;
        self.request_rewrap(caller, wire::RequestRewrapRequest { request_id, name })
            .await
    }

    pub(super) async fn get_data_key(
        &self,
        caller: &Caller,
        asked: wire::GetDataKeyRequest,
    ) -> Result<wire::DataKey, ServiceError> {
        let id = convert::data_key_id(&asked.data_key_id)?;
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.replica.get()?;
        let own = |state: &State| {
            let found = state.keys().data_key(id)?;
            let name = &state.keys().by_id(found.key)?.info.name;
            caller
                .may(state, Permission::ReadKey, state.keys().target(name))
                .ok()?;
            let seen = seen(&state.refused_key(name, None), Some((id, found.revision)))?;
            Some((convert::data_key(name, id, found, self.now(state)), seen))
        };
        if let Some(data_key) = caller.read_optimistically(|| replica.with_state(own)) {
            return Ok(data_key);
        }
        self.0.read(caller, consistency).await?;
        let found = replica.with_state(|state| {
            let found = state.keys().data_key(id);
            let found = found.and_then(|it| Some((it, &state.keys().by_id(it.key)?.info.name)));
            let (found, name) = found.ok_or(ServiceError::UnknownDataKey(id))?;
            caller.may(state, Permission::ReadKey, state.keys().target(name))?;
            // No lease without this date lasts until a later one.
            let soon = TimeMs(self.now(state).0.saturating_add(*LEASE_MS.end()));
            let is_stopped = found.life().is_some_and(|it| {
                it.compromised_at.is_some() || it.deactivate_at.is_some_and(|at| at <= soon)
            });
            let stopped = is_stopped.then(|| (Extent::keyring(name.keyring()), found.revision));
            Ok((convert::data_key(name, id, found, self.now(state)), stopped))
        });
        // Who sees that a data key is stopped or gone takes this for an acknowledgement.
        match &found {
            _ if consistency != wire::ReadConsistency::Linearizable => {}
            Ok((_, Some((extent, revision)))) => {
                self.0
                    .await_regions_through(caller, extent, *revision)
                    .await
                    .map_err(ServiceError::of_read)?;
            }
            Err(ServiceError::UnknownDataKey(_)) => {
                self.0
                    .await_regions(caller, &Extent::DataKey(id))
                    .await
                    .map_err(ServiceError::of_read)?;
            }
            Ok(_) | Err(_) => {}
        }
        found.map(|(it, _)| it)
    }

    pub(super) async fn list_data_keys(
        &self,
        caller: &Caller,
        asked: wire::ListDataKeysRequest,
    ) -> Result<wire::ListDataKeysResponse, ServiceError> {
        self.data_key_page(caller, asked, &mut |_| true).await
    }

    /// `ListDataKeys` for a door that searches.
    pub(crate) async fn sift_data_keys(
        &self,
        request: tonic::Request<wire::ListDataKeysRequest>,
        sieve: &mut Sieve<'_>,
    ) -> Result<wire::ListDataKeysResponse, ServiceError> {
        let caller = super::admit(&self.0, &request)?;
        (self.data_key_page(&caller, request.into_inner(), sieve)).await
    }

    async fn data_key_page(
        &self,
        caller: &Caller,
        asked: wire::ListDataKeysRequest,
        sieve: &mut Sieve<'_>,
    ) -> Result<wire::ListDataKeysResponse, ServiceError> {
        let wanted = Wanted {
            key: self.0.key_name(caller, &asked.key).await?,
            version: convert::version(asked.version),
            labels: convert::labels(asked.labels)?,
            unique_label: asked.unique_label,
            token: asked.page_token,
            size: convert::page_size(asked.page_size)?,
        };
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.read(caller, consistency).await?;
        let page = |state: &State| {
            caller.may(state, Permission::ReadKey, state.keys().target(&wanted.key))?;
            wanted.page(state, self.now(state), sieve)
        };
        if !wanted.unique_label.is_empty() {
            let found = replica.with_state(page)?;
            if found.data_keys.is_empty() && consistency == wire::ReadConsistency::Linearizable {
                let extent = Extent::keyring(wanted.key.keyring());
                self.0
                    .await_regions(caller, &extent)
                    .await
                    .map_err(ServiceError::of_read)?;
            }
            return Ok(found);
        }
        parallel::long(&caller.asker(), || replica.with_state(page)).await?
    }

    pub(super) async fn change_data_key(
        &self,
        caller: &Caller,
        asked: wire::ChangeDataKeyRequest,
    ) -> Result<wire::ChangeDataKeyResponse, ServiceError> {
        let step = match (
            asked.state.try_into(),
            convert::optional_time("time", asked.time)?,
        ) {
            (Ok(wire::KeyState::Unspecified), None) => None,
            (Ok(wire::KeyState::Active), time) => Some(LifeStep::Activate(time)),
            (Ok(wire::KeyState::Deactivated), time) => Some(LifeStep::Deactivate(time)),
            (Ok(wire::KeyState::Compromised), None) => Some(LifeStep::MarkCompromised),
            _ => {
                let rule =
                    "ACTIVE or DEACTIVATED, with or without `time`, or COMPROMISED without it";
                return Err(ServiceError::invalid("state", rule));
            }
        };
        let other = Some(&asked.take_from).filter(|it| !it.is_empty());
        let id = convert::data_key_id(&asked.data_key_id)?;
        let change = DataKeyChange {
            id,
            expected: Some(Revision(asked.expected_revision)).filter(|it| it.0 != 0),
            take_from: other.map(|it| convert::data_key_id(it)).transpose()?,
            set: convert::labels(asked.set)?,
            remove: super::finding::removed(asked.remove)?,
            step,
            later: Later(()),
        };
        let change = Change::DataKey(Box::new(change));
        let stops = matches!(
            step,
            Some(LifeStep::Deactivate(None) | LifeStep::MarkCompromised)
        );
        // A data key that has changed counts as one that a second site has.
        if !stops
            && self.0.replica.get()?.with_state(State::has_second_sites)
            && self.0.authorise(caller, &change).await?.is_none()
        {
            self.0.await_second_site_of_data_key(caller, id).await?;
        }
        self.0.write(caller, change).await?;
        Ok(wire::ChangeDataKeyResponse {})
    }

    pub(super) async fn delete_data_key(
        &self,
        caller: &Caller,
        asked: wire::DeleteDataKeyRequest,
    ) -> Result<wire::DeleteDataKeyResponse, ServiceError> {
        let id = convert::data_key_id(&asked.data_key_id)?;
        self.0.write(caller, Change::DeleteDataKey { id }).await?;
        Ok(wire::DeleteDataKeyResponse {})
    }
}
