//! `conclave access issuer`, `credential` and `revoke`.

use super::{bad_rule, fetch, make, send};
use crate::error::CliError;
use crate::parse::{moment, principal};
use crate::session::Session;
use crate::show::{Json as _, json_of};
use crate::{files, show, table};
use clap::Subcommand;
use conclave_admin::https::{Https, text};
use conclave_client::{Client, v1};
use conclave_core::limits::RULES_PER_CHANGE_MAX;
use conclave_core::rules::{Identity, SPIFFE};
use conclave_core::{Rule, RulesChange};
use conclave_crypto::credential::{access_keys, credential_id, short_access_keys};
use conclave_env::RemoteIdentity;
use conclave_input::key_set::{self, IssuerKey, Public};
use conclave_input::{Input, Kind};
use conclave_tls::{is_authority, subject_of};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Debug, Subcommand)]
pub(crate) enum IssuerCommand {
    /// Show the issuers that rules name, and their keys
    #[command(after_help = "Example:\n  conclave access issuer list")]
    List,
    /// Bring the present keys of issuers into the cluster; run this from a timer
    #[command(after_help = "\
You need the rule `allow NAME refresh on *`. Only the role `all` includes this permission, because
anybody who can replace an issuer's keys can log in with any binding of that issuer.

Examples:
  conclave access issuer refresh
  conclave access issuer refresh spiffe://example.org --from bundle.json
  kubectl get --raw /openid/v1/jwks | conclave access issuer refresh https://kubernetes.default.svc.cluster.local --from -")]
    Refresh {
        /// Only this issuer [default: all issuers with an https URL]
        issuer: Option<String>,
        /// A file with the keys, - for standard input, or an https URL [default: the `jwks_uri` in the issuer's configuration]
        #[arg(long, requires = "issuer")]
        from: Option<String>,
        /// A file with a bearer token, for an issuer that shows its keys only to known callers, as Kubernetes does
        #[arg(long, value_name = "FILE", requires = "issuer")]
        token_file: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum CredentialCommand {
    /// Make a secret for a program that cannot use a certificate
    #[command(after_help = "\
Nobody can get the secret again. `conclave access list --for PRINCIPAL` shows its rule.

Example:
  conclave access credential create billing --for payments --until 2027-06-01T00:00:00Z --out billing.secret")]
    Create {
        /// The principal that a caller with this secret acts as
        #[arg(value_parser = principal)]
        principal: String,
        /// The keyring or the key that the secret is for, or '*'
        #[arg(long = "for", value_name = "SCOPE")]
        scope: String,
        /// When the secret expires, such as 2027-06-01T00:00:00Z
        #[arg(long, value_name = "TIME", value_parser = moment)]
        until: prost_types::Timestamp,
        /// A new file for the secret
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Write a credentials file for the tools and SDKs of AWS
        #[arg(long)]
        aws: bool,
        /// Write what AWS KMS needs to call Conclave as an external key store, as JSON
        #[arg(long, conflicts_with = "aws")]
        xks: bool,
    },
    /// Revoke a credential: remove its rule
    #[command(
        after_help = "Examples:\n  conclave access credential revoke 8f14e45fceea167a5a36dedd4bea2543\n  conclave access credential revoke --old"
    )]
    Revoke {
        /// The id in its rule and in audit records; or a file with the secret or the access key id, - for standard input
        #[arg(required_unless_present = "old")]
        credential: Option<String>,
        /// Revoke all credentials of the old service key, and so end their overlap now
        #[arg(long, conflicts_with = "credential")]
        old: bool,
    },
}

