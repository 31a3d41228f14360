//! Imports key material straight into the HSM. No node ever has this material in clear.

use super::{Unsealed, VersionPlace, finish, pair_inside};
use crate::error::KeystoreError;
use crate::limits::HSM_PLACES_LONG;
use conclave_core::{ImportJob, ImportJobId, ImportMethod, Later, Material, Protection, Wrapped};
use conclave_crypto::import::takes;
use conclave_env::waiting::Asker;
use conclave_env::{HsmError, HsmKeyKind, Turn};

/// Material that a caller has wrapped for an import job.
#[derive(Clone, Copy)]
pub struct Imported<'a> {
    pub id: ImportJobId,
    pub job: &'a ImportJob,
    /// The job's private key.
    pub private: &'a Wrapped,
    pub wrapped: &'a [u8],
    /// Otherwise RSA has encrypted the material itself.
    pub has_aes_key: bool,
    pub asker: &'a Asker,
}

/// The kind of HSM key that unwraps with a method.
fn transport(method: ImportMethod) -> HsmKeyKind {
    let (size, hash) = method.rsa();
    HsmKeyKind::RsaUnwrap(size, hash)
}

impl Unsealed {
    /// The requested method, or the best one that the HSM offers.
    pub fn import_method(
        &self,
        asked: Option<ImportMethod>,
        protection: Protection,
    ) -> Result<ImportMethod, KeystoreError> {
        let [best, ..] = ImportMethod::ALL;
        if protection == Protection::Software {
            return Ok(asked.unwrap_or(best));
        }
        let is_probed =
            |kind| HsmKeyKind::RSA_UNWRAP.contains(&kind) && self.keystore.hsm.offers(kind);
        let offered = |method: &ImportMethod| is_probed(transport(*method));
        let offered: Vec<_> = ImportMethod::ALL.into_iter().filter(offered).collect();
        let chosen = asked.or(offered.first().copied());
        if let Some(method) = chosen.filter(|method| offered.contains(method)) {
            return Ok(method);
        }
        let names: Vec<_> = offered.into_iter().map(ImportMethod::as_str).collect();
        let instead = if names.is_empty() {
            "it cannot import any keys, choose protection SOFTWARE".to_owned()
        } else {
            format!("choose {}, or protection SOFTWARE", names.join(" or "))
        };
        Err(KeystoreError::MethodNotOffered {
            hsm: self.keystore.hsm.description(),
            method: asked.unwrap_or(best).as_str(),
            instead,
        })
    }

    /// The key pair of an import job, made in the HSM: the private half wrapped, and the public half in DER.
    pub(super) async fn import_pair_inside(
        &self,
        id: ImportJobId,
        method: ImportMethod,
        turn: Turn,
    ) -> Result<(Wrapped, Box<[u8]>), KeystoreError> {
        let kind = transport(method);
        let kek = self.hsm_kek()?;
        let pair = pair_inside(self.keystore.hsm.clone(), kek, kind, turn).await?;
        let binding = self.job_binding(id, method, Protection::Hsm);
        let wrapped = self.wrap_inside(&binding, Some(&pair.public), &pair.private)?;
        Ok((wrapped, pair.public.into_boxed_slice()))
    }

    /// Takes material that was wrapped for an import job, and wraps it for a version. [`KeystoreError::Tampered`] is
    /// about the job's own key, and [`KeystoreError::WrappedKeyInvalid`] about the material. Also returns bytes that are the
    /// same for each import of this material: its public half, or the material under the HSM's KEK.
    pub(super) async fn import_inside(
        &self,
        imported: Imported<'_>,
        place: VersionPlace,
    ) -> Result<(Material, Vec<u8>), KeystoreError> {
        let Imported {
            id,
            job,
            private,
            wrapped,
            asker,
            ..
        } = imported;
        let algorithm = place.algorithm;
        let kind = self.offered(algorithm)?;
        if !self.keystore.hsm.imports(kind) {
            return Err(KeystoreError::NotImported {
                hsm: self.keystore.hsm.description(),
                algorithm: algorithm.as_str(),
            });
        }
        let method = self.import_method(Some(job.method), Protection::Hsm)?;
        let tampered = || KeystoreError::Tampered {
            key: format!("import job {id}"),
            version: 1,
        };
        let binding = self.job_binding(id, method, Protection::Hsm);
        let private = self
            .unwrap_inside(&binding, Some(&job.public), private)?
            .ok_or_else(tampered)?;
        let (hsm, kek) = (self.keystore.hsm.clone(), self.hsm_kek()?);
        let (wrapped, under) = (wrapped.to_vec(), self.hsm_kek_named(place.hsm_kek)?);
        let turn = self.turn_at_hsm(asker, HSM_PLACES_LONG).await?;
        let importing = finish(async move {
            let _turn = turn;
            let key = match hsm.unwrap(kek, private.expose(), transport(method)).await {
                Err(HsmError::Refused { .. }) => return Ok(None),
                key => key?,
            };
            let imported = hsm.import_wrapped(key, under, &wrapped, kind).await;
            hsm.destroy(key).await?;
            Ok(Some(imported))
        });
        let imported = importing.await?.ok_or_else(tampered)?;
        let is_refused = |error: &HsmError| matches!(error, HsmError::Refused { .. });
        let invalid = || KeystoreError::WrappedKeyInvalid {
            algorithm: algorithm.as_str(),
            takes: takes(algorithm, Protection::Hsm),
        };
        let imported = imported.map_err(|e| if is_refused(&e) { invalid() } else { e.into() })?;
        let binding = self.new_binding(place);
        let same = imported
            .public
            .as_ref()
            .unwrap_or(&imported.wrapped)
            .clone();
        let public = imported.public.as_deref();
        let wrapped = self.wrap_inside(&binding, public, &imported.wrapped)?;
        let material = Material {
            wrapped: wrapped.under_hsm_kek(place.hsm_kek),
            public: imported.public.map(Vec::into_boxed_slice),
            later: Later::default(),
        };
        Ok((material, same))
    }
}
