//! Imports of a user's own key material: import jobs, and the import itself.

use super::KeyApi;
use super::updates::ExpectedVersion;
use crate::callers::{Caller, parallel};
use crate::error::ServiceError;
use crate::limits::{
    IMPORT_END_MARGIN_MS, IMPORT_LIFE_DEFAULT, IMPORTED_BYTES_MAX, PROPOSAL_PAUSE_MAX,
    PROPOSAL_PAUSE_MIN, WRITE_CONFLICTS_MAX,
};
use crate::services::convert;
use crate::time::timestamp;
use conclave_core::keys::JobFields;
use conclave_core::{
    Algorithm, Change, ImportJob, ImportJobId, ImportLife, ImportMethod, ImportTarget, KeyId,
    KeyName, KeySpec, KeyringName, Later, Loan, Material, NewImportJob, Permission, Protection,
    Refusal, State, TimeMs, VersionNumber, Wrapped, Written, sha256,
};
use conclave_crypto::PublicKey;
use conclave_keystore::{Imported, KeystoreError, VersionPlace};
use conclave_proto::v1 as wire;
use conclave_proto::v1::import_key_request::Target;
use std::time::Duration;
use tokio::time::{Instant, sleep};

fn job_id(bytes: &[u8]) -> Result<ImportJobId, ServiceError> {
    let rule = "must be the 16 bytes that CreateImportJob returned";
    let id = ImportJobId::from_slice(bytes);
    id.ok_or_else(|| ServiceError::invalid("import_job_id", rule))
}

fn keyring(text: &str) -> Result<KeyringName, ServiceError> {
    KeyringName::new(text).map_err(|e| ServiceError::invalid("keyring", e))
}

fn method(value: i32) -> Result<Option<ImportMethod>, ServiceError> {
    let known = || ImportMethod::from_number(value).ok_or_else(|| convert::unknown("method"));
    (value != 0).then(known).transpose()
}

fn lifetime(asked: Option<prost_types::Duration>) -> Result<ImportLife, ServiceError> {
    let asked = asked.map(Duration::try_from).transpose();
    let life = asked.map_err(|e| ServiceError::invalid("lifetime", e))?;
    let life_ms = life.unwrap_or(IMPORT_LIFE_DEFAULT).as_millis();
    let life = ImportLife::from_ms(u64::try_from(life_ms).unwrap_or(u64::MAX));
    life.map_err(|e| ServiceError::invalid("lifetime", e))
}

fn wire_job(
    state: &State,
    id: ImportJobId,
    job: &ImportJob,
) -> Result<wire::ImportJob, ServiceError> {
    let tampered = |_| KeystoreError::Tampered {
        key: format!("import job {id}"),
        version: 1,
    };
    let public = PublicKey::from_spki(&job.public).map_err(tampered)?;
    let imported = job.used.and_then(|(key, _)| state.keys().by_id(key));
    Ok(wire::ImportJob {
        import_job_id: id.as_bytes().to_vec(),
        keyring: job.keyring.to_string(),
        method: job.method.number(),
        protection: convert::wire_protection(job.protection).into(),
        public_key_der: public.spki(),
        public_key_pem: public.pem(),
        created_at: Some(timestamp(job.created_at)),
        expires_at: Some(timestamp(job.expires_at)),
        imported_key: imported.map_or_default(|key| key.info.name.to_string()),
        reusable: job.later.is_reusable,
        imported_version: job.used.map_or(0, |(_, version)| version.0),
    })
}

/// What the caller imports: a new key, the next version of a key, or the material of a lent key.
enum Asked {
    Key(Box<KeySpec>),
    Version(KeyName),
    Loan(KeyName, Option<TimeMs>),
}

/// The place that material is bound to.
struct Destination {
    target: ImportTarget,
    bound: VersionPlace,
}

