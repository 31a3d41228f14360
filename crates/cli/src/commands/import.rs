//! `conclave key import` and `conclave key export`.

use super::crypt::context;
use super::new_key::{CreateArgs, creation};
use crate::destination::Destination;
use crate::error::CliError;
use crate::output::Output;
use crate::parse::{Identifier, identifier, key_name, moment, pair};
use crate::parse_bytes::encoding;
use clap::Args;
use conclave_admin::import::wrapping::public_key;
use conclave_admin::import::{self, Source};
use conclave_client::{Client, v1};
use conclave_input::Encoding;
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
    let key = creation(args.key)?;
    let source = match (args.material, args.wrapped, args.job.map(|id| id.0)) {
        (Some(path), _, job) => Source::Clear {
            path,
            encoding: args.format,
            job,
        },
        (None, Some(path), Some(job)) => Source::Wrapped { path, job },
        (None, ..) => unreachable!("one of them is required"),
    };
    import::run(client, key, source, args.as_version, args.until, &output).await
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
