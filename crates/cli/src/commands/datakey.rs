//! `conclave datakey`.

use super::crypt::context;
use crate::destination::Destination;
use crate::error::CliError;
use crate::files;
use crate::limits::DATA_KEYS_PER_PAGE;
use crate::parse::{Identifier, identifier, key_name, pair, pair_algorithm};
use crate::session::Session;
use crate::show::Json as _;
use crate::{show, stdout, table};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand, ValueEnum};
use conclave_client::{Client, ClientError, v1};
use conclave_core::Algorithm;
use conclave_crypto::PublicKey;
use conclave_input::{Input, Kind};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Debug, Subcommand)]
pub(crate) enum DatakeyCommand {
    /// Generate a data key
    #[command(after_help = "\
Examples:
  conclave datakey generate home/backup --plaintext-out key.bin > key.wrapped   keep it beside the data
  conclave decrypt --base64 --in key.wrapped --out key.bin                      the key again
  conclave datakey generate home/backup --register --label disk=7               the cluster keeps it
  conclave datakey generate home/backup --output json                           both, for a program

Without --plaintext-out or --output json the key in clear does not leave the cluster at all.")]
    Generate(GenerateArgs),
    /// Generate a key pair
    #[command(after_help = "\
Examples:
  conclave datakey generate-pair home/backup --algorithm ed25519 --public-out key.pem > key.wrapped
  conclave decrypt --base64 --in key.wrapped --out key.der         the private key, PKCS#8 in DER

Without --private-out the private key in clear does not leave the cluster at all.")]
    GeneratePair(PairArgs),
    /// Register your own material as a data key; prints its id
    #[command(
        after_help = "Example:\n  conclave datakey register home/backup --in key.bin --label disk=7"
    )]
    Register(RegisterArgs),
    /// Open a registered data key
    #[command(
        after_help = "Example:\n  conclave datakey decrypt 8f14e45fceea167a5a36dedd4bea2543 --out key.bin"
    )]
    Decrypt(DecryptArgs),
    /// Show a registered data key, without the key itself
    #[command(after_help = "Example:\n  conclave datakey get 8f14e45fceea167a5a36dedd4bea2543")]
    Get {
        /// Its id, 32 hexadecimal digits
        #[arg(value_parser = identifier)]
        id: Identifier,
    },
    /// List the registered data keys of a key
    #[command(after_help = "\
Examples:
  conclave datakey list home/backup
  conclave datakey list home/backup --version 3 --label disk=7")]
    List(ListArgs),
    /// Change the lifecycle state of a data key that has one, such as an object of KMIP; nobody can undo this
    #[command(
        after_help = "Example:\n  conclave datakey mark 8f14e45fceea167a5a36dedd4bea2543 compromised"
    )]
    Mark {
        /// Its id, 32 hexadecimal digits
        #[arg(value_parser = identifier)]
        id: Identifier,
        /// Its next state
        state: NextState,
    },
    /// Delete a registered data key; then only people with a copy of the data key can decrypt its data
    #[command(after_help = "Example:\n  conclave datakey delete 8f14e45fceea167a5a36dedd4bea2543")]
    Delete {
        /// Its id, 32 hexadecimal digits
        #[arg(value_parser = identifier)]
        id: Identifier,
        /// Do not ask at a terminal, and do not warn in a script
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum NextState {
    Active,
    Deactivated,
    Compromised,
}

#[derive(Debug, Args)]
pub(crate) struct GenerateArgs {
    /// The key that the data key is wrapped under
    #[arg(value_parser = key_name)]
    key: String,
    /// A pair of the encryption context; repeat it for several
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// Bytes of the data key
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=1024))]
    length: u32,
    /// Write the key in clear to a new file that only you can read
    #[arg(long, value_name = "FILE")]
    plaintext_out: Option<PathBuf>,
    /// Register the data key: the cluster keeps it, and re-wraps it when its key is rotated; prints its id
    #[arg(long)]
    register: bool,
    /// A label of the registered data key; repeat it for several
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = pair, requires = "register")]
    labels: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(crate) struct PairArgs {
    /// The key that the private key is encrypted under
    #[arg(value_parser = key_name)]
    key: String,
    /// The algorithm of the key pair
    #[arg(long, value_parser = pair_algorithm())]
    algorithm: Algorithm,
    /// A pair of the encryption context; repeat it for several
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// Write the public key to a new file, in PEM
    #[arg(long, value_name = "FILE")]
    public_out: PathBuf,
    /// Write the private key in clear to a new file that only you can read, as PKCS#8 in DER
    #[arg(long, value_name = "FILE")]
    private_out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct RegisterArgs {
    /// The key that the data key is wrapped under
    #[arg(value_parser = key_name)]
    key: String,
    /// A file with the data key in clear, at most 33 KiB (4 KiB at feature level 2); - for standard input
    #[arg(long = "in", value_name = "FILE")]
    input: PathBuf,
    /// How the file holds the bytes of the key [default: raw]
    #[arg(long, value_parser = crate::parse_bytes::encoding())]
    format: Option<conclave_input::Encoding>,
    /// A pair of the encryption context; repeat it for several
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// A label of the data key; repeat it for several
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = pair)]
    labels: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(crate) struct DecryptArgs {
    /// Its id, 32 hexadecimal digits
    #[arg(value_parser = identifier)]
    id: Identifier,
    /// A pair of the context that it must have; repeat it for several [default: any]
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// Where to write it [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// The key that wraps them
    #[arg(value_parser = key_name)]
    key: String,
    /// Only those that this version wraps
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Only those that have this label; repeat it for several
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = pair)]
    labels: Vec<(String, String)>,
}