impl KeyApi {
    pub(super) async fn create_import_job(
        &self,
        caller: &Caller,
        asked: wire::CreateImportJobRequest,
    ) -> Result<wire::ImportJob, ServiceError> {
        let context = &self.0;
        let (keyring, method) = (keyring(&asked.keyring)?, method(asked.method)?);
        let protection = convert::protection(asked.protection)?;
        let lives = lifetime(asked.lifetime)?;
        let end = self.clock_time(caller).await?.0 + lives.as_ms() + IMPORT_END_MARGIN_MS;
        let id = ImportJobId::new(context.env.entropy.draw(), TimeMs(end));
        let unsealed = context.unsealed()?;
        let [best, ..] = ImportMethod::ALL;
        let method = unsealed.import_method(method, protection);
        let mut new = NewImportJob {
            id,
            keyring,
            method: method.as_ref().map_or(best, |method| *method),
            lives,
            set: unsealed.set(),
            wrapped: Wrapped::nothing(),
            public: Box::default(),
            protection,
            later: Later(JobFields {
                is_reusable: asked.reusable,
                later: Later::default(),
            }),
        };
        let replica = context.replica.get()?;
        let asked = Change::CreateImportJob(Box::new(new.clone()));
        if context.authorise(caller, &asked).await?.is_none() {
            method?;
            let by = &caller.asker();
            let pair = unsealed.import_pair(id, new.method, protection, by);
            (new.wrapped, new.public) = pair.await?;
        }
        let change = Change::CreateImportJob(Box::new(new));
        let written = match context.write_here(caller, change).await {
            Err(ServiceError::Refused(Refusal::Conflict)) => {
                return Err(context.root_key_replaced());
            }
            written => written?,
        };
        // If the request was repeated, this is the job of the first request.
        let Written::ImportJob(id) = written else {
            return Err(ServiceError::Outdated);
        };
        replica.with_state(|state| {
            let job = state.keys().import_job(id);
            wire_job(state, id, job.ok_or(Refusal::ImportJobNotFound(id))?)
        })
    }

    /// By most clocks. Unlike recorded time, no single node can set it. A node that has just started must first hear them.
    async fn clock_time(&self, caller: &Caller) -> Result<TimeMs, ServiceError> {
        loop {
            if let Some(time) = self.0.replica.get()?.time() {
                return Ok(time);
            }
            if Instant::now() + PROPOSAL_PAUSE_MAX >= caller.deadline {
                let why = "this node does not know the time yet".to_owned();
                return Err(ServiceError::NoQuorum { why });
            }
            sleep(PROPOSAL_PAUSE_MIN).await;
        }
    }

    /// The state does not prove that a job lives: a node's identity is enough to create it again from an old log entry.
    pub(super) async fn check_not_ended(
        &self,
        caller: &Caller,
        id: ImportJobId,
    ) -> Result<(), ServiceError> {
        let at = id.end();
        if at <= self.clock_time(caller).await? {
            return Err(Refusal::ImportJobExpired { id, at }.into());
        }
        Ok(())
    }

    pub(super) async fn get_import_job(
        &self,
        caller: &Caller,
        asked: wire::GetImportJobRequest,
    ) -> Result<wire::ImportJob, ServiceError> {
        let id = job_id(&asked.import_job_id)?;
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.read(caller, consistency).await?;
        replica.with_state(|state| {
            let job = state.keys().import_job(id);
            let job = job.ok_or(Refusal::ImportJobNotFound(id))?;
            let target = conclave_core::Target::keyring(job.keyring.as_str());
            caller.may(state, Permission::ReadKey, target)?;
            wire_job(state, id, job)
        })
    }

    pub(super) async fn list_import_jobs(
        &self,
        caller: &Caller,
        asked: wire::ListImportJobsRequest,
    ) -> Result<wire::ListImportJobsResponse, ServiceError> {
        let wanted = if asked.keyring.is_empty() {
            None
        } else {
            Some(keyring(&asked.keyring)?)
        };
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.read(caller, consistency).await?;
        let list = |state: &State| {
            let seen = |job: &ImportJob| {
                let target = conclave_core::Target::keyring(job.keyring.as_str());
                wanted
                    .as_ref()
                    .is_none_or(|keyring| *keyring == job.keyring)
                    && caller.may(state, Permission::ReadKey, target).is_ok()
            };
            let jobs = state.keys().import_jobs().filter(|(_, job)| seen(job));
            let jobs = jobs.map(|(id, job)| wire_job(state, id, job));
            Ok(wire::ListImportJobsResponse {
                import_jobs: jobs.collect::<Result<_, _>>()?,
            })
        };
        parallel::long(&caller.asker(), || replica.with_state(list)).await?
    }

