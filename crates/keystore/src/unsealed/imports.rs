//! Imports key material, and gives it the form in which it is exported.

use super::receiving::{self, receiving_kind};
use super::signing::signing_kind;
use super::{Imported, Unsealed, VersionPlace, VersionRef};
use crate::error::{KeystoreError, failed};
use crate::parallel::{self, turn_at_primes};
use conclave_core::algorithm::{ReceivingKind, SigningKind};
use conclave_core::{
    Algorithm, Feature, ImportJob, ImportJobId, ImportMarks, ImportMethod, KeyId, KeyName, Later,
    Material, Protection, Purpose, VersionNumber, Wrapped, sha256,
};
use conclave_crypto::import::{fits, takes};
use conclave_crypto::oaep::{self, DecryptingKey};
use conclave_crypto::sign::{self, SigningKey};
use conclave_crypto::vault::Stored;
use conclave_crypto::{Binding, CryptoError, PrivateMaterial, mac, rsa_aes, wrap};
use conclave_env::waiting::Asker;

impl Unsealed {
    pub(super) fn job_binding(
        &self,
        id: ImportJobId,
        method: ImportMethod,
        protection: Protection,
    ) -> Binding<'static> {
        Binding {
            cluster: self.cluster,
            key: KeyId(id.0),
            version: VersionNumber(0),
            algorithm: method.as_str(),
            protection: protection.as_str(),
            purpose: "import",
        }
    }

    /// The key pair of an import job: the private half wrapped, and the public half in DER.
    pub async fn import_pair(
        &self,
        id: ImportJobId,
        method: ImportMethod,
        protection: Protection,
        asker: &Asker,
    ) -> Result<(Wrapped, Box<[u8]>), KeystoreError> {
        let turn = turn_at_primes(asker).await?;
        if protection == Protection::Hsm {
            return self.import_pair_inside(id, method, turn).await;
        }
        let (size, _) = method.rsa();
        let made = parallel::block_in_place(|| {
            let private = oaep::generate(size)?;
            let public = DecryptingKey::new(size, &private)?.public_key().spki();
            Ok((private, public))
        });
        let (private, public) = made.map_err(failed)?;
        let binding = self.job_binding(id, method, Protection::Software);
        Ok((
            self.wrap(&binding, private.expose())?,
            public.into_boxed_slice(),
        ))
    }

    /// Unwraps imported material, and wraps it for a version of the key `name`.
    pub async fn import(
        &self,
        imported: Imported<'_>,
        name: &KeyName,
        place: VersionPlace,
    ) -> Result<Material, KeystoreError> {
        let marked = |mut material: Material, secret: &[u8]| {
            let marks = || self.import_marks(imported.job, name, imported.wrapped, secret);
            material.later.import = place.level.has(Feature::ImportMarks).then(marks);
            material
        };
        if imported.job.protection == Protection::Hsm {
            let (material, same) = self.import_inside(imported, place).await?;
            return Ok(marked(material, &same));
        }
        let opened = self.open_import(imported, place.algorithm).await?;
        Ok(marked(self.take_in(place, &opened)?, opened.expose()))
    }

    /// Unwraps imported material for protection SOFTWARE. [`KeystoreError::Tampered`] is about the job's own key.
    async fn open_import(
        &self,
        imported: Imported<'_>,
        algorithm: Algorithm,
    ) -> Result<PrivateMaterial, KeystoreError> {
        let Imported {
            id,
            job,
            private,
            wrapped,
            has_aes_key,
            asker,
        } = imported;
        let tampered = || KeystoreError::Tampered {
            key: format!("import job {id}"),
            version: 1,
        };
        let binding = self.job_binding(id, job.method, Protection::Software);
        let private = self.unwrap(&binding, private)?.ok_or_else(tampered)?;
        let (size, hash) = job.method.rsa();
        let key = DecryptingKey::new(size, &private).map_err(|_| tampered())?;
        let key = key.with_hash(hash);
        let open = || {
            if has_aes_key {
                return rsa_aes::unwrap(&key, wrapped);
            }
            PrivateMaterial::new(key.decrypt(wrapped)?)
        };
        let opened = parallel::long(asker, open).await?;
        opened.map_err(|_| not_a_key(algorithm))
    }

    /// The same for all imports of the same material into this place, and useless without the integrity key.
    pub fn fingerprint(
        &self,
        place: VersionPlace,
        material: &Material,
    ) -> Result<[u8; 32], KeystoreError> {
        let binding = self.binding(place.id, place.version, place.algorithm, place.protection);
        let digest = match &material.public {
            // One RSA key has several encodings.
            Some(public) => Some(sha256(public)),
            None if material.wrapped == Wrapped::nothing() => None,
            None => (self.unwrap(&binding, &material.wrapped)?)
                .map(|material| sha256(material.expose())),
        };
        let purpose = "fingerprint";
        let binding = Binding { purpose, ..binding }.encode();
        Ok(wrap::bind_tag(
            &self.integrity,
            &binding,
            &digest.unwrap_or_default(),
        ))
    }

    /// `secret` is the material in clear, or what stands for it if only the HSM has it.
    fn import_marks(
        &self,
        job: &ImportJob,
        name: &KeyName,
        wrapped: &[u8],
        secret: &[u8],
    ) -> ImportMarks {
        let binding = Binding {
            algorithm: "",
            purpose: "import-fingerprint",
            ..self.job_binding(ImportJobId::default(), job.method, job.protection)
        };
        let place = [binding.encode().as_slice(), name.as_str().as_bytes()].concat();
        // An HSM may take several encodings of the RSA block. The rest has only one, as long as the AES key stays secret.
        let rest = wrapped
            .get(job.method.rsa().0.bytes()..)
            .unwrap_or_default();
        ImportMarks {
            fingerprint: wrap::bind_tag(&self.integrity, &place, &sha256(secret)),
            wrapping: *sha256(rest).first_chunk().expect("a digest has 32 bytes"),
        }
    }

    /// Converts and wraps imported material for a version.
    pub fn take_in(
        &self,
        place: VersionPlace,
        key: &PrivateMaterial,
    ) -> Result<Material, KeystoreError> {
        let algorithm = place.algorithm;
        let invalid = || not_a_key(algorithm);
        let binding = self.new_binding(place);
        let whole = PrivateMaterial::from_slice(key.expose()).map_err(failed)?;
        let Stored { material, hmac_key } = Stored::split(whole);
        let is_long_mac = algorithm.purpose() == Purpose::Mac && material.expose().len() != 32;
        let (material, public) = if let Some(kind) = signing_kind(algorithm) {
            signing_pair(kind, &material)
        } else if let Some(kind) = receiving_kind(algorithm) {
            receiving_pair(kind, &material)
        } else if fits(algorithm, Protection::Software, &material) {
            Ok((material, None))
        } else {
            return Err(invalid());
        }
        .map_err(|_| invalid())?;
        if !place.level.has(Feature::LongHmacKeys) && (is_long_mac || hmac_key.is_some()) {
            return Err(invalid());
        }
        let stored = Stored { material, hmac_key }
            .join()
            .map_err(|_| invalid())?;
        Ok(Material {
            wrapped: self.wrap(&binding, stored.expose())?,
            public,
            later: Later::default(),
        })
    }

    /// Whether a version has this imported material. An HMAC key from Vault counts only if both sides have one.
    pub async fn is_same(
        &self,
        imported: Imported<'_>,
        version: VersionRef<'_>,
    ) -> Result<bool, KeystoreError> {
        let (algorithm, public) = (version.algorithm, version.public);
        let theirs = Stored::split(self.open_import(imported, algorithm).await?);
        let ours = self.stored(version)?;
        let are_equal = |one: &[u8], other: &[u8]| mac::compare(one, other).is_ok();
        // One private key has several encodings.
        let has_public =
            |pair: Result<Pair, _>| pair.is_ok_and(|(_, derived)| derived.as_deref() == public);
        let has_material = match (signing_kind(algorithm), receiving_kind(algorithm)) {
            (Some(kind), _) => has_public(signing_pair(kind, &theirs.material)),
            (None, Some(kind)) => has_public(receiving_pair(kind, &theirs.material)),
            (None, None) => are_equal(ours.material.expose(), theirs.material.expose()),
        };
        let hmac_keys = ours.hmac_key.zip(theirs.hmac_key);
        Ok(has_material
            && hmac_keys.is_none_or(|(one, other)| are_equal(one.expose(), other.expose())))
    }

    /// The material of a version at protection SOFTWARE, in the form that other systems read. Material that is locked in
    /// counts as tampered with, because somebody must have changed its key's row.
    pub(crate) fn give_out(
        &self,
        version: VersionRef<'_>,
    ) -> Result<PrivateMaterial, KeystoreError> {
        let tampered = || KeystoreError::tampered(version.name, version.number);
        let (id, number, algorithm) = (version.id, version.number, version.algorithm);
        let binding = self.binding(id, number, algorithm, Protection::Software);
        let stored = self
            .unwrap_exactly(&binding, version.wrapped)?
            .ok_or_else(tampered)?;
        let stored = Stored::split(stored).material;
        let encoded = match (signing_kind(algorithm), receiving_kind(algorithm)) {
            (Some(kind), _) => Some(kind),
            (None, Some(kind)) => kind.as_signing(),
            (None, None) => None,
        };
        match encoded {
            Some(kind) => sign::export(kind, &stored).map_err(|_| tampered()),
            None => Ok(stored),
        }
    }
}

fn not_a_key(algorithm: Algorithm) -> KeystoreError {
    KeystoreError::WrappedKeyInvalid {
        algorithm: algorithm.as_str(),
        takes: takes(algorithm, Protection::Software),
    }
}

/// A stored private key, and its public half in DER.
type Pair = (PrivateMaterial, Option<Box<[u8]>>);

fn signing_pair(kind: SigningKind, key: &PrivateMaterial) -> Result<Pair, CryptoError> {
    let stored = sign::import(kind, key)?;
    let public = SigningKey::new(kind, &stored)?.public_key().spki();
    Ok((stored, Some(public.into())))
}

fn receiving_pair(kind: ReceivingKind, key: &PrivateMaterial) -> Result<Pair, CryptoError> {
    let stored = match kind.as_signing() {
        Some(kind) => sign::import(kind, key)?,
        None => PrivateMaterial::from_slice(key.expose())?,
    };
    let public = receiving::prepare(kind, &stored)?.public_key().spki();
    Ok((stored, Some(public.into())))
}