pub(super) async fn issuer(
    command: IssuerCommand,
    client: &Client,
    session: &Session,
) -> Result<(), CliError> {
    let (issuer, from, token_file) = match command {
        IssuerCommand::List => return print(&list(client).await?, session),
        IssuerCommand::Refresh {
            issuer,
            from,
            token_file,
        } => (issuer, from, token_file),
    };
    if let Some(issuer) = issuer {
        let token = token_file.map(|file| Input::read_or_stdin(&file, Kind::TOKEN)?.lines());
        let token = token.transpose()?;
        let token = token.as_ref().map(|it| it.trim());
        return print(
            &[refresh(issuer, from.as_deref(), token, client, session).await?],
            session,
        );
    }
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for it in list(client)
        .await?
        .into_iter()
        .filter(|it| !it.url.starts_with(SPIFFE))
    {
        // One issuer that is down must not leave the others with old keys.
        match refresh(it.url.clone(), None, None, client, session).await {
            Ok(issuer) => done.push(issuer),
            Err(error) => failed.push((it.url, error)),
        }
    }
    print(&done, session)?;
    let last = failed.pop();
    for (url, error) in failed {
        session.output.note(&format!("{url}: {error}"));
    }
    last.map_or(Ok(()), |(_, error)| Err(error))
}

async fn list(client: &Client) -> Result<Vec<v1::Issuer>, CliError> {
    let mut all: Vec<v1::Issuer> = Vec::new();
    loop {
        let after = all.last().map_or_default(|it| it.url.clone());
        let page = client
            .list_issuers(v1::ListIssuersRequest {
                after,
                page_size: 0,
            })
            .await?;
        if page.issuers.is_empty() {
            return Ok(all);
        }
        all.extend(page.issuers);
    }
}

async fn refresh(
    issuer: String,
    from: Option<&str>,
    token: Option<&str>,
    client: &Client,
    session: &Session,
) -> Result<v1::Issuer, CliError> {
    let key_set = match from {
        Some(url) if url.contains("://") => {
            Https::new()?.get_published(url, token).await?.to_string()
        }
        Some(file) => Input::read_or_stdin(file.as_ref(), Kind::KEY_SET)?
            .lines()?
            .to_string(),
        None if issuer.starts_with(SPIFFE) => {
            return Err(CliError::Usage {
                problem: "a trust domain does not say where its bundle is".to_owned(),
                remedy: "give the bundle with --from; `spire-server bundle show -format spiffe` prints it",
            });
        }
        None => {
            let https = Https::new()?;
            let found = https.discover_with(&issuer, token).await?;
            https
                .get_published(text(&found, "jwks_uri", &issuer)?, token)
                .await?
                .to_string()
        }
    };
    // The cluster says what is wrong with a set that cannot be read.
    let given = key_set::read(&key_set, issuer.starts_with(SPIFFE)).unwrap_or_default();
    let request = v1::RefreshIssuerRequest {
        request_id: Vec::new(),
        issuer,
        key_set,
    };
    let kept = client.refresh_issuer(request).await?;
    let is_kept = |key: &IssuerKey| match &key.public {
        Ok(Public::Token { .. }) => kept.key_ids.contains(&key.id),
        Ok(Public::Authority(der)) => is_authority(der),
        Err(_) => false,
    };
    for key in given.iter().filter(|it| !is_kept(it)) {
        let warning = format!("{}: {}", kept.url, key.left_out());
        session.output.warning(&warning);
    }
    Ok(kept)
}

fn print(issuers: &[v1::Issuer], session: &Session) -> Result<(), CliError> {
    let refreshed = |it: &v1::Issuer| it.refreshed_at.as_ref().map(|at| show::time(Some(at)));
    let row = |it: &v1::Issuer| {
        let keys = (it.key_ids.len() + it.authorities as usize).to_string();
        vec![
            it.url.clone(),
            it.audiences.join(","),
            keys,
            refreshed(it).unwrap_or("never".to_owned()),
        ]
    };
    session.output.print(
        || {
            table::render(
                &["ISSUER", "AUDIENCE", "KEYS", "REFRESHED"],
                &issuers.iter().map(row).collect::<Vec<_>>(),
            )
        },
        || json!({ "issuers": issuers.json() }),
    )
}