    pub(super) async fn import_key(
        &self,
        caller: &Caller,
        asked: wire::ImportKeyRequest,
    ) -> Result<wire::Key, ServiceError> {
        let job = job_id(&asked.import_job_id)?;
        let wrapped = asked.wrapped_key;
        if !(1..=IMPORTED_BYTES_MAX).contains(&wrapped.len()) {
            let rule = format!("1 to {IMPORTED_BYTES_MAX} bytes");
            return Err(ServiceError::invalid("wrapped_key", rule));
        }
        let expected = asked.expected.map(ExpectedVersion::of).transpose()?;
        if expected.is_some() && !matches!(asked.target, Some(Target::VersionOf(_))) {
            return Err(ServiceError::invalid(
                "expected",
                "give it only with `version_of`",
            ));
        }
        let mut has_aes_key = true;
        let target = match asked.target {
            Some(Target::Key(key)) => Asked::Key(Box::new(convert::key_spec(key)?)),
            Some(Target::VersionOf(name)) => Asked::Version(self.0.key_name(caller, &name).await?),
            Some(Target::Loan(loan)) => {
                has_aes_key = !loan.without_aes_key;
                let until = loan.expires_at.map(convert::time).transpose();
                let until =
                    until.map_err(|_| ServiceError::invalid("expires_at", "must be after 1970"));
                Asked::Loan(self.0.key_name(caller, &loan.name).await?, until?)
            }
            Some(Target::SameAs(version)) => {
                return self.compare(caller, job, version, &wrapped).await;
            }
            None => {
                return Err(ServiceError::invalid(
                    "target",
                    "give `key`, `version_of`, `loan` or `same_as`",
                ));
            }
        };
        self.take_in(caller, job, (target, expected), (&wrapped, has_aes_key))
            .await
    }

    /// The material is bound to its version number. If a rotation takes this number first, the material is
    /// wrapped again for the next one, unless the caller expects this number.
    async fn take_in(
        &self,
        caller: &Caller,
        job: ImportJobId,
        (target, expected): (Asked, Option<ExpectedVersion>),
        (wrapped, has_aes_key): (&[u8], bool),
    ) -> Result<wire::Key, ServiceError> {
        let digest = sha256(wrapped);
        let context = &self.0;
        let change = |target: ImportTarget, material: Material| Change::Import {
            job,
            target,
            material: Box::new(material),
            digest,
        };
        let asked = change(self.place(&target)?.target, Wrapped::nothing().into());
        if let Some(earlier) = context.authorise(caller, &asked).await? {
            return self.key_of(earlier);
        }
        for _ in 0..WRITE_CONFLICTS_MAX {
            let replica = context.replica.get()?;
            context.catch_up(&replica, caller.deadline).await?;
            let mut place = self.place(&target)?;
            if let Some(expected) = expected {
                expected.check(place.target.name(), place.bound)?;
            }
            convert::approved(place.bound.algorithm, conclave_crypto::is_fips())?;
            let material = self.material(caller, job, &place, (wrapped, has_aes_key));
            let material = material.await?;
            if let ImportTarget::Loan { loan, .. } = &mut place.target {
                loan.fingerprint = context.unsealed()?.fingerprint(place.bound, &material)?;
            }
            let import = self.without_refused_material(caller, change(place.target, material))?;
            match context.write(caller, import).await {
                Err(ServiceError::Refused(Refusal::Conflict)) => {}
                answer => return self.key_of(answer?),
            }
        }
        Err(ServiceError::Contended)
    }

    /// `apply` then says why it refuses, or makes the proposal.
    fn without_refused_material(
        &self,
        caller: &Caller,
        mut import: Change,
    ) -> Result<Change, ServiceError> {
        let replica = self.0.replica.get()?;
        let now = replica.time().unwrap_or_default();
        if !replica.with_state(|state| state.takes_material(&caller.principal, &import, now))
            && let Change::Import { material, .. } = &mut import
            && material.later.import.is_some()
        {
            material.wrapped = Wrapped::nothing();
        }
        Ok(import)
    }

