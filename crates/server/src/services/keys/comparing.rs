//! Says whether a version has the material that a caller brings. So an import can check what an earlier run has stored.

use super::KeyApi;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::uses::Chosen;
use conclave_core::{Denial, ImportJobId, Permission, Protection, Refusal, VersionNumber};
use conclave_keystore::Imported;
use conclave_proto::v1::{self as wire, ReadConsistency::Linearizable};

impl KeyApi {
    pub(super) async fn compare(
        &self,
        caller: &Caller,
        id: ImportJobId,
        asked: wire::VersionName,
        wrapped: &[u8],
    ) -> Result<wire::Key, ServiceError> {
        let (context, name) = (&self.0, self.0.key_name(caller, &asked.name).await?);
        let (number, replica) = (
            VersionNumber(asked.version),
            context.read(caller, Linearizable).await?,
        );
        let (job, protection, ours, shown) = replica.with_state(|state| {
            for act in [Permission::ImportKey, Permission::ReadKey] {
                caller.may(state, act, state.keys().target(&name))?;
            }
            let is_usable = |it: &&conclave_core::ImportJob| {
                it.keyring == name.keyring() && it.expires_at > caller.reads(state).time
            };
            let job = state
                .keys()
                .import_job(id)
                .filter(is_usable)
                .ok_or(Refusal::ImportJobNotFound(id))?;
            let key = state
                .keys()
                .get(&name)
                .ok_or_else(|| Refusal::KeyNotFound(name.clone()))?;
            if key.versions.get(number).is_none() {
                let (name, version) = (name.clone(), number);
                return Err(Refusal::VersionNotFound { name, version }.into());
            }
            Ok::<_, ServiceError>((
                job.clone(),
                key.info.protection,
                Chosen::of_version(key, number, caller.deadline),
                Self::shown(state, key),
            ))
        })?;
        if [job.protection, protection].contains(&Protection::Hsm) {
            return Err(ServiceError::invalid(
                "same_as",
                "the key and the job need protection SOFTWARE",
            ));
        }
        self.check_not_ended(caller, id).await?;
        let private = job.wrapped.as_ref().ok_or(Refusal::ImportJobUsed(id))?;
        let ours = ours.ok_or_else(|| Denial::NoMaterial(name.clone()))?;
        let theirs = Imported {
            id,
            job: &job,
            private,
            wrapped,
            has_aes_key: true,
            asker: &caller.asker(),
        };
        let unsealed = context.unsealed()?;
        if !unsealed.is_same(theirs, ours.version_ref()).await? {
            return Err(ServiceError::OtherMaterial {
                key: name.to_string(),
                version: number.0,
            });
        }
        Ok(shown)
    }
}
