//! `conclave reencrypt`.

use super::crypt::{context, open_ciphertext};
use crate::destination::Destination;
use crate::error::CliError;
use crate::files;
use crate::parse::{key_name, pair};
use crate::session::Session;
use clap::Args;
use conclave_client::limits::SINGLE_CIPHERTEXT_BYTES_MAX;
use conclave_client::v1;
use conclave_crypto::StreamHeader;
use std::path::{Path, PathBuf};

const HELP: &str = "\
Examples:
  conclave reencrypt --in pan.enc --out pan.new                 same key, newest version
  conclave reencrypt --in pan.enc --out pan.new --to archive/pan \\
      --context order=17 --to-context year=2030

The plaintext does not leave the cluster. A ciphertext of more than 32 KiB contains a data key
that is bound to all of its bytes. Decrypt it, and encrypt it into a new file. Replace the old
file only if both commands have succeeded, because `encrypt` cannot see that `decrypt` has failed:
  set -o pipefail
  conclave decrypt --in disk.enc | conclave encrypt home/backup --out disk.new && mv disk.new disk.enc";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct ReencryptArgs {
    /// What to read [default: standard input]
    #[arg(long = "in", value_name = "FILE")]
    input: Option<PathBuf>,
    /// Where to write; replaces a file that exists [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// A pair of the context that it was encrypted with; repeat it for several
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// The new key [default: the key that encrypted it]
    #[arg(long, value_name = "KEY", value_parser = key_name)]
    to: Option<String>,
    /// A pair of the new context [default: the old context]
    #[arg(long = "to-context", value_name = "NAME=VALUE", value_parser = pair)]
    to_context: Vec<(String, String)>,
    /// Read and write base64 text
    #[arg(long)]
    base64: bool,
}

pub(crate) async fn run(args: ReencryptArgs, session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let replace_context = !args.to_context.is_empty();
    let destination = Destination::public(args.out.as_deref(), args.base64, session.output)?;
    let request = v1::ReEncryptRequest {
        ciphertext: read(args.input.as_deref(), args.base64, session).await?,
        context: context(args.context)?,
        destination_key: args.to.unwrap_or_default(),
        destination_context: context(args.to_context)?,
        replace_context,
        ..v1::ReEncryptRequest::default()
    };
    let answer = client.re_encrypt(request).await?;
    destination.put(&answer.ciphertext).await
}

async fn read(path: Option<&Path>, base64: bool, session: &Session) -> Result<Vec<u8>, CliError> {
    let (input, max) = (
        open_ciphertext(path, base64, session).await?,
        SINGLE_CIPHERTEXT_BYTES_MAX,
    );
    let ciphertext = files::read_start(input, path, max).await?;
    if StreamHeader::is_stream(&ciphertext) {
        return Err(CliError::Usage {
            problem:
                "this ciphertext was encrypted in parts, under a data key bound to all of them"
                    .to_owned(),
            remedy: "decrypt it, and encrypt it into a new file. `conclave reencrypt --help` has the commands",
        });
    }
    if ciphertext.len() > max {
        return Err(CliError::Usage {
            problem: "the input is not a ciphertext of Conclave: it is larger than one message, and does not begin like a stream".to_owned(),
            remedy: "check that this is the whole output of `conclave encrypt`",
        });
    }
    Ok(ciphertext.to_vec())
}
