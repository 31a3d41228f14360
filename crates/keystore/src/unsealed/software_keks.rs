//! The software KEK wraps all stored key material. For protection HSM, it wraps what the HSM has wrapped: an HSM cannot re-wrap
//! its keys, but a node can replace this outer layer. While the KEK is rotated, a node has two (docs/adr/0027).

use super::keks::{tampered, unwrap_checked};
use super::place::locked_in;
use super::{SOFTWARE_KEK, Unsealed, bind_public};
use crate::error::{KeystoreError, failed};
use crate::keystore::keep_from_swap;
use conclave_core::{Custody, Feature, KekNumber, KeyInfo, Level, VersionNumber, Wrapped};
use conclave_crypto::{Binding, PrivateMaterial, SoftwareKek, wrap};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct SoftwareKeks {
    by_number: BTreeMap<KekNumber, SoftwareKek>,
    /// For new material.
    wrapping: KekNumber,
}

impl Unsealed {
    /// Unwraps the software KEKs of `custody` that this node lacks, and wipes older ones. `custody` must have this node's root key.
    pub async fn follow(
        &self,
        custody: &Custody,
        wrapping: KekNumber,
    ) -> Result<(), KeystoreError> {
        self.check_signers(custody).await?;
        let newest = &custody.wrapped.software_kek;
        let oldest = custody.old_kek().unwrap_or(newest);
        // The anchor does not cover the old KEK, so it must never count as the newer one.
        if custody.old_kek().is_some_and(|old| old.kek >= newest.kek) {
            return Err(tampered(SOFTWARE_KEK, oldest));
        }
        for part in [oldest, newest] {
            if !self.software.read().by_number.contains_key(&part.kek) {
                let place = (self.cluster, self.generation, SOFTWARE_KEK);
                let kek = SoftwareKek::new(
                    unwrap_checked(&*self.keystore.hsm, self.keks, &self.integrity, place, part)
                        .await?,
                );
                keep_from_swap(kek.expose());
                self.software.write().by_number.insert(part.kek, kek);
            }
        }
        self.wrap_with(wrapping);
        self.software
            .write()
            .by_number
            .retain(|number, _| *number >= oldest.kek);

        Ok(())
    }

    /// Never goes back to an older KEK.
    pub fn wrap_with(&self, number: KekNumber) {
        let mut keks = self.software.write();
        keks.wrapping = keks.wrapping.max(number);
    }

    /// The AEAD binds the place, so no separate tag is needed.
    pub(super) fn wrap(
        &self,
        binding: &Binding<'_>,
        material: &[u8],
    ) -> Result<Wrapped, KeystoreError> {
        let material = PrivateMaterial::from_slice(material).map_err(failed)?;
        let nonce = self.keystore.entropy.draw();
        let keks = self.software.read();
        let blob = wrap::wrap_private(keks.get(keks.wrapping)?, nonce, binding, &material);
        Ok(Wrapped {
            kek: keks.wrapping,
            blob,
            tag: Vec::new(),
        })
    }

    /// `None` if somebody has changed the material, or moved it to another key or version.
    pub(super) fn unwrap(
        &self,
        binding: &Binding<'_>,
        wrapped: &Wrapped,
    ) -> Result<Option<PrivateMaterial>, KeystoreError> {
        Ok(self
            .unwrap_either(binding, wrapped)?
            .map(|(_, material)| material))
    }

    /// Unwraps material whether it is locked in or not, and says which binding it has.
    pub(super) fn unwrap_either<'a>(
        &self,
        binding: &Binding<'a>,
        wrapped: &Wrapped,
    ) -> Result<Option<(Binding<'a>, PrivateMaterial)>, KeystoreError> {
        for binding in locked_in(binding).into_iter().chain([*binding]) {
            if let Some(material) = self.unwrap_exactly(&binding, wrapped)? {
                return Ok(Some((binding, material)));
            }
        }
        Ok(None)
    }

    pub(super) fn unwrap_exactly(
        &self,
        binding: &Binding<'_>,
        wrapped: &Wrapped,
    ) -> Result<Option<PrivateMaterial>, KeystoreError> {
        let keks = self.software.read();
        Ok(wrap::unwrap_private(keks.get(wrapped.kek)?, binding, &wrapped.blob).ok())
    }

    /// For a key that the HSM has wrapped. The tag binds its public half, which the node cannot compute.
    pub(super) fn wrap_inside(
        &self,
        binding: &Binding<'_>,
        public: Option<&[u8]>,
        blob: &[u8],
    ) -> Result<Wrapped, KeystoreError> {
        let tag = wrap::bind_tag(&self.integrity, &bind_public(binding, public), blob).to_vec();
        Ok(Wrapped {
            tag,
            ..self.wrap(binding, blob)?
        })
    }

    pub(super) fn unwrap_inside(
        &self,
        binding: &Binding<'_>,
        public: Option<&[u8]>,
        wrapped: &Wrapped,
    ) -> Result<Option<PrivateMaterial>, KeystoreError> {
        let place = bind_public(binding, public);
        let is_bound = |blob: &PrivateMaterial| {
            wrap::verify_tag(&self.integrity, &place, blob.expose(), wrapped.hmac()).is_ok()
        };
        Ok(self.unwrap(binding, wrapped)?.filter(is_bound))
    }

    /// Also locks in the versions of level 1, whose binding does not say that their key is not exportable.
    pub fn rewrap(
        &self,
        (key, number): (&KeyInfo, VersionNumber),
        old: &Wrapped,
        level: Level,
    ) -> Result<Wrapped, KeystoreError> {
        let tampered = || KeystoreError::tampered(&key.name, number);
        let binding = self.binding(key.id, number, key.algorithm, key.protection);
        let (binding, material) = self.unwrap_either(&binding, old)?.ok_or_else(tampered)?;
        let locks_in = !key.exportable && level.has(Feature::LockedInKeys);
        let binding = locked_in(&binding).filter(|_| locks_in).unwrap_or(binding);
        let new = self.wrap(&binding, material.expose())?;
        // The new blob replaces the only copy of the key.
        self.unwrap_exactly(&binding, &new)?.ok_or_else(tampered)?;
        Ok(Wrapped {
            tag: old.tag.clone(),
            ..new
        })
    }
}

impl SoftwareKeks {
    fn get(&self, number: KekNumber) -> Result<&SoftwareKek, KeystoreError> {
        self.by_number
            .get(&number)
            .ok_or(KeystoreError::KekMissing(number))
    }
}
