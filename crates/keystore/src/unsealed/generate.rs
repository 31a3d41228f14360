//! Makes the material of new key versions.

use super::pairs::PairKind;
use super::{Unsealed, VersionPlace, pair_inside};
use crate::error::KeystoreError;
use crate::limits::HSM_PLACES_LONG;
use crate::parallel::turn_at_primes;
use conclave_core::algorithm::Mechanism;
use conclave_core::{Algorithm, Feature, Later, Material, Protection};
use conclave_crypto::Secret;
use conclave_env::Turn;
use conclave_env::waiting::Asker;

/// Whether new keys take seconds, and are made one at a time.
pub fn is_made_of_primes(algorithm: Algorithm) -> bool {
    PairKind::of(algorithm).is_some_and(PairKind::is_of_primes)
}

fn symmetric_bytes(place: VersionPlace) -> usize {
    match (
        place.algorithm.mechanism(),
        place.level.has(Feature::LongHmacKeys),
    ) {
        (Mechanism::Aes128Gcm, _) => 16,
        (Mechanism::Mac(hash), true) => hash.bytes(),
        _ => 32,
    }
}

impl Unsealed {
    /// Waits for a turn at the source of a new key: primes, or the HSM's randomness.
    pub(super) async fn turn_to_draw(
        &self,
        algorithm: Algorithm,
        asker: &Asker,
    ) -> Result<Turn, KeystoreError> {
        if is_made_of_primes(algorithm) {
            Ok(turn_at_primes(asker).await?)
        } else {
            self.turn_at_hsm(asker, HSM_PLACES_LONG).await
        }
    }

    /// Makes material for a new version.
    pub async fn generate(
        &self,
        place: VersionPlace,
        asker: &Asker,
    ) -> Result<Material, KeystoreError> {
        let (algorithm, protection) = (place.algorithm, place.protection);
        let turn = self.turn_to_draw(algorithm, asker).await?;
        let binding = self.new_binding(place);

        let mut public = None;
        let wrapped = match (protection, PairKind::of(algorithm)) {
            (Protection::Software, Some(kind)) => {
                let (private, spki) = kind.generate(&self.keystore).await?;
                public = Some(spki.into_boxed_slice());
                self.wrap(&binding, private.expose())?
            }
            (Protection::Software, None) => {
                let material: Secret<64> = self.keystore.random(b"conclave/1/key-material").await?;
                self.wrap(&binding, &material.expose()[..symmetric_bytes(place)])?
            }
            (Protection::Hsm, _) => {
                let kind = self.offered(algorithm)?;
                let kek = self.hsm_kek_named(place.hsm_kek)?;
                let blob = if kind.is_pair() {
                    let pair = pair_inside(self.keystore.hsm.clone(), kek, kind, turn).await?;
                    public = Some(pair.public.into_boxed_slice());
                    pair.private
                } else {
                    self.keystore.hsm.generate_wrapped(kek, kind).await?
                };
                self.wrap_inside(&binding, public.as_deref(), &blob)?
                    .under_hsm_kek(place.hsm_kek)
            }
        };
        Ok(Material {
            wrapped,
            public,
            later: Later::default(),
        })
    }
}