json_of! { v1::Issuer as issuer { url, audiences, key_ids, authorities, refreshed_at } }

pub(super) async fn credential(
    command: CredentialCommand,
    client: &Client,
    session: &Session,
) -> Result<(), CliError> {
    let mut change = RulesChange::default();
    match command {
        CredentialCommand::Create {
            principal,
            scope,
            until,
            out,
            aws,
            xks,
        } => {
            if out == Path::new("-") {
                return Err(CliError::Usage {
                    problem: "the secret goes only into a file".to_owned(),
                    remedy: "give the name of a new file with --out",
                });
            }
            if (aws || xks) && scope == "*" {
                return Err(CliError::Usage {
                    problem: "a credential for AWS cannot be for all keyrings".to_owned(),
                    remedy: "name one keyring or one key with --for",
                });
            }
            let (expires_at, keyring) = (
                Some(until),
                scope.split('/').next().unwrap_or_default().to_owned(),
            );
            let drawn = client
                .draw_credential(v1::DrawCredentialRequest {
                    principal,
                    scope,
                    expires_at,
                })
                .await?;
            change.add.insert(drawn.rule.parse().map_err(bad_rule)?);
            let secret = Zeroizing::new(drawn.credential);
            let file = match (aws, xks) {
                (true, _) => aws_file(&secret)?,
                (_, true) => xks_file(&secret, &keyring)?,
                (false, false) => secret,
            };
            // First, because the rule may have to wait for approvals.
            files::write_new(&out, file.as_bytes())?;
            session.output.note(&format!(
                "wrote the secret to {}. It works only with this rule, and with an `allow` rule for its principal:",
                out.display()
            ));
        }
        CredentialCommand::Revoke { credential, .. } => {
            let Some(credential) = credential else {
                return revoke_old(client, session).await;
            };
            let wanted = id_of(&credential)?;
            let is_it = |it: &Rule| matches!(it.identity(), Some(Identity::Credential { id, .. }) if id.to_string() == wanted);
            let rules = fetch(client, "*", "").await?.rules;
            change.remove = rules
                .iter()
                .filter_map(|it| it.text.parse().ok())
                .filter(is_it)
                .collect();
            if change.remove.is_empty() {
                super::wait_for_regions("*", client).await?;
                return Err(CliError::NothingDone {
                    problem: "no rule that you may see has a credential with this id".to_owned(),
                    remedy: "look for the id with `conclave access list`",
                });
            }
        }
    }
    make(&change, client, session).await
}

async fn revoke_old(client: &Client, session: &Session) -> Result<(), CliError> {
    let found = fetch(client, "*", "").await?;
    if found.revision == 0 {
        let problem = "you may not see all credentials: this needs `access` on *";
        return Err(CliError::Refused(problem.to_owned()));
    }
    let custody = client.custody_status(v1::CustodyStatusRequest {}).await?;
    if custody.handover.is_some_and(|it| it.replace_secrets) {
        return Err(CliError::NothingDone {
            problem: "the service key is not replaced yet, so its credentials still work"
                .to_owned(),
            remedy: "finish the handover that `conclave custody status` shows, and repeat this command",
        });
    }
    let old = found.rules.iter().filter(|it| it.old_credential);
    let old: Vec<Rule> = old.filter_map(|it| it.text.parse().ok()).collect();
    for rules in old.chunks(RULES_PER_CHANGE_MAX) {
        let change = RulesChange {
            remove: rules.iter().cloned().collect(),
            ..RulesChange::default()
        };
        send(&change, client).await?;
    }
    super::wait_for_regions("*", client).await?;
    let removed: Vec<_> = old.iter().map(Rule::to_string).collect();
    let lines = removed.iter().map(|it| format!("- {it}\n"));
    session.output.print(
        || lines.collect::<String>() + "only credentials of the present service key work",
        || json!({ "removed": removed }),
    )
}

