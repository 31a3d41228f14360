//! Imports the material of one key from a file.

pub mod material;
pub mod wrapping;

use crate::dialog::Dialog;
use crate::error::Error;
use crate::limits::WRAPPED_KEY_BYTES_MIN;
use crate::text;
use conclave_client::v1::import_key_request::Target;
use conclave_client::{Client, v1};
use conclave_core::{Algorithm, Reason};
use conclave_input::{Encoding, Input, Kind};
use material::MaterialFile;
use prost_types::Timestamp;
use std::path::{Path, PathBuf};
use wrapping::wrap_for;

/// The file with the material.
pub enum Source {
    /// Without the id of a `job`, the import makes one.
    Clear {
        path: PathBuf,
        encoding: Option<Encoding>,
        job: Option<Vec<u8>>,
    },
    Wrapped {
        path: PathBuf,
        job: Vec<u8>,
    },
}

/// Imports a new key, or with `as_version` the next version of a key. The cluster removes lent material at `until`.
pub async fn run(
    client: &Client,
    key: v1::CreateKeyRequest,
    source: Source,
    as_version: bool,
    until: Option<Timestamp>,
    dialog: &dyn Dialog,
) -> Result<v1::Key, Error> {
    let (import_job_id, wrapped_key) = match source {
        Source::Clear {
            path,
            encoding,
            job,
        } => {
            // First, so that a bad file leaves no import job behind.
            let file = MaterialFile::read(&path, encoding)?;
            let kind = kind_of(client, &key, as_version).await?;
            let material = match kind {
                Some((algorithm, protection)) => file.checked(algorithm, protection, dialog)?,
                None => file.unchecked(dialog)?,
            };
            let job = job_for(client, &key, kind.map(|(_, protection)| protection), job).await?;
            let wrapped = wrap_for(&job, &path, &material)?;
            (job.import_job_id, wrapped)
        }
        Source::Wrapped { path, job } => (job, wrapped(&path)?),
    };
    let target = if as_version {
        Target::VersionOf(key.name)
    } else if key.origin() == v1::Origin::Lent {
        Target::Loan(v1::Loan {
            name: lent_key(client, key).await?,
            expires_at: until,
            without_aes_key: false,
        })
    } else {
        Target::Key(key)
    };
    let request = v1::ImportKeyRequest {
        request_id: Vec::new(),
        import_job_id,
        wrapped_key,
        target: Some(target),
        expected: None,
    };
    Ok(client.import_key(request).await?)
}

/// Creates the key if it does not exist, and returns its name.
async fn lent_key(client: &Client, new: v1::CreateKeyRequest) -> Result<String, Error> {
    let (name, algorithm) = (new.name.clone(), new.algorithm);
    match client.create_key(new).await {
        Err(error) if error.reason() == Reason::KeyExists => {}
        created => return Ok(created?.name),
    }
    let request = v1::GetKeyRequest {
        name,
        without_waiting: true,
        ..v1::GetKeyRequest::default()
    };
    let key = client.get_key(request).await?;
    if key.algorithm != algorithm {
        let has = text::algorithm(key.algorithm);
        return Err(Error::NothingDone {
            problem: format!("key {} exists, and has the algorithm {has}", key.name),
            remedy: "name this algorithm with --algorithm, or choose another name",
        });
    }
    Ok(key.name)
}

/// Reads a key that was wrapped for an import job.
fn wrapped(path: &Path) -> Result<Vec<u8>, Error> {
    let file = Input::read(path, Kind::SIGNATURE)?;
    let wrapped = file.binary();
    if wrapped.len() < WRAPPED_KEY_BYTES_MIN || file.private_keys().is_ok() {
        return Err(Error::Material {
            problem: format!("{} is not a wrapped key", file.name()),
            remedy: "wrap the key with `conclave import-job wrap`, or give a key in clear with --material",
        });
    }
    Ok(wrapped.to_vec())
}

/// Returns the algorithm and the protection of the key that gets the material. An existing key has its own, so the options do not count.
/// `None` if the caller may not see that key, or this program does not know its algorithm.
async fn kind_of(
    client: &Client,
    new: &v1::CreateKeyRequest,
    as_version: bool,
) -> Result<Option<(Algorithm, conclave_core::Protection)>, Error> {
    let (mut algorithm, mut protection) = (new.algorithm, new.protection());
    if as_version {
        let request = v1::GetKeyRequest {
            name: new.name.clone(),
            without_waiting: true,
            ..v1::GetKeyRequest::default()
        };
        let key = match client.get_key(request).await {
            Err(error) if error.reason() == Reason::PermissionDenied => return Ok(None),
            key => key?,
        };
        (algorithm, protection) = (key.algorithm, key.protection());
    }
    let protection = if protection == v1::Protection::Hsm {
        conclave_core::Protection::Hsm
    } else {
        conclave_core::Protection::Software
    };
    Ok(Algorithm::from_number(algorithm).map(|algorithm| (algorithm, protection)))
}

/// Returns the named import job, or a new one.
async fn job_for(
    client: &Client,
    key: &v1::CreateKeyRequest,
    protection: Option<conclave_core::Protection>,
    job: Option<Vec<u8>>,
) -> Result<v1::ImportJob, Error> {
    let Some(id) = job else {
        let protection = match protection {
            Some(conclave_core::Protection::Hsm) => v1::Protection::Hsm.into(),
            Some(conclave_core::Protection::Software) => v1::Protection::Software.into(),
            None => key.protection,
        };
        let keyring = key.name.split('/').next().unwrap_or_default().to_owned();
        let request = v1::CreateImportJobRequest {
            keyring,
            protection,
            ..v1::CreateImportJobRequest::default()
        };
        return Ok(client.create_import_job(request).await?);
    };
    let request = v1::GetImportJobRequest {
        import_job_id: id,
        ..v1::GetImportJobRequest::default()
    };
    Ok(client.get_import_job(request).await?)
}
