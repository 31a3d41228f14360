//! `conclave migrate`.

use crate::error::CliError;
use crate::parse::key_name;
use crate::session::Session;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conclave_admin::migrate::{self, Options};
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = r#"Example:
  eval "$(aws configure export-credentials --format env)"      with AWS CLI 2
  AWS_REGION=eu-west-1 conclave migrate cloud/orders --in old.jsonl --out new.jsonl

Each line of the list is a JSON object with `ciphertext` in base64. It can have the encryption
`context`, and your own fields:
  {"id": 17, "ciphertext": "AQIDAHh…", "context": {"order": "17"}}
The command copies each line, and adds `new_key` and `new_ciphertext`. The context stays the same.
If the command stops, run it again: it continues after the last line that it has written.

The data keys pass through this program's memory. AWS_REGION must be set. AWS_ENDPOINT_URL_KMS can
name another address, and AWS_CA_BUNDLE the certificates to trust. Credentials come from the AWS_
variables, or from the IAM role of this machine or container, but not from the files in ~/.aws."#;

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct MigrateArgs {
    /// The new key
    #[arg(value_parser = key_name)]
    key: String,
    /// The list of ciphertexts of AWS KMS
    #[arg(long = "in", value_name = "FILE")]
    input: PathBuf,
    /// The new list. If it exists, the command continues it
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The key at AWS that all ciphertexts must belong to [default: any key]
    #[arg(long, value_name = "ARN", value_parser = NonEmptyStringValueParser::new())]
    from: Option<String>,
}

pub(crate) async fn run(args: MigrateArgs, session: &Session) -> Result<(), CliError> {
    let options = Options {
        key: args.key,
        input: args.input,
        out: args.out.clone(),
        from: args.from,
    };
    let migrated = migrate::run(options, conclave_input::variable, session.context()).await?;
    let (out, all, new) = (
        args.out.display(),
        migrated.data_keys,
        migrated.from_this_run,
    );
    session.output.print(
        || format!("{out} has {all} of {all} data keys, {new} of them from this run"),
        || json!(migrated),
    )
}