fn aws_file(credential: &str) -> Result<Zeroizing<String>, CliError> {
    let (access_key, secret) = access_keys(credential).ok_or_else(unknown_form)?;
    let (first, second) = (
        "[default]\naws_access_key_id = ",
        "\naws_secret_access_key = ",
    );
    Ok([first, &access_key, second, &secret, "\n"].concat().into())
}

/// The input of `--cli-input-json`, for `aws kms create-custom-key-store` and `update-custom-key-store`.
fn xks_file(credential: &str, keyring: &str) -> Result<Zeroizing<String>, CliError> {
    let (access_key, secret) = short_access_keys(credential).ok_or_else(unknown_form)?;
    let start = format!(
        r#"{{"XksProxyUriPath": "/{keyring}/kms/xks/v1",
 "XksProxyAuthenticationCredential": {{"AccessKeyId": "{access_key}", "RawSecretAccessKey": ""#
    );
    Ok([&start, secret.as_str(), "\"}}\n"].concat().into())
}

fn unknown_form() -> CliError {
    CliError::NothingDone {
        problem: "the node has made a credential of an unknown form".to_owned(),
        remedy: "upgrade this program",
    }
}

fn is_credential_id(text: &str) -> bool {
    hex::decode(text).is_ok_and(|it| it.len() == 16)
}

/// `credential` is an id, or a file.
fn id_of(credential: &str) -> Result<String, CliError> {
    if is_credential_id(credential) {
        return Ok(credential.to_ascii_lowercase());
    }
    let text = Input::read_or_stdin(credential.as_ref(), Kind::TOKEN)?.text();
    let text = text.map_err(CliError::input("USAGE"))?;
    let mut ids = text
        .split(|it: char| it.is_whitespace() || it == '"')
        .filter_map(credential_id);
    let id = ids.next().filter(|_| ids.next().is_none());
    id.map(|it| it.to_string()).ok_or_else(|| CliError::Usage {
        problem: format!("{credential} holds no credential, or more than one"),
        remedy: "give the file that `conclave access credential create` has written, or the id in the rule",
    })
}

/// `certificate` is the SHA-256 of a public key, or a file. The file's authorities are only the chain of its other certificates.
pub(super) fn revocations(
    certificate: &str,
    session: &Session,
) -> Result<BTreeSet<Rule>, CliError> {
    let path = Path::new(certificate);
    // Not with colons: a hash in that form is nearly always the fingerprint of a certificate.
    if let Ok(rule) = format!("revoke certificate {}", certificate.to_ascii_lowercase()).parse() {
        session.output.note(
            "note: this must be a `credential_id` of the audit log, or a token's accessor. The fingerprint of a certificate \
             revokes nothing. If you are not sure, give the certificate's file",
        );
        return Ok([rule].into());
    }
    if is_credential_id(certificate) {
        return Err(CliError::Usage {
            problem: "this is the id of a credential, not of a certificate".to_owned(),
            remedy: "run `conclave access credential revoke` with it",
        });
    }
    let wrong = |expected| CliError::NoKey {
        path: path.to_owned(),
        expected,
    };
    let mut rules = BTreeSet::new();
    for der in Input::read(path, Kind::CERTIFICATES)?.certificates()? {
        let subject = match subject_of(&der) {
            Err(_) if is_authority(&der) => continue,
            subject => subject.map_err(|_| wrong("a file with only certificates of principals"))?,
        };
        if let RemoteIdentity::Node(_) = subject.identity {
            return Err(CliError::NothingDone {
                problem: "this is the certificate of a node, and rules do not stop nodes"
                    .to_owned(),
                remedy: "have your authority revoke it: see \"Somebody was on a node\" in the manual (Incidents)",
            });
        }
        let key = subject.authentication.id().try_into();
        rules.insert(Rule::revoking(
            &key.map_err(|_| wrong("a certificate of a principal"))?,
        ));
    }
    if rules.is_empty() {
        return Err(wrong("a certificate of a principal"));
    }
    Ok(rules)
}
