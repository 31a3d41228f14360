//! `conclave encrypt` and `conclave decrypt`.

use crate::base64_io::Base64Reader;
use crate::destination::Destination;
use crate::error::CliError;
use crate::files;
use crate::limits::READ_BYTES;
use crate::parse::{key_name, pair};
use crate::progress::Progress;
use crate::session::Session;
use crate::stdout;
use crate::terminal::TerminalText;
use clap::Args;
use conclave_client::{ClientError, Context};
use conclave_input::encoded::{Decoder, STREAM_START_BYTES, from_base64};
use rustix::fs::FileType;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use tokio::io::{AsyncRead, AsyncReadExt as _};

const ENCRYPT_HELP: &str = "\
Examples:
  conclave encrypt payments/card-pan --in pan.txt --out pan.enc --context order=17
  tar c photos | conclave encrypt home/backup > photos.tar.enc
  echo -n 4111111111111111 | conclave encrypt payments/card-pan --base64

Input up to 32 KiB is encrypted by the cluster in one call. Larger input of any size is
encrypted here, in constant memory, under a data key that the cluster generates and wraps. The
context is authenticated, not secret, and written to the audit log; decrypt needs the same
context.";

const DECRYPT_HELP: &str = "\
Examples:
  conclave decrypt --in pan.enc --context order=17
  conclave decrypt < photos.tar.enc | tar x
  conclave decrypt --key payments/card-pan --base64 --in pan.b64 --out pan.txt

The ciphertext names its key and version. With --out, the file appears only after the whole
ciphertext has been authenticated. In a pipe, each part is written as soon as it is authenticated.
If the input was cut short, the command notices this only at the end: the exit code is then 1, and
you must not use the output.";

/// `conclave encrypt`.
#[derive(Debug, Args)]
#[command(after_help = ENCRYPT_HELP)]
pub(crate) struct EncryptArgs {
    /// The key's name, such as payments/card-pan
    #[arg(value_parser = key_name)]
    key: String,
    #[command(flatten)]
    files: Files,
    /// Write base64 text
    #[arg(long)]
    base64: bool,
}

/// `conclave decrypt`.
#[derive(Debug, Args)]
#[command(after_help = DECRYPT_HELP)]
pub(crate) struct DecryptArgs {
    /// Refuse ciphertexts of any other key
    #[arg(long, value_name = "NAME", value_parser = key_name)]
    key: Option<String>,
    #[command(flatten)]
    files: Files,
    /// Refuse input that is not base64 or hex. Without this option, such text is decoded, too
    #[arg(long)]
    base64: bool,
}

#[derive(Debug, Args)]
struct Files {
    /// A pair of the encryption context; repeat it for several
    #[arg(long = "context", value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// What to read [default: standard input]
    #[arg(long = "in", value_name = "FILE")]
    input: Option<PathBuf>,
    /// Where to write; replaces a file that exists [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

impl Files {
    /// `None` for `-`, too, so that a terminal gets only text.
    fn out(&self) -> Option<&Path> {
        let out = self.out.as_deref();
        out.filter(|it| *it != Path::new(files::STANDARD_STREAM))
    }