    pub(super) async fn remove_key_material(
        &self,
        caller: &Caller,
        asked: wire::RemoveKeyMaterialRequest,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        self.key_of(
            self.0
                .write(caller, Change::RemoveMaterial { name })
                .await?,
        )
    }

    fn place(&self, asked: &Asked) -> Result<Destination, ServiceError> {
        let context = &self.0;
        match asked {
            Asked::Key(spec) => {
                let id = KeyId::of_random(context.env.entropy.draw());
                let set = context.unsealed()?.set();
                let spec = (**spec).clone();
                let first = |state: &State| VersionPlace::first(id, &spec, state);
                let bound = context.replica.get()?.with_state(first);
                let target = ImportTarget::Key { spec, id, set };
                Ok(Destination { target, bound })
            }
            Asked::Version(name) => {
                let bound = self.next_version(name)?;
                let (name, id, version) = (name.clone(), bound.id, bound.version);
                let target = ImportTarget::Version { name, id, version };
                Ok(Destination { target, bound })
            }
            Asked::Loan(name, until) => {
                let bound = VersionPlace {
                    version: VersionNumber(1),
                    ..self.next_version(name)?
                };
                let loan = Loan {
                    until: *until,
                    ..Loan::default()
                };
                let (name, id) = (name.clone(), bound.id);
                let target = ImportTarget::Loan { name, id, loan };
                Ok(Destination { target, bound })
            }
        }
    }

    fn next_version(&self, name: &KeyName) -> Result<VersionPlace, ServiceError> {
        let unsealed = self.0.unsealed()?;
        let next = |state: &State| Some(unsealed.next_place(state.keys().get(name)?, state));
        let found = self.0.replica.get()?.with_state(next).transpose()?;
        // A caller without permission must not learn whether the key exists, so `apply` decides.
        Ok(found.unwrap_or(VersionPlace {
            id: KeyId::default(),
            version: VersionNumber(1),
            algorithm: Algorithm::Aes256Gcm,
            protection: Protection::Software,
            is_locked_in: false,
            hsm_kek: None,
            level: self.0.level()?,
        }))
    }

    /// Unwraps the material and wraps it for its place. If the job cannot be used, returns a placeholder:
    /// `apply` will refuse the request and say why.
    async fn material(
        &self,
        caller: &Caller,
        id: ImportJobId,
        place: &Destination,
        (wrapped, has_aes_key): (&[u8], bool),
    ) -> Result<Material, ServiceError> {
        let (context, bound) = (&self.0, place.bound);
        let replica = context.replica.get()?;
        let now = self.clock_time(caller).await?;
        let job = replica.with_state(|state| {
            let job = state.keys().import_job(id)?;
            let lives = job.expires_at > state.time().max(now);
            let of_keyring = job.keyring == place.target.name().keyring();
            let fits = job.protection == bound.protection;
            // No erasure follows a refusal, so refused material would stay in the log.
            let is_refused = matches!(&place.target, ImportTarget::Loan { name, loan, .. } if state.check_loan(name, loan, now).is_err());
            (lives && of_keyring && fits && !is_refused).then(|| job.clone())
        });
        let Some((job, private)) = job.and_then(|job| Some((job.clone(), job.wrapped?))) else {
            return Ok(Wrapped::nothing().into());
        };
        self.check_not_ended(caller, id).await?;
        // The first part of any other wrapped key would pass as such material, and that part is its AES key.
        if job.later.is_reusable && !has_aes_key {
            return Err(ServiceError::invalid(
                "without_aes_key",
                "it needs an import job that is not reusable",
            ));
        }
        let unsealed = context.unsealed()?;
        let imported = Imported {
            id,
            job: &job,
            private: &private,
            wrapped,
            has_aes_key,
            asker: &caller.asker(),
        };
        Ok(unsealed
            .import(imported, place.target.name(), bound)
            .await?)
    }
}
