//! `conclave sign` and `conclave verify`.

use super::mac::read;
use crate::destination::Destination;
use crate::error::CliError;
use crate::parse::{Scheme, key_name};
use crate::parse_bytes::{Bytes, Code, code, digest};
use crate::session::Session;
use crate::show;
use clap::Args;
use conclave_client::v1;
use conclave_input::{Input, Kind};
use serde_json::json;
use std::path::PathBuf;

const SIGN_HELP: &str = "\
Examples:
  conclave sign releases/linux --in notes.txt --out notes.sig
  conclave sign documents/pdf --digest $(sha256sum big.iso | cut -c-64) --scheme rsa-pkcs1-sha-256
  conclave sign tokens/api --jwt --in claims.json

Whoever has the public key verifies it without the cluster:
  conclave key public documents/pdf --out pub.pem
  openssl dgst -sha256 -verify pub.pem -signature big.sig big.iso

A signature does not say under which version it was made: keep the version with it. A message can
have up to 64 KiB; for a larger message, sign its digest.";

const VERIFY_HELP: &str = "\
Examples:
  conclave verify releases/linux --in notes.txt --signature-file notes.sig --version 1";

#[derive(Debug, Args)]
struct Signed {
    /// What to read [default: standard input]
    #[arg(long = "in", value_name = "FILE", conflicts_with = "digest")]
    input: Option<PathBuf>,
    /// The digest of the message, made with the scheme's hash; give it instead of the message
    #[arg(long, value_name = "HEX", value_parser = digest)]
    digest: Option<Bytes>,
    /// How the signature is made [default: ed25519, ecdsa-der, rsa-pss-sha-256 or ml-dsa, depending on the key]
    #[arg(long, value_enum)]
    scheme: Option<Scheme>,
    /// The key version [default: the primary one]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
}

#[derive(Debug, Args)]
#[command(after_help = SIGN_HELP)]
pub(crate) struct SignArgs {
    /// The key's name; the key must be for signing
    #[arg(value_parser = key_name)]
    key: String,
    #[command(flatten)]
    signed: Signed,
    /// Write the signature's bytes to this file [default: print version and signature, in hexadecimal]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Read claims in JSON, and make a JSON Web Token (with RSA: RS256, or as --scheme says); this also needs the permission `read`
    #[arg(long, conflicts_with = "digest")]
    jwt: bool,
}

#[derive(Debug, Args)]
#[command(after_help = VERIFY_HELP)]
pub(crate) struct VerifyArgs {
    /// The key's name
    #[arg(value_parser = key_name)]
    key: String,
    #[command(flatten)]
    signed: Signed,
    /// The signature: hex, base64, or what `conclave sign` prints
    #[arg(long, value_name = "HEX", value_parser = signature, required_unless_present = "signature_file")]
    signature: Option<Code>,
    /// A file with the signature's bytes, or with any of these forms
    #[arg(long, value_name = "FILE", conflicts_with = "signature")]
    signature_file: Option<PathBuf>,
}

fn signature(text: &str) -> Result<Code, String> {
    code(text).map_err(|why| format!("{why}, or name a file with --signature-file"))
}

/// The message, or its digest if there is one.
async fn message(signed: &Signed, session: &Session) -> Result<Result<Vec<u8>, Vec<u8>>, CliError> {
    if let Some(Bytes(digest)) = &signed.digest {
        return Ok(Err(digest.clone()));
    }
    let message = read(
        signed.input.as_deref(),
        "with an ECDSA or RSA key, give the message's digest with --digest; Ed25519 and ML-DSA cannot sign larger messages",
        session,
    )
    .await?;
    Ok(Ok(message.to_vec()))
}

fn scheme(scheme: Option<Scheme>) -> i32 {
    let scheme = scheme.map(v1::SignatureScheme::from);
    scheme.unwrap_or_default().into()
}

pub(crate) async fn sign(args: SignArgs, session: &Session) -> Result<(), CliError> {
    use v1::sign_request::Input as It;
    let mut request = v1::SignRequest {
        request_id: Vec::new(),
        key: args.key,
        version: args.signed.version.unwrap_or(0),
        scheme: scheme(args.signed.scheme),
        input: None,
    };
    if args.jwt {
        return super::jwt::sign(
            request,
            args.signed.input.as_deref().unwrap_or("-".as_ref()),
            args.out.as_deref(),
            session,
        )
        .await;
    }
    request.input = Some(
        message(&args.signed, session)
            .await?
            .map_or_else(It::Digest, It::Message),
    );
    let made = session.client()?.sign(request).await?;
    let (version, hex) = (made.version, hex::encode(&made.signature));
    let scheme = show::scheme(made.scheme);
    if let Some(path) = &args.out {
        let out = Destination::public(Some(path), false, session.output)?;
        out.put(&made.signature).await?;
        return session.output.print(
            || {
                format!(
                    "{}: by version {version} of {}, {scheme}",
                    path.display(),
                    made.key
                )
            },
            || json!({ "out": path, "key": made.key, "version": version, "scheme": scheme }),
        );
    }
    session.output.print(
        || format!("{version}  {hex}"),
        || json!({ "signature": hex, "key": made.key, "version": version, "scheme": scheme }),
    )
}

pub(crate) async fn verify(args: VerifyArgs, session: &Session) -> Result<(), CliError> {
    use v1::verify_request::Input as It;
    let signature = match (args.signature, &args.signature_file) {
        (Some(signature), _) => signature,
        (None, Some(path)) => {
            let file = Input::read(path, Kind::SIGNATURE)?;
            let text = file.text().ok().and_then(|text| code(&text).ok());
            text.unwrap_or_else(|| Code {
                bytes: file.raw().to_vec(),
                ..Code::default()
            })
        }
        (None, None) => Code::default(),
    };
    let given = message(&args.signed, session).await?;
    let request = v1::VerifyRequest {
        request_id: Vec::new(),
        key: args.key,
        version: args.signed.version.or(signature.version).unwrap_or(0),
        scheme: scheme(args.signed.scheme.or(signature.scheme)),
        input: Some(given.map_or_else(It::Digest, It::Message)),
        signature: signature.bytes,
        any_salt_length: false,
    };
    let verified = session.client()?.verify(request).await?;
    let (key, version) = (verified.key, verified.version);
    session.output.print(
        || format!("verified: signed under version {version} of {key}"),
        || json!({ "verified": true, "key": key, "version": version }),
    )
}
