//! `conclave key import` and `conclave key export`.

use super::crypt::context;
use super::key::CreateArgs;
use super::material::MaterialFile;
use crate::destination::Destination;
use crate::error::CliError;
use crate::limits::WRAPPED_KEY_BYTES_MIN;
use crate::output::Output;
use crate::parse::{Identifier, identifier, key_name, moment, pair};
use crate::parse_bytes::encoding;
use crate::show;
use clap::Args;
use conclave_client::{Client, v1};
use conclave_core::Reason;
use conclave_core::{Algorithm, ImportMethod};
use conclave_crypto::oaep::EncryptingKey;
use conclave_crypto::{KeyMaterial, OaepHash, PrivateMaterial, PublicKey, rsa_aes};
use conclave_env::Entropy as _;
use conclave_env::os::OsEntropy;
use conclave_input::{Encoding, Input, Kind};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    key: CreateArgs,
    /// The key in clear; this command makes an import job and wraps the key
    #[arg(long, value_name = "FILE", required_unless_present = "wrapped")]
    material: Option<PathBuf>,
    /// Decode --material from hex or base64; with raw, take its bytes as they are, and convert nothing
    #[arg(long, value_parser = encoding(), conflicts_with = "wrapped")]
    format: Option<Encoding>,
    /// The key as it was wrapped for --job
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with = "material",
        requires = "job"
    )]
    wrapped: Option<PathBuf>,
    /// The import job whose public key wrapped it
    #[arg(long, value_name = "ID", value_parser = identifier)]
    job: Option<Identifier>,
    /// Import it as the next version of a key that exists already
    #[arg(long, conflicts_with = "lent")]
    as_version: bool,
    /// With --lent: when the cluster removes the material, RFC 3339 [default: never]
    #[arg(long, value_name = "TIME", value_parser = moment, requires = "lent")]
    until: Option<prost_types::Timestamp>,
}

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// The key's name; it was created with --exportable
    #[arg(value_parser = key_name)]
    name: String,
    /// The key version [default: the primary one]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Wrap it with this RSA public key; only the owner of the private key can open it
    #[arg(long, value_name = "FILE", required_unless_present = "to_key")]
    to_public_key: Option<PathBuf>,
    /// Wrap it under another key of the cluster, which must be a key for encryption
    #[arg(long, value_name = "NAME", value_parser = key_name, conflicts_with = "to_public_key")]
    to_key: Option<String>,
    /// With --to-public-key: use SHA-1 in RSA-OAEP, as Azure demands
    #[arg(long, conflicts_with = "to_key")]
    sha1: bool,
    /// With --to-key: a pair of the encryption context; repeat it for several
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair, requires = "to_key")]
    context: Vec<(String, String)>,
    /// Where to write it [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn public_key(path: &Path) -> Result<PublicKey, CliError> {
    let der = Input::read(path, Kind::KEY)?.public_key()?;
    PublicKey::from_spki(&der).map_err(|_| CliError::NoKey {
        path: path.to_owned(),
        expected: "an RSA public key of 2048, 3072 or 4096 bits, with the exponent 65537 and not only for PSS",
    })
}

/// Reads a key that was wrapped for an import job.
fn wrapped(path: &Path) -> Result<Vec<u8>, CliError> {
    let file = Input::read(path, Kind::SIGNATURE)?;
    let wrapped = file.binary();
    if wrapped.len() < WRAPPED_KEY_BYTES_MIN || file.private_keys().is_ok() {
        return Err(CliError::Material {
            problem: format!("{} is not a wrapped key", file.name()),
            remedy: "wrap the key with `conclave import-job wrap`, or give a key in clear with --material",
        });
    }
    Ok(wrapped.to_vec())
}

pub(super) fn wrap(
    public: &PublicKey,
    hash: OaepHash,
    path: &Path,
    material: &PrivateMaterial,
) -> Result<Vec<u8>, CliError> {
    let ephemeral = KeyMaterial::from_fn(|bytes| OsEntropy::new().fill(bytes));
    let wrapping = EncryptingKey::new(public).map(|it| it.with_hash(hash));
    let wrapped = wrapping.and_then(|it| rsa_aes::wrap(&it, &ephemeral, material));
    wrapped.map_err(|_| CliError::NoKey {
        path: path.to_owned(),
        expected: "an RSA public key of 2048, 3072 or 4096 bits",
    })
}

