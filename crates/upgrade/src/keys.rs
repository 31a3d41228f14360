//! Opens the keys of format 1, and wraps them as docs/internals/format/wrap.md says. Each key is checked on its way.

use crate::format1::Custody;
use anyhow::{Context as _, Result};
use conclave_core::{
    ClusterId, KeyInfo, KeyVersion, Protection, RootWrapped, VersionNumber, Wrapped,
};
use conclave_crypto::wrap::{self, HSM_KEK_BYTES};
use conclave_crypto::{
    AuditSigningSeed, Binding, IntegrityKey, KekBinding, KeyMaterial, RootKey, Secret, SoftwareKek,
    kwp,
};
use conclave_env::Entropy;
use conclave_keystore::{UnderRoot, locked_in};

pub(crate) struct Keks {
    cluster: ClusterId,
    software: SoftwareKek,
    integrity: IntegrityKey,
    old_hsm: KeyMaterial,
    /// For secret keys, and for private keys.
    new_hsm: [KeyMaterial; 2],
}

impl Keks {
    /// Also returns the keys under the root key, in today's form. Only the HSM KEK is new: the old one wrapped all kinds of keys,
    /// and an unsealed HSM let it out (docs/adr/0017).
    pub(crate) fn open(
        root_key: &RootKey,
        cluster: ClusterId,
        custody: &Custody,
        entropy: &dyn Entropy,
    ) -> Result<(Self, RootWrapped)> {
        let (generation, old) = (custody.generation, &custody.wrapped);
        let wrapper = KeyMaterial::from_slice(root_key.expose())?;
        let unwrap = |part: &Wrapped| {
            anyhow::Ok(Secret::<32>::from_slice(
                kwp::unwrap(&wrapper, &part.blob)?.expose(),
            )?)
        };
        let integrity = || {
            unwrap(&old.integrity_key)
                .map(IntegrityKey::new)
                .context("the integrity key does not open")
        };
        let open = |kind, part: &Wrapped| {
            let place = KekBinding {
                cluster,
                kind,
                number: part.kek,
                generation,
            };
            let problem = || format!("the {kind} does not open");
            wrap::verify_tag(&integrity()?, &place.encode(), &part.blob, &part.tag)
                .with_context(problem)?;
            unwrap(part).with_context(problem)
        };
        let new = UnderRoot {
            cluster,
            generation,
            root_key,
            integrity: integrity()?,
            software_kek: (
                old.software_kek.kek,
                open("software KEK", &old.software_kek)?,
            ),
            audit_seed: AuditSigningSeed::new(open("audit signing key", &old.audit_signing_key)?),
            hsm_kek: Secret::<HSM_KEK_BYTES>::from_fn(|bytes| entropy.fill(bytes)),
        };
        let (first, second) = new.hsm_kek.expose().split_at(HSM_KEK_BYTES / 2);
        let keks = Self {
            cluster,
            software: SoftwareKek::from_slice(new.software_kek.1.expose())?,
            integrity: integrity()?,
            old_hsm: KeyMaterial::new(open("HSM KEK", &old.hsm_kek)?),
            new_hsm: [
                KeyMaterial::from_slice(first)?,
                KeyMaterial::from_slice(second)?,
            ],
        };
        Ok((keks, new.wrap(entropy)?))
    }

    pub(crate) fn rewrap(
        &self,
        key: &KeyInfo,
        number: VersionNumber,
        version: &mut KeyVersion,
        entropy: &dyn Entropy,
    ) -> Result<()> {
        let Some(wrapped) = &mut version.wrapped else {
            return Ok(());
        };
        let binding = Binding {
            cluster: self.cluster,
            key: key.id,
            version: number,
            algorithm: key.algorithm.as_str(),
            protection: key.protection.as_str(),
            purpose: key.algorithm.purpose().as_str(),
        };
        let inner = match key.protection {
            Protection::Software => wrap::unwrap_private(&self.software, &binding, &wrapped.blob)?,
            Protection::Hsm => {
                let place = [
                    &binding.encode(),
                    version.public.as_deref().unwrap_or_default(),
                ]
                .concat();
                wrap::verify_tag(&self.integrity, &place, &wrapped.blob, &wrapped.tag)?;
                let kek = &self.new_hsm[usize::from(version.public.is_some())];
                let blob = kwp::wrap(kek, &kwp::unwrap(&self.old_hsm, &wrapped.blob)?)?;
                wrapped.tag = wrap::bind_tag(&self.integrity, &place, &blob).to_vec();
                conclave_crypto::PrivateMaterial::from_slice(&blob)?
            }
        };
        let binding = locked_in(&binding)
            .filter(|_| !key.exportable)
            .unwrap_or(binding);
        wrapped.blob = wrap::wrap_private(&self.software, entropy.draw(), &binding, &inner);
        Ok(())
    }
}
