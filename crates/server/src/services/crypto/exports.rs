//! Exports of keys: for people, and for the bridge to clouds.

use super::{CryptoApi, check_bytes};
use crate::callers::{Caller, parallel};
use crate::error::ServiceError;
use crate::limits::{
    ATTESTATION_BYTES_MAX, ATTESTATION_CERTIFICATES_MAX, ATTESTATION_PEM_BYTES_MAX,
};
use crate::services::{clouds, convert};
use crate::uses::{Chosen, Delivery, Export, Named, Recipient};
use conclave_core::access::ApprovalStep;
use conclave_core::clouds::{Cloud, CloudTarget, Trust};
use conclave_core::limits::CLOUD_NAME_BYTES_MAX;
use conclave_core::{Change, Feature, PrincipalName, Refusal, State, sha256};
use conclave_crypto::attestation::Attestation;
use conclave_crypto::oaep::EncryptingKey;
use conclave_crypto::{OaepHash, PublicKey};
use conclave_proto::v1::ReadConsistency::Linearizable;
use conclave_proto::v1::{self as wire, ExportMethod, export_key_request::To};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

impl CryptoApi {
    pub(super) async fn export_key(
        &self,
        caller: &Caller,
        asked: wire::ExportKeyRequest,
    ) -> Result<wire::ExportKeyResponse, ServiceError> {
        let context = convert::context(asked.context.clone())?;
        let method =
            ExportMethod::try_from(asked.method).map_err(|_| convert::unknown("method"))?;
        let (key, mut delivery) = (self.named(caller, &asked.key, asked.version).await?, None);
        let recipient = match &asked.to {
            None => {
                return Err(ServiceError::invalid(
                    "to",
                    "give `public_key` or `wrapping_key`",
                ));
            }
            Some(To::WrappingKey(_))
                if method != ExportMethod::Unspecified || !asked.target.is_empty() =>
            {
                return Err(ServiceError::invalid(
                    "wrapping_key",
                    "cannot be used with `method` or `target`",
                ));
            }
            Some(To::WrappingKey(name)) => Recipient::Key(self.0.key_name(caller, name).await?),
            Some(To::PublicKey(_)) if !context.is_empty() => {
                let rule = "can be used only with `wrapping_key`: RSA cannot bind a context";
                return Err(ServiceError::invalid("context", rule));
            }
            Some(To::PublicKey(der)) => {
                let refused = |error| ServiceError::invalid("public_key", error);
                let public = PublicKey::from_spki(der).map_err(refused)?;
                let hash = if method == ExportMethod::RsaAesSha1 {
                    OaepHash::Sha1
                } else {
                    OaepHash::Sha256
                };
                let encrypting = EncryptingKey::new(&public)
                    .map_err(refused)?
                    .with_hash(hash);
                if !asked.target.is_empty() {
                    delivery = Some(Box::pin(self.delivery(caller, &asked, &key, &public)).await?);
                }
                Recipient::Public {
                    key: encrypting,
                    sha256: sha256(der),
                    without_aes_key: method == ExportMethod::RsaOaepSha256,
                }
            }
        };
        self.export(
            caller,
            Export {
                key,
                recipient,
                context,
                delivery,
            },
        )
        .await
    }

