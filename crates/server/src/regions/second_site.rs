//! At home: in a keyring that needs a second site, new material is neither acknowledged nor used until a region has committed it.

use super::acknowledging::time_to_answer;
use super::waiting::until;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::regions::Share;
use conclave_core::{Change, DataKeyId, KeyInfo, KeyName, State, UseRecord, VersionNumber};

impl NodeContext {
    /// [`Self::check_second_site_answers`], for a change that makes a key or a version.
    pub(crate) fn check_second_site_for(
        &self,
        state: &State,
        change: &Change,
    ) -> Result<(), ServiceError> {
        match change.key_with_new_material() {
            // Some callers make a key only to be sure that it exists.
            Some(name)
                if matches!(change, Change::CreateKey { .. })
                    && state.keys().named(name).is_some() =>
            {
                Ok(())
            }
            Some(name) => self.check_second_site_answers(state, name),
            None => Ok(()),
        }
    }

    /// Refuses to make material for the key while no region is likely to confirm it. Each attempt would leave an unusable key behind.
    pub(crate) fn check_second_site_answers(
        &self,
        state: &State,
        key: &KeyName,
    ) -> Result<(), ServiceError> {
        if !state.has_second_sites() {
            return Ok(());
        }
        let (regions, keyring) = (state.regions(), key.keyring());
        let is_away = |it: &Share| it.leases.have_ended() || self.is_lagging(it);
        if regions.needs_second_site(&keyring) && regions.open_shares(&keyring).all(is_away) {
            return Err(ServiceError::NoSecondSite(keyring));
        }
        Ok(())
    }

    /// Refuses a use of material that only home has.
    pub(crate) fn check_second_site_of_use(
        state: &State,
        record: &UseRecord,
    ) -> Result<(), ServiceError> {
        if !state.has_second_sites() {
            return Ok(());
        }
        for used in record.key.iter().chain(&record.destination) {
            if let Some((key, number)) = state.keys().get(&used.name).zip(used.version) {
                Self::check_second_site_of_version(state, &key.info, number)?;
            }
        }
        let data_key = record.data_key.as_deref();
        data_key.map_or(Ok(()), |it| check_data_key(state, it.id()))
    }

    /// Refuses a version that only home has.
    pub(crate) fn check_second_site_of_version(
        state: &State,
        key: &KeyInfo,
        number: VersionNumber,
    ) -> Result<(), ServiceError> {
        if state.regions().version_lacks_second_site(key, number) {
            return Err(ServiceError::NoSecondSite(key.name.keyring()));
        }
        Ok(())
    }

    /// Waits until a region has the key's newest version. This node must have applied the change that made it.
    pub(super) async fn await_second_site_of_key(
        &self,
        caller: &Caller,
        name: &KeyName,
    ) -> Result<(), ServiceError> {
        let check = |state: &State| {
            let info = state.keys().get(name).map(|it| &it.info);
            let next = info.and_then(|it| Some((it, it.next_primary()?)));
            next.map_or(Ok(()), |(info, number)| {
                Self::check_second_site_of_version(state, info, number)
            })
        };
        self.await_second_site(caller, check).await
    }

    /// Waits until a region has the data key.
    pub(crate) async fn await_second_site_of_data_key(
        &self,
        caller: &Caller,
        id: DataKeyId,
    ) -> Result<(), ServiceError> {
        self.catch_up(&self.replica.get()?, caller.deadline).await?;
        self.await_second_site(caller, |state| check_data_key(state, id))
            .await
    }

    async fn await_second_site(
        &self,
        caller: &Caller,
        check: impl Fn(&State) -> Result<(), ServiceError>,
    ) -> Result<(), ServiceError> {
        let replica = self.replica.get().map_err(ServiceError::after_commit)?;
        until(&replica, time_to_answer(caller), |it| check(it).is_ok()).await;
        replica.with_state(check)
    }
}

fn check_data_key(state: &State, id: DataKeyId) -> Result<(), ServiceError> {
    if let Some(data_key) = state.keys().data_key(id)
        && let Some(key) = state.keys().by_id(data_key.key)
        && state
            .regions()
            .data_key_lacks_second_site(&key.info, data_key)
    {
        return Err(ServiceError::NoSecondSite(key.info.name.keyring()));
    }
    Ok(())
}