    /// Whether the shell has sent standard output to the input file. After `>`, the file is empty, and after `>>` it never ends.
    fn is_input_overwritten(&self) -> bool {
        let input = match self.input.as_deref() {
            Some(path) if path.exists() => rustix::fs::stat(path),
            _ => rustix::fs::fstat(io::stdin()),
        };
        let (Ok(input), Ok(output)) = (input, rustix::fs::fstat(io::stdout())) else {
            return false;
        };
        self.out().is_none()
            && FileType::from_raw_mode(input.st_mode).is_file()
            && (input.st_dev, input.st_ino) == (output.st_dev, output.st_ino)
    }
}

/// Encrypts input of any size.
pub(crate) async fn encrypt(args: EncryptArgs, session: &Session) -> Result<(), CliError> {
    let context = context(args.files.context.clone())?;
    if args.files.is_input_overwritten() {
        return Err(CliError::Usage {
            problem: "standard output is the input file".to_owned(),
            remedy: "use --out, which replaces a file only at the end. If you used `>`, the shell has already emptied the file",
        });
    }
    let client = session.client()?;
    let mut destination = Destination::public(args.files.out(), args.base64, session.output)?;
    let input = open(args.files.input.as_deref(), session)?;
    let done = client
        .encrypt_stream(&args.key, &context, input, destination.writer())
        .await;
    done.map_err(broken_pipe)?;
    destination.finish().await
}

/// Decrypts what `encrypt` made.
pub(crate) async fn decrypt(args: DecryptArgs, session: &Session) -> Result<(), CliError> {
    let context = context(args.files.context.clone())?;
    let client = session.client()?;
    let key = args.key.as_deref();
    let input = open_ciphertext(args.files.input.as_deref(), args.base64, session).await?;
    if args.files.out().is_none() && stdout::is_terminal() {
        let mut text = TerminalText::default();
        let done = client.decrypt_stream(key, &context, input, &mut text).await;
        return text.show(done);
    }
    let mut destination = Destination::secret(args.files.out(), session.output)?;
    let done = client
        .decrypt_stream(key, &context, input, destination.writer())
        .await;
    done.map_err(broken_pipe)?;
    destination.finish().await
}

/// Converts pairs to a map. Refuses a name that is given twice, because one of the values would be
/// lost.
pub(crate) fn context(pairs: Vec<(String, String)>) -> Result<Context, CliError> {
    let mut context = Context::new();
    for (name, value) in pairs {
        if context.contains_key(&name) {
            return Err(CliError::Usage {
                problem: format!("'{name}' was given twice"),
                remedy: "give each name once",
            });
        }
        context.insert(name, value);
    }
    Ok(context)
}

pub(crate) type Input = Pin<Box<dyn AsyncRead + Send>>;

/// Opens `path`, or standard input, and shows how far it has been read. `-` means standard input, unless a file has this name.
pub(crate) fn open(path: Option<&Path>, session: &Session) -> Result<Input, CliError> {
    let Some(path) = path.filter(|it| *it != Path::new(files::STANDARD_STREAM) || it.exists())
    else {
        return Ok(Box::pin(Progress::new(
            tokio::io::stdin(),
            None,
            session.output,
        )));
    };
    let file = conclave_input::open(path)?;
    let metadata = file.metadata().map_err(CliError::file("read", path))?;
    let len = metadata.is_file().then_some(metadata.len());
    let mut file = tokio::fs::File::from_std(file);
    file.set_max_buf_size(READ_BYTES);
    Ok(Box::pin(Progress::new(file, len, session.output)))
}

/// Like [`open`], but decodes base64 and hex. The start of a ciphertext is random, so it never looks like text.
pub(crate) async fn open_ciphertext(
    path: Option<&Path>,
    must_be_text: bool,
    session: &Session,
) -> Result<Input, CliError> {
    let mut rest = open(path, session)?;
    let start = files::read_start(&mut rest, path, STREAM_START_BYTES).await?;
    // `conclave datakey generate --output json` prints one line.
    let json: serde_json::Value = serde_json::from_slice(&start).unwrap_or_default();
    if let Some(ciphertext) = json["ciphertext"].as_str().and_then(from_base64) {
        return Ok(Box::pin(io::Cursor::new(ciphertext)));
    }
    let decoder = Decoder::for_stream(&start).or(must_be_text.then(Decoder::default));
    // A terminal would wait for a second end of its input.
    let rest = rest.take(if start.len() > STREAM_START_BYTES {
        u64::MAX
    } else {
        0
    });
    let whole = io::Cursor::new(start).chain(rest);
    Ok(match decoder {
        Some(decoder) => Box::pin(Base64Reader::new(whole, decoder)),
        None => Box::pin(whole),
    })
}

fn broken_pipe(error: ClientError) -> CliError {
    if let ClientError::Io { source, .. } = &error
        && source.kind() == io::ErrorKind::BrokenPipe
    {
        return CliError::BrokenPipe;
    }
    CliError::Client(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_has_each_name_once() {
        let pair = |name: &str| (name.to_owned(), "x".to_owned());
        assert_eq!(context(vec![pair("a"), pair("b")]).unwrap().len(), 2);
        assert_eq!(
            context(vec![pair("a"), pair("a")]).unwrap_err().exit_code(),
            2
        );
    }
}