pub(crate) async fn run(command: DatakeyCommand, session: &Session) -> Result<(), CliError> {
    match command {
        DatakeyCommand::Generate(args) => generate(args, session).await,
        DatakeyCommand::GeneratePair(args) => generate_pair(args, session).await,
        DatakeyCommand::Register(args) => register(args, session).await,
        DatakeyCommand::Decrypt(args) => decrypt(args, session).await,
        DatakeyCommand::Get { id } => {
            let request = v1::GetDataKeyRequest {
                data_key_id: id.0,
                ..v1::GetDataKeyRequest::default()
            };
            let found = session.client()?.get_data_key(request).await?;
            let output = session.output;
            output.print(|| show::data_key_text(&found), || found.json())
        }
        DatakeyCommand::List(args) => list(args, session).await,
        DatakeyCommand::Mark { id, state } => mark(id, state, session).await,
        DatakeyCommand::Delete { id, yes } => {
            let client = session.client()?;
            if !yes {
                super::ending::confirm_deletion(&client, &id.0, session).await?;
            }
            let request = v1::DeleteDataKeyRequest {
                request_id: Vec::new(),
                data_key_id: id.0.clone(),
            };
            client.delete_data_key(request).await?;
            let id = hex::encode(id.0);
            let text = || format!("deleted data key {id}");
            session.output.print(text, || json!({ "deleted": id }))
        }
    }
}

async fn mark(id: Identifier, state: NextState, session: &Session) -> Result<(), CliError> {
    let state = match state {
        NextState::Active => v1::KeyState::Active,
        NextState::Deactivated => v1::KeyState::Deactivated,
        NextState::Compromised => v1::KeyState::Compromised,
    };
    let request = v1::ChangeDataKeyRequest {
        data_key_id: id.0.clone(),
        state: state.into(),
        ..v1::ChangeDataKeyRequest::default()
    };
    session.client()?.change_data_key(request).await?;
    let (id, state) = (hex::encode(id.0), show::key_state(state.into()));
    let text = || format!("data key {id} is {state}");
    session
        .output
        .print(text, || json!({ "data_key_id": id, "state": state }))
}

async fn generate(args: GenerateArgs, session: &Session) -> Result<(), CliError> {
    let json = session.output.is_json();
    must_be_new(args.plaintext_out.as_deref())?;
    let request = v1::GenerateDataKeyRequest {
        key: args.key,
        length: args.length,
        context: context(args.context)?,
        without_plaintext: args.plaintext_out.is_none() && !json,
        register: args.register,
        labels: context(args.labels)?,
        ..v1::GenerateDataKeyRequest::default()
    };
    let drawn = session.client()?.generate_data_key(request).await?;
    let wrapped = STANDARD.encode(&drawn.ciphertext);
    let id = drawn.id.as_deref().map(hex::encode);
    if let Some(path) = &args.plaintext_out {
        files::write_new(path, drawn.plaintext.expose())?;
    }
    if !json {
        let line = id.unwrap_or(wrapped);
        return stdout::write(format!("{line}\n").as_bytes());
    }
    let mut public = json!({ "key": drawn.key, "version": drawn.version });
    match id {
        Some(id) => public["data_key_id"] = Value::from(id),
        None => public["ciphertext"] = Value::from(wrapped),
    }
    if args.plaintext_out.is_some() {
        return stdout::write(format!("{public}\n").as_bytes());
    }
    // Built by hand, so that the key in clear is only in memory that is wiped.
    let clear = Zeroizing::new(STANDARD.encode(drawn.plaintext.expose()));
    let public = public.to_string();
    let (_, public) = public.split_at(1);
    let line = Zeroizing::new(["{\"plaintext\":\"", &clear, "\",", public, "\n"].concat());
    stdout::write(line.as_bytes())
}

