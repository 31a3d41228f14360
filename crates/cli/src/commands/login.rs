//! `conclave login`.

use crate::destination::Destination;
use crate::error::CliError;
use crate::files;
use crate::parse::principal;
use crate::session::Session;
use clap::{ArgGroup, Args};
use conclave_admin::oidc::{from_browser, from_github};
use conclave_client::{Login, Proof};
use conclave_env::os::OsEntropy;
use conclave_input::{Input, Kind};
use conclave_tls::TlsDialer;
use futures::FutureExt as _;
use serde_json::json;
use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

/// The first line of a login's file. No other file is overwritten.
const MARK: &str = "# Written by `conclave login`. Keep this file secret.\n";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("proof").required(true), after_help = "\
Examples:
  conclave login --issuer https://login.example.com --client-id conclave    a person, with a browser
  conclave login --token-file /var/run/secrets/conclave/token               Kubernetes, or any OIDC token
  conclave login --github CLUSTER_ID                                        GitHub Actions
  conclave login --svid svid.pem --svid-key svid_key.pem                    SPIFFE

Later commands use the login for an hour, unless you give them another certificate. If the issuer
needs a client secret, set CONCLAVE_CLIENT_SECRET. The manual (Authentication) explains issuers and bindings.")]
pub(crate) struct LoginArgs {
    /// A node's web port; repeat the option for several nodes [default: `web` in the profile, or `CONCLAVE_WEB`]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    web: Vec<String>,
    /// A file with a token, or - for standard input
    #[arg(long, value_name = "FILE", group = "proof")]
    token_file: Option<PathBuf>,
    /// Ask GitHub Actions for a token with this audience: usually the cluster's id
    #[arg(long, value_name = "AUDIENCE", group = "proof")]
    github: Option<String>,
    /// Confirm the login in a browser at this issuer (the device flow)
    #[arg(long, value_name = "URL", group = "proof", requires = "client_id")]
    issuer: Option<String>,
    /// The id under which the issuer knows Conclave
    #[arg(long, value_name = "ID", requires = "issuer")]
    client_id: Option<String>,
    /// An X.509-SVID
    #[arg(long, value_name = "FILE", group = "proof", requires = "svid_key")]
    svid: Option<PathBuf>,
    /// The private key of the SVID
    #[arg(long, value_name = "FILE", requires = "svid")]
    svid_key: Option<PathBuf>,
    /// Who you want to be, if you have several bindings
    #[arg(long = "as", value_name = "PRINCIPAL", value_parser = principal)]
    principal: Option<String>,
    /// Write the certificate and its key into this file, for --cert and --cert-key or for another program
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(crate) async fn run(args: LoginArgs, session: &Session) -> Result<(), CliError> {
    let settings = session.login_settings(args.web.clone(), args.out.clone())?;
    let network = TlsDialer::new(&settings.ca).map_err(|it| CliError::Tls {
        problem: it.to_string(),
    })?;
    let path = &settings.file;
    files::check_is_file(path)?;
    let is_other = |old: Input| !old.raw().is_empty() && !old.raw().starts_with(MARK.as_bytes());
    if path.is_file() && Input::read(path, Kind::TOKEN).map_or(true, is_other) {
        return Err(CliError::Exists { path: path.clone() });
    }
    if args.out.is_none() {
        files::create_dir(path.parent().unwrap_or(Path::new(".")))?;
    }
    let destination = Destination::secret(Some(path), session.output)?;
    let login = Login {
        endpoints: settings.web,
        principal: args.principal.clone(),
        proof: proof(&args, session).await?,
    };
    let done = login
        .once(
            Arc::new(network),
            Arc::new(OsEntropy::new()),
            session.deadline(),
        )
        .await?;
    let pem = Zeroizing::new([MARK, &done.pem()].concat());
    destination.put(pem.as_bytes()).await?;
    if settings.is_hidden && args.out.is_none() {
        session.output.note(
            "note: your settings name another certificate, and commands will use that one: unset CONCLAVE_CERT and \
             CONCLAVE_CERT_KEY, or use a profile without `cert`",
        );
    }
    let seconds = done.lifetime.as_secs();
    session.output.print(
        || {
            format!(
                "logged in as {} for {} minutes",
                done.principal,
                seconds / 60
            )
        },
        || json!({ "principal": done.principal, "lifetime_seconds": seconds, "file": path }),
    )
}

async fn proof(args: &LoginArgs, session: &Session) -> Result<Proof, CliError> {
    let token = Zeroizing::new(match args {
        LoginArgs {
            svid: Some(cert),
            svid_key: Some(key),
            ..
        } => {
            let (cert, key) = (cert.clone(), key.clone());
            return Ok(Proof::Svid { cert, key });
        }
        LoginArgs {
            issuer: Some(issuer),
            client_id: Some(id),
            ..
        } => {
            let secret = conclave_input::variable("CONCLAVE_CLIENT_SECRET").map(Zeroizing::new);
            let secret = secret.as_deref().map(String::as_str);
            from_browser(issuer, id, secret, &session.output).await?
        }
        LoginArgs {
            github: Some(audience),
            ..
        } => from_github(audience, |name| env::var(name).ok()).await?,
        LoginArgs { token_file, .. } => {
            let path = token_file.as_deref().expect("clap requires one proof");
            Input::read_or_stdin(path, Kind::TOKEN)?
                .lines()?
                .to_string()
        }
    });
    Ok(Proof::Token(Arc::new(move || {
        std::future::ready(Ok(token.to_string())).boxed()
    })))
}
