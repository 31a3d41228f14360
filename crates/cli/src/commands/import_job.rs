//! `conclave import-job`.

use super::import::write;
use crate::error::CliError;
use crate::output::Output;
use crate::parse::{Identifier, Protection, identifier, keyring, lifetime};
use crate::parse_bytes::encoding;
use crate::session::Session;
use crate::show::Json as _;
use crate::{show, table};
use clap::Subcommand;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use conclave_admin::import::material::MaterialFile;
use conclave_admin::import::wrapping::wrap_offline;
use conclave_client::v1;
use conclave_core::ImportMethod;
use conclave_crypto::OaepHash;
use conclave_input::Encoding;
use serde_json::json;
use std::path::PathBuf;

fn method() -> impl TypedValueParser<Value = ImportMethod> {
    let values = ImportMethod::ALL.map(|it| {
        let (size, hash) = it.rsa();
        let hash = match hash {
            OaepHash::Sha256 => "SHA-256",
            OaepHash::Sha1 => "SHA-1: for HSMs that know no other hash",
        };
        let help = format!("RSA of {} bits, OAEP with {hash}", size.bits());
        PossibleValue::new(it.as_str()).help(help)
    });
    PossibleValuesParser::new(values).try_map(|name| {
        let mut all = ImportMethod::ALL.into_iter();
        all.find(|it| it.as_str() == name)
            .ok_or("this is not a method")
    })
}

#[derive(Debug, Subcommand)]
pub(crate) enum ImportJobCommand {
    /// Make a public key to wrap material with, for one import into a keyring
    #[command(after_help = "\
Examples:
  conclave import-job create payments --out job.pem
  conclave import-job create payments --method rsa4096 --lifetime 3d
  conclave import-job create payments --protection hsm --out job.pem   straight into the HSM")]
    Create {
        /// The keyring for the imported key
        #[arg(value_parser = keyring)]
        keyring: String,
        /// How the material will be wrapped [default: rsa3072, or what the HSM has]
        #[arg(long, value_parser = method())]
        method: Option<ImportMethod>,
        /// The protection of the imported key; with hsm, the material is in clear only inside HSMs
        #[arg(long, value_enum, ignore_case = true, default_value = "software")]
        protection: Protection,
        /// How long it can be used, 10 minutes to 7 days, as in 30m, 24h or 3d
        #[arg(long, value_name = "PERIOD", value_parser = lifetime, default_value = "24h")]
        lifetime: prost_types::Duration,
        /// Write the public key to a file
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Show an import job and its public key
    #[command(after_help = "Example:\n  conclave import-job get 8f14e45fceea167a5a36dedd4bea2543")]
    Get {
        /// Its id, 32 hexadecimal digits
        #[arg(value_parser = identifier)]
        id: Identifier,
    },
    /// List the import jobs that have not expired
    #[command(after_help = "Example:\n  conclave import-job list")]
    List {
        /// Only those of this keyring
        #[arg(value_parser = keyring)]
        keyring: Option<String>,
    },
    /// Wrap material with an import job's public key, without a cluster
    #[command(after_help = "\
The file must contain:
  AES, ChaCha20    the 32 bytes of the key, or 16 for AES-128
  HMAC             32 to 512 bytes (for an HSM, as many as the hash has)
  ML-DSA           the 32 bytes of the seed
  ML-KEM           the 64 bytes of the seed
  X25519           the 32 bytes of the private key
  other keys       the private key: PEM, DER, PKCS#12, JWK or OpenSSH

Examples:
  conclave import-job wrap --public-key job.pem --material key.bin --out key.wrapped
  conclave import-job wrap --method rsa3072-sha1 --public-key job.pem --material key.bin --out key.wrapped")]
    Wrap {
        /// The job's public key
        #[arg(long, value_name = "FILE")]
        public_key: PathBuf,
        /// The key material
        #[arg(long, value_name = "FILE")]
        material: PathBuf,
        /// Decode --material from hex or base64; with raw, take its bytes as they are, and convert nothing
        #[arg(long, value_parser = encoding())]
        format: Option<Encoding>,
        /// The job's method; the public key does not show it [default: with SHA-256]
        #[arg(long, value_parser = method())]
        method: Option<ImportMethod>,
        /// Where to write it [default: standard output]
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

pub(crate) async fn run(command: ImportJobCommand, session: &Session) -> Result<(), CliError> {
    match command {
        ImportJobCommand::Create {
            keyring,
            method,
            protection,
            lifetime,
            out,
        } => {
            let request = v1::CreateImportJobRequest {
                keyring,
                method: method.map_or(0, ImportMethod::number),
                protection: v1::Protection::from(protection).into(),
                lifetime: Some(lifetime),
                ..v1::CreateImportJobRequest::default()
            };
            let job = session.client()?.create_import_job(request).await?;
            if let Some(out) = &out {
                write(Some(out), job.public_key_pem.as_bytes(), session.output).await?;
            }
            shown(&job, session.output)
        }
        ImportJobCommand::Get { id } => {
            let request = v1::GetImportJobRequest {
                import_job_id: id.0,
                ..v1::GetImportJobRequest::default()
            };
            shown(
                &session.client()?.get_import_job(request).await?,
                session.output,
            )
        }
        ImportJobCommand::List { keyring } => list(keyring.unwrap_or_default(), session).await,
        ImportJobCommand::Wrap {
            public_key: path,
            material,
            format,
            method,
            out,
        } => {
            let material = MaterialFile::read(&material, format)?.unchecked(&session.output)?;
            let wrapped = wrap_offline(&path, method, &material)?;
            write(out.as_deref(), &wrapped, session.output).await
        }
    }
}

fn shown(job: &v1::ImportJob, output: Output) -> Result<(), CliError> {
    output.print(|| show::import_job_text(job), || job.json())
}

async fn list(keyring: String, session: &Session) -> Result<(), CliError> {
    let request = v1::ListImportJobsRequest {
        keyring,
        ..v1::ListImportJobsRequest::default()
    };
    let jobs = session
        .client()?
        .list_import_jobs(request)
        .await?
        .import_jobs;
    let row = |it: &v1::ImportJob| {
        vec![
            hex::encode(&it.import_job_id),
            it.keyring.clone(),
            show::protection(it.protection),
            show::time(it.expires_at.as_ref()),
            if it.imported_key.is_empty() {
                "-".to_owned()
            } else {
                format!("{} v{}", it.imported_key, it.imported_version)
            },
        ]
    };
    let headings = ["ID", "KEYRING", "PROTECTION", "EXPIRES", "IMPORTED"];
    let json = || jobs.json();
    session.output.print(
        || table::render(&headings, &jobs.iter().map(row).collect::<Vec<_>>()),
        || json!({ "import_jobs": json() }),
    )
}
