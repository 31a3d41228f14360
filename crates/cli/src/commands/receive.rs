//! `conclave asymmetric-decrypt`, `conclave decapsulate` and `conclave agree`.

use super::crypt::open;
use crate::destination::Destination;
use crate::error::CliError;
use crate::files;
use crate::parse::key_name;
use crate::session::Session;
use clap::Args;
use conclave_client::v1;
use conclave_input::{Input, Kind};
use std::path::{Path, PathBuf};

const DECRYPT_HELP: &str = "\
Examples:
  conclave asymmetric-decrypt partners/inbox --in order.enc --out order.txt
  conclave asymmetric-decrypt partners/inbox --version 1 --oaep-label order-17 --in order.enc

Whoever has the public key encrypts without the cluster, up to 318 bytes under 3072 bits:
  conclave key public partners/inbox --out inbox.pem
  openssl pkeyutl -encrypt -pubin -inkey inbox.pem -in order.txt -out order.enc \\
    -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 -pkeyopt rsa_mgf1_md:sha256

A ciphertext does not say under which version it was made: keep the version with it.";

const DECAPSULATE_HELP: &str = "\
Example:
  conclave decapsulate partners/quantum --in secret.kem --out secret.bin

The secret has 32 bytes. A ciphertext does not say under which version it was made: keep the
version with it. If the ciphertext was made with another public key, you also get a secret, but
nobody else has this secret: the data that the sender encrypted does not open with it.";

const AGREE_HELP: &str = "\
Example:
  conclave agree partners/line --peer theirs.pem --out secret.bin

The other side computes the same secret from its private key and our public one:
  conclave key public partners/line --out ours.pem
  openssl pkeyutl -derive -inkey theirs.key -peerkey ours.pem -out secret.bin

Do not use these bytes as a key: they are a point's coordinate. Derive keys from them, for
example with HKDF.";

/// `conclave asymmetric-decrypt`.
#[derive(Debug, Args)]
#[command(after_help = DECRYPT_HELP)]
pub(crate) struct AsymmetricDecryptArgs {
    #[command(flatten)]
    which: Which,
    /// The OAEP label that it was encrypted with [default: none]
    #[arg(alias = "label", long, value_name = "TEXT")]
    oaep_label: Option<String>,
    /// What to read [default: standard input]
    #[arg(long = "in", value_name = "FILE")]
    input: Option<PathBuf>,
}

/// `conclave decapsulate`.
#[derive(Debug, Args)]
#[command(after_help = DECAPSULATE_HELP)]
pub(crate) struct DecapsulateArgs {
    #[command(flatten)]
    which: Which,
    /// What to read [default: standard input]
    #[arg(long = "in", value_name = "FILE")]
    input: Option<PathBuf>,
}

/// `conclave agree`.
#[derive(Debug, Args)]
#[command(after_help = AGREE_HELP)]
pub(crate) struct AgreeArgs {
    #[command(flatten)]
    which: Which,
    /// The other side's public key
    #[arg(long, value_name = "FILE")]
    peer: PathBuf,
}

#[derive(Debug, Args)]
struct Which {
    /// The key's name; the key must be for this operation
    #[arg(value_parser = key_name)]
    key: String,
    /// The key version [default: the primary one]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Where to write; only you can read the file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(crate) async fn decrypt(
    args: AsymmetricDecryptArgs,
    session: &Session,
) -> Result<(), CliError> {
    let out = Destination::secret(args.which.out.as_deref(), session.output)?;
    let request = v1::AsymmetricDecryptRequest {
        request_id: Vec::new(),
        key: args.which.key,
        version: args.which.version.unwrap_or(0),
        ciphertext: read(args.input.as_deref(), session).await?,
        label: args.oaep_label.map_or_default(String::into_bytes),
        oaep_hash: 0,
    };
    let opened = session.client()?.asymmetric_decrypt(request).await?;
    out.put(opened.plaintext.expose()).await
}

pub(crate) async fn decapsulate(args: DecapsulateArgs, session: &Session) -> Result<(), CliError> {
    let out = Destination::secret(args.which.out.as_deref(), session.output)?;
    let request = v1::DecapsulateRequest {
        request_id: Vec::new(),
        key: args.which.key,
        version: args.which.version.unwrap_or(0),
        ciphertext: read(args.input.as_deref(), session).await?,
    };
    let opened = session.client()?.decapsulate(request).await?;
    out.put(opened.secret.expose()).await
}

pub(crate) async fn agree(args: AgreeArgs, session: &Session) -> Result<(), CliError> {
    let out = Destination::secret(args.which.out.as_deref(), session.output)?;
    let peer_public_key = Input::read(&args.peer, Kind::KEY)?.public_key();
    let peer_public_key = peer_public_key.map_err(CliError::input("USAGE"))?;
    let request = v1::DeriveSharedSecretRequest {
        request_id: Vec::new(),
        key: args.which.key,
        version: args.which.version.unwrap_or(0),
        peer_public_key,
    };
    let agreed = session.client()?.derive_shared_secret(request).await?;
    out.put(agreed.secret.expose()).await
}

async fn read(path: Option<&Path>, session: &Session) -> Result<Vec<u8>, CliError> {
    let kind = Kind::SIGNATURE;
    let bytes = files::read_start(open(path, session)?, path, kind.bytes_max).await?;
    let name = conclave_input::shown(files::input_name(path));
    Ok(Input::within(&name, &bytes, kind)?.binary().to_vec())
}
