//! Wraps key material with the public key of an import job.

use crate::error::Error;
use conclave_client::v1;
use conclave_core::ImportMethod;
use conclave_crypto::oaep::EncryptingKey;
use conclave_crypto::{KeyMaterial, OaepHash, PrivateMaterial, PublicKey, rsa_aes};
use conclave_env::Entropy as _;
use conclave_env::os::OsEntropy;
use conclave_input::{Input, Kind};
use std::path::Path;

pub fn public_key(path: &Path) -> Result<PublicKey, Error> {
    let der = Input::read(path, Kind::KEY)?.public_key()?;
    PublicKey::from_spki(&der).map_err(|_| Error::NoKey {
        path: path.to_owned(),
        expected: "an RSA public key of 2048, 3072 or 4096 bits, with the exponent 65537 and not only for PSS",
    })
}

/// Wraps material for a job. `path` names the material in errors.
pub fn wrap_for(
    job: &v1::ImportJob,
    path: &Path,
    material: &PrivateMaterial,
) -> Result<Vec<u8>, Error> {
    let unknown = || Error::NoKey {
        path: path.to_owned(),
        expected: "wrapped by this job: this program does not know the job's method",
    };
    let public = PublicKey::from_spki(&job.public_key_der).map_err(|_| unknown())?;
    let (_, hash) = ImportMethod::from_number(job.method)
        .ok_or_else(unknown)?
        .rsa();
    wrap(&public, hash, path, material)
}

/// Wraps material with a job's public key, without the cluster.
pub fn wrap_offline(
    path: &Path,
    method: Option<ImportMethod>,
    material: &PrivateMaterial,
) -> Result<Vec<u8>, Error> {
    let public = public_key(path)?;
    let Some((size, hash)) = method.map(ImportMethod::rsa) else {
        return wrap(&public, OaepHash::default(), path, material);
    };
    if public.kind().rsa_size() != Some(size) {
        return Err(Error::NoKey {
            path: path.to_owned(),
            expected: "an RSA public key as long as --method says",
        });
    }
    wrap(&public, hash, path, material)
}

fn wrap(
    public: &PublicKey,
    hash: OaepHash,
    path: &Path,
    material: &PrivateMaterial,
) -> Result<Vec<u8>, Error> {
    let ephemeral = KeyMaterial::from_fn(|bytes| OsEntropy::new().fill(bytes));
    let wrapping = EncryptingKey::new(public).map(|key| key.with_hash(hash));
    let wrapped = wrapping.and_then(|key| rsa_aes::wrap(&key, &ephemeral, material));
    wrapped.map_err(|_| Error::NoKey {
        path: path.to_owned(),
        expected: "an RSA public key of 2048, 3072 or 4096 bits",
    })
}
