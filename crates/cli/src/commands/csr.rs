//! `conclave key csr`.

use crate::destination::Destination;
use crate::error::CliError;
use crate::parse::key_name;
use crate::session::Session;
use clap::Args;
use conclave_admin::csr::{self, AlternativeName, Attribute};
use conclave_client::Client;
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Example:
  conclave key csr web/shop --subject 'O=Acme, Inc.' --subject CN=shop.example.com --san shop.example.com --out shop.csr

The parts of a subject have OpenSSL's names: C, ST, L, street, postalCode, O, OU, CN, DC, UID, emailAddress, serialNumber,
title, GN, SN, initials, pseudonym, description, businessCategory, organizationIdentifier and dnQualifier.

You need the permissions `read` and `sign`. An RSA key signs by PKCS#1 v1.5 with SHA-256.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct CsrArgs {
    /// The key's name; the key must be for signing
    #[arg(value_parser = key_name)]
    name: String,
    /// One part of the subject, such as CN=shop; repeat the option for others, which keep their order
    #[arg(long, value_name = "NAME=VALUE", value_parser = Attribute::parse, required_unless_present = "san")]
    subject: Vec<Attribute>,
    /// A DNS name, IP address, mail address or URI for the certificate; repeat the option for several. In a URI, write a comma as %2C
    #[arg(long, value_name = "NAME", value_parser = AlternativeName::parse, value_delimiter = ',')]
    san: Vec<AlternativeName>,
    /// The key version [default: the primary one]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Write the request to this file [default: print it]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(crate) async fn run(client: &Client, args: CsrArgs, session: &Session) -> Result<(), CliError> {
    let out = args
        .out
        .as_deref()
        .map(|it| Destination::public(Some(it), false, session.output))
        .transpose()?;
    let request = csr::make(client, args.name, args.version, &args.subject, &args.san).await?;
    let text = match out {
        Some(out) => {
            out.put(request.csr.as_bytes()).await?;
            format!(
                "wrote the request for version {} of {}",
                request.version, request.key
            )
        }
        None => request.csr.trim_end().to_owned(),
    };
    session.output.print(|| text, || json!(request))
}