    /// Checks the wrapping key. The use itself refuses, so that the audit log has the refusal.
    async fn delivery(
        &self,
        caller: &Caller,
        asked: &wire::ExportKeyRequest,
        key: &Named,
        public: &PublicKey,
    ) -> Result<Delivery, ServiceError> {
        let (target, attestation) = (
            clouds::target_name(&asked.target)?,
            asked.attestation.clone().unwrap_or_default(),
        );
        let version = key
            .version
            .ok_or_else(|| ServiceError::invalid("version", "is needed with `target`"))?;
        let certificates = check_attestation(&attestation)?;
        let checked = self
            .0
            .read(caller, Linearizable)
            .await?
            .with_state(|state: &State| {
                state.require(Feature::Clouds)?;
                let is_due = state
                    .decide_delivery(&caller.call(state), &key.name, version, &target)
                    .is_ok();
                Ok::<_, Refusal>(
                    state
                        .clouds()
                        .target(&target)
                        .ok()
                        .filter(|it| is_due && it.target.revision.0 == asked.target_revision)
                        .map(|it| it.target.clone()),
                )
            })?;
        let verdict = match &checked {
            Some(it) => {
                parallel::long(&caller.asker(), || {
                    check_trust(it, &caller.principal, public, (&attestation, &certificates))
                })
                .await?
            }
            None => Err("the target has just changed"),
        };
        Ok(Delivery {
            target,
            checked,
            verdict,
        })
    }

    async fn export(
        &self,
        caller: &Caller,
        export: Export,
    ) -> Result<wire::ExportKeyResponse, ServiceError> {
        let answer = |wrapped_key, (out, under): &(Chosen, Option<Chosen>)| {
            let under = under.as_ref();
            wire::ExportKeyResponse {
                wrapped_key,
                key: out.name.to_string(),
                version: out.number.0,
                wrapping_key: under.map_or_default(|it| it.name.to_string()),
                wrapping_version: under.map_or(0, |it| it.number.0),
            }
        };
        let first = self.0.run_one(caller, &export, answer).await;
        let Err(ServiceError::Unapproved(wanted)) = first else {
            return first;
        };
        // This makes the proposal, and fails with its id. It succeeds only if this node did not know of the approval yet.
        Box::pin(
            self.0
                .write_here(caller, Change::Approval(ApprovalStep::Export(wanted))),
        )
        .await?;
        self.0.run_one(caller, &export, answer).await
    }
}

/// Returns the certificates in DER.
fn check_attestation(it: &wire::Attestation) -> Result<Vec<Vec<u8>>, ServiceError> {
    check_bytes("statement", &it.statement, ATTESTATION_BYTES_MAX)?;
    if it.import_job.len() > CLOUD_NAME_BYTES_MAX || it.import_job.contains('/') {
        return Err(ServiceError::invalid(
            "import_job",
            "must be the last part of a resource name",
        ));
    }
    let pem = it.certificates.as_bytes();
    check_bytes("certificates", pem, ATTESTATION_PEM_BYTES_MAX)?;
    let all: Option<Vec<_>> = CertificateDer::pem_slice_iter(pem)
        .map(|it| Some(it.ok()?.to_vec()))
        .collect();
    all.filter(|it| it.len() <= ATTESTATION_CERTIFICATES_MAX)
        .ok_or_else(|| {
            let rule =
                format!("must be at most {ATTESTATION_CERTIFICATES_MAX} certificates in PEM");
            ServiceError::invalid("certificates", rule)
        })
}

fn check_trust(
    target: &CloudTarget,
    caller: &PrincipalName,
    key: &PublicKey,
    (it, certificates): (&wire::Attestation, &[Vec<u8>]),
) -> Result<(), &'static str> {
    match (&target.trust, &target.cloud) {
        (Trust::Bridge(name), _) if name == caller => Ok(()),
        (Trust::Bridge(_), _) => Err("the target trusts another bridge"),
        (Trust::Key(hash), _) if *hash == sha256(&key.spki()) => Ok(()),
        (Trust::Key(_), _) => Err("the target names another key"),
        (
            Trust::Roots(roots),
            Cloud::Google {
                project,
                region,
                key_ring,
            },
        ) => {
            let job = format!(
                "projects/{project}/locations/{region}/keyRings/{key_ring}/importJobs/{}",
                it.import_job
            );
            Attestation {
                statement: &it.statement,
                certificates,
            }
            .verify(roots, key, &job)
        }
        (Trust::Nobody | Trust::Roots(_), _) => Err("the target takes no keys"),
    }
}