pub(super) async fn write(
    out: Option<&Path>,
    bytes: &[u8],
    output: Output,
) -> Result<(), CliError> {
    let out = Destination::public(out, false, output)?;
    out.put(bytes).await
}

pub(crate) async fn import(
    client: &Client,
    args: ImportArgs,
    output: Output,
) -> Result<v1::Key, CliError> {
    use v1::import_key_request::Target;
    let key = super::key::creation(args.key)?;
    let (import_job_id, wrapped_key) = match (args.material, args.wrapped, args.job) {
        (Some(path), _, job) => {
            // First, so that a bad file leaves no import job behind.
            let file = MaterialFile::read(&path, args.format)?;
            let kind = kind_of(client, &key, args.as_version).await?;
            let material = match kind {
                Some(kind) => file.checked(kind, output)?,
                None => file.unchecked(output)?,
            };
            let job = job_for(client, &key, kind.map(|it| it.1), job).await?;
            let wrapped = wrap_for(&job, &path, &material)?;
            (job.import_job_id, wrapped)
        }
        (None, Some(path), Some(job)) => (job.0, wrapped(&path)?),
        (None, ..) => unreachable!("one of them is required"),
    };
    let target = if args.as_version {
        Target::VersionOf(key.name)
    } else if key.origin() == v1::Origin::Lent {
        Target::Loan(v1::Loan {
            name: lent_key(client, key).await?,
            expires_at: args.until,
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
async fn lent_key(client: &Client, new: v1::CreateKeyRequest) -> Result<String, CliError> {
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
        let has = show::algorithm(key.algorithm);
        return Err(CliError::NothingDone {
            problem: format!("key {} exists, and has the algorithm {has}", key.name),
            remedy: "name this algorithm with --algorithm, or choose another name",
        });
    }
    Ok(key.name)
}

/// `path` names the material in errors.
pub(super) fn wrap_for(
    job: &v1::ImportJob,
    path: &Path,
    material: &PrivateMaterial,
) -> Result<Vec<u8>, CliError> {
    let unknown = || CliError::NoKey {
        path: path.to_owned(),
        expected: "wrapped by this job: this program does not know the job's method",
    };
    let public = PublicKey::from_spki(&job.public_key_der).map_err(|_| unknown())?;
    let (_, hash) = ImportMethod::from_number(job.method)
        .ok_or_else(unknown)?
        .rsa();
    wrap(&public, hash, path, material)
}

/// The algorithm and the protection of the key that gets the material. An existing key has its own, so the options do not count.
/// `None` if the caller may not see that key, or this program does not know its algorithm.
async fn kind_of(
    client: &Client,
    new: &v1::CreateKeyRequest,
    as_version: bool,
) -> Result<Option<(Algorithm, conclave_core::Protection)>, CliError> {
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
    Ok(Algorithm::from_number(algorithm).map(|it| (it, protection)))
}

/// The named import job, or a new one.
async fn job_for(
    client: &Client,
    key: &v1::CreateKeyRequest,
    protection: Option<conclave_core::Protection>,
    job: Option<Identifier>,
) -> Result<v1::ImportJob, CliError> {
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
        import_job_id: id.0,
        ..v1::GetImportJobRequest::default()
    };
    Ok(client.get_import_job(request).await?)
}

pub(crate) async fn export(
    client: &Client,
    args: ExportArgs,
    output: Output,
) -> Result<(), CliError> {
    use v1::export_key_request::To;
    let to = match (&args.to_public_key, args.to_key) {
        (Some(path), _) => To::PublicKey(public_key(path)?.spki()),
        (None, Some(name)) => To::WrappingKey(name),
        (None, None) => unreachable!("one of them is required"),
    };
    let method = if args.sha1 {
        v1::ExportMethod::RsaAesSha1
    } else {
        v1::ExportMethod::Unspecified
    };
    let request = v1::ExportKeyRequest {
        method: method.into(),
        key: args.name,
        version: args.version.unwrap_or(0),
        to: Some(to),
        context: context(args.context)?,
        ..Default::default()
    };
    let exported = client.export_key(request).await?;
    write(args.out.as_deref(), &exported.wrapped_key, output).await
}