/// Checked before the data key is drawn, which would otherwise be lost.
fn must_be_new(path: Option<&Path>) -> Result<(), CliError> {
    let Some(path) = path else { return Ok(()) };
    files::create_new(path)?;
    std::fs::remove_file(path).map_err(CliError::file("remove", path))
}

async fn register(args: RegisterArgs, session: &Session) -> Result<(), CliError> {
    let file = Input::read_or_stdin(&args.input, Kind::SIGNATURE)?;
    let key = file.secret(args.format)?;
    conclave_admin::import::material::warn_of_text(&file, &key, &session.output);
    let request = v1::RegisterDataKeyRequest {
        request_id: Vec::new(),
        key: args.key,
        context: context(args.context)?,
        labels: context(args.labels)?,
        plaintext: key.bytes.to_vec(),
        life: None,
    };
    let made = session.client()?.register_data_key(request).await?;
    let id = hex::encode(&made.data_key_id);
    let json = || json!({ "key": made.key, "version": made.version, "data_key_id": id });
    session.output.print(|| id.clone(), json)
}

async fn generate_pair(args: PairArgs, session: &Session) -> Result<(), CliError> {
    must_be_new(Some(&args.public_out))?;
    must_be_new(args.private_out.as_deref())?;
    let request = v1::GenerateDataKeyPairRequest {
        key: args.key,
        algorithm: args.algorithm.number(),
        context: context(args.context)?,
        without_private_key: args.private_out.is_none(),
        ..v1::GenerateDataKeyPairRequest::default()
    };
    let pair = session.client()?.generate_data_key_pair(request).await?;
    let public = PublicKey::from_spki(&pair.public_key).map_err(|_| ClientError::BadAnswer {
        what: "the public key is not valid",
    })?;
    files::write_new(&args.public_out, public.pem().as_bytes())?;
    if let Some(path) = &args.private_out {
        files::write_new(path, pair.private_key.expose())?;
    }
    let wrapped = STANDARD.encode(&pair.ciphertext);
    session.output.print(
        || wrapped.clone(),
        || json!({ "ciphertext": wrapped, "key": pair.key, "version": pair.version }),
    )
}

async fn decrypt(args: DecryptArgs, session: &Session) -> Result<(), CliError> {
    let out = Destination::secret(args.out.as_deref(), session.output)?;
    let request = v1::DecryptDataKeyRequest {
        data_key_id: args.id.0,
        context: context(args.context)?,
        ..v1::DecryptDataKeyRequest::default()
    };
    let opened = session.client()?.decrypt_data_key(request).await?;
    out.put(opened.plaintext.expose()).await
}

async fn list(args: ListArgs, session: &Session) -> Result<(), CliError> {
    let data_keys = all(&session.client()?, args).await?;
    let json = || data_keys.json();
    session
        .output
        .print(|| list_text(&data_keys), || json!({ "data_keys": json() }))
}

async fn all(client: &Client, args: ListArgs) -> Result<Vec<v1::DataKey>, ClientError> {
    let mut request = v1::ListDataKeysRequest {
        key: args.key,
        version: args.version.unwrap_or(0),
        labels: args.labels.into_iter().collect(),
        page_size: DATA_KEYS_PER_PAGE,
        ..v1::ListDataKeysRequest::default()
    };
    let mut data_keys = Vec::new();
    loop {
        let page = client.list_data_keys(request.clone()).await?;
        data_keys.extend(page.data_keys);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(data_keys);
        }
    }
}

fn list_text(data_keys: &[v1::DataKey]) -> String {
    let row = |it: &v1::DataKey| {
        vec![
            hex::encode(&it.data_key_id),
            it.version.to_string(),
            show::time(it.created_at.as_ref()),
            show::pairs(&it.context),
            show::pairs(&it.labels),
        ]
    };
    let headings = ["ID", "VERSION", "CREATED", "CONTEXT", "LABELS"];
    table::render(&headings, &data_keys.iter().map(row).collect::<Vec<_>>())
}
