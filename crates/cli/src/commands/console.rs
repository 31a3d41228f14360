//! `conclave console`.

use crate::error::CliError;
use crate::parse::principal;
use crate::session::Session;
use crate::show::{Json as _, json_of};
use crate::{show, table};
use clap::Subcommand;
use conclave_client::v1;
use conclave_core::limits::INVITATION_LIFE_MS;
use conclave_core::sha256;
use conclave_crypto::Secret;
use conclave_env::Entropy as _;
use conclave_env::os::OsEntropy;
use serde_json::json;
use zeroize::Zeroizing;

#[derive(Debug, Subcommand)]
pub(crate) enum ConsoleCommand {
    /// Print a one-time code, with which you add a passkey in the browser
    #[command(after_help = "\
Whoever has the code can add a passkey in your name, so give it to nobody. The command needs a
certificate: a login is not enough.

Example:
  conclave console enrol")]
    Enrol,
    /// Show your passkeys, and how many sessions each has
    #[command(
        after_help = "Examples:\n  conclave console passkeys\n  conclave console passkeys --all"
    )]
    Passkeys {
        /// Those of somebody else; needs `access` or `audit` on `*`
        #[arg(long, value_name = "NAME", value_parser = principal)]
        principal: Option<String>,
        /// Those of everybody
        #[arg(long, conflicts_with = "principal")]
        all: bool,
    },
    /// Let one of your passkeys work for another year
    #[command(after_help = "\
Renew only a passkey that you know: the console shows the fingerprint of the one that you use.

Example:
  conclave console renew SHA256:2QvWw1Vb…")]
    Renew {
        /// From the console, or from `conclave console passkeys`
        fingerprint: String,
    },
    /// Remove a passkey, and end its sessions on all nodes
    #[command(after_help = "\
This also removes the passkey's signatures from open proposals, and ends all proposals that its
owner has made in the console. `enrol` rules that name the passkey stay: remove them, too.

Examples:
  conclave console revoke SHA256:2QvWw1Vb…
  conclave console revoke --all --principal bob")]
    Revoke {
        /// From `conclave console passkeys`
        #[arg(required_unless_present = "all")]
        fingerprint: Option<String>,
        /// All passkeys of this principal
        #[arg(long, conflicts_with = "fingerprint")]
        all: bool,
        /// The owner; needs `access` on `*` [default: you]
        #[arg(long, value_name = "NAME", value_parser = principal)]
        principal: Option<String>,
    },
    /// End all your sessions, in all browsers
    #[command(after_help = "Example:\n  conclave console sign-out")]
    SignOut,
}

pub(crate) async fn run(command: ConsoleCommand, session: &Session) -> Result<(), CliError> {
    let (client, output) = (session.client()?, session.output);
    match command {
        ConsoleCommand::Enrol => enrol(session).await,
        ConsoleCommand::Passkeys { principal, all } => {
            list(principal.or(all.then(|| "*".to_owned())), session).await
        }
        ConsoleCommand::Revoke {
            fingerprint,
            all,
            principal,
        } => {
            let fingerprint = fingerprint.unwrap_or_default();
            if fingerprint.is_empty() && !all {
                let problem = "the fingerprint is empty".to_owned();
                return Err(CliError::Usage {
                    problem,
                    remedy: "give a fingerprint from `conclave console passkeys`, or --all",
                });
            }
            let request = v1::RevokePasskeysRequest {
                request_id: Vec::new(),
                principal: principal.unwrap_or_default(),
                fingerprint,
            };
            client.revoke_passkeys(request).await?;
            output.note("note: if an `enrol` rule names a revoked passkey, remove the rule; see `conclave access list`");
            output.print(
                || "revoked, and signed out on all nodes".to_owned(),
                || json!({ "revoked": true }),
            )
        }
        ConsoleCommand::Renew { fingerprint } => {
            client
                .renew_passkey(v1::RenewPasskeyRequest {
                    request_id: Vec::new(),
                    fingerprint,
                })
                .await?;
            output.print(
                || "the passkey works for another year".to_owned(),
                || json!({ "renewed": true }),
            )
        }
        ConsoleCommand::SignOut => {
            client
                .sign_out(v1::SignOutRequest {
                    request_id: Vec::new(),
                    everywhere: true,
                })
                .await?;
            output.print(
                || "signed out on all nodes".to_owned(),
                || json!({ "signed_out": true }),
            )
        }
    }
}

async fn enrol(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let secret = Zeroizing::new(hex::encode(
        Secret::<16>::from_fn(|it| OsEntropy::new().fill(it)).expose(),
    ));
    let request = v1::InvitePasskeyRequest {
        request_id: Vec::new(),
        code_hash: sha256(secret.as_bytes()).to_vec(),
    };
    let principal = client.invite_passkey(request).await?.principal;
    let members = client.members(v1::MembersRequest {}).await?.members;
    let urls = members.iter().filter(|it| !it.console_url.is_empty());
    let urls: Vec<_> = urls.map(|it| format!("{}/enrol", it.console_url)).collect();
    let (code, minutes) = (
        Zeroizing::new(format!("{principal}:{}", *secret)),
        INVITATION_LIFE_MS / 60_000,
    );
    session.output.note(&match urls.first() {
        Some(url) => format!("Open {url} within {minutes} minutes, and enter this code. It works once."),
        None => "warning: this node knows no console. Ask an operator for its address, or see the manual (Console)".to_owned(),
    });
    session.output.print(
        || (*code).clone(),
        || json!({ "principal": principal, "code": *code, "urls": urls }),
    )
}

async fn list(principal: Option<String>, session: &Session) -> Result<(), CliError> {
    let (client, mut all) = (session.client()?, Vec::<v1::Passkey>::new());
    loop {
        let after = all.last().map_or_default(|it| it.principal.clone());
        let page = client
            .list_passkeys(v1::ListPasskeysRequest {
                principal: principal.clone().unwrap_or_default(),
                after,
            })
            .await?;
        if page.passkeys.is_empty() {
            break;
        }
        all.extend(page.passkeys);
    }
    let row = |it: &v1::Passkey| {
        let [added, signed_in, ends] =
            [it.added_at, it.signed_in_at, it.ends_at].map(|it| show::day(it.as_ref()));
        vec![
            it.principal.clone(),
            it.fingerprint.clone(),
            added,
            signed_in,
            ends,
            it.sessions.to_string(),
        ]
    };
    let text = || {
        if all.is_empty() {
            return "no passkeys. To add your own, get a code with `conclave console enrol`"
                .to_owned();
        }
        table::render(
            &[
                "PRINCIPAL",
                "FINGERPRINT",
                "ADDED",
                "SIGNED IN",
                "ENDS",
                "SESSIONS",
            ],
            &all.iter().map(row).collect::<Vec<_>>(),
        )
    };
    session
        .output
        .print(text, || json!({ "passkeys": all.json() }))
}

json_of! {
    v1::Passkey as passkey { principal, fingerprint, credential_id, public_key, certificate, added_at, signed_in_at, ends_at, sessions }
}
