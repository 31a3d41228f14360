//! `conclave access`.

mod edit;
pub(super) mod effect;
mod grants;
mod identity;

use super::crypt;
use crate::error::CliError;
use crate::limits::RULES_PER_PAGE;
use crate::parse::{key_name, keyring, moment, pair, principal};
use crate::session::Session;
use crate::show::{Json as _, json_of};
use clap::{Args, Subcommand};
use conclave_client::{Client, v1};
use conclave_core::{Rule, RulesChange};
use serde_json::json;
use std::collections::BTreeSet;
use std::fmt::Display;

#[derive(Debug, Subcommand)]
pub(crate) enum AccessCommand {
    /// Add a rule
    #[command(after_help = "\
Examples:
  conclave access add 'allow lead admin on payments'
  conclave access add 'allow portal decrypt on payments when context.tenant = acme'
  conclave access add 'deny * export on *'
  conclave access add 'limit portal decrypt 200/s, 50000/day on payments'
  conclave access add 'require 2 of ciso,dpo,platform for destroy on payments'
  conclave access add 'issuer https://login.example.com'
  conclave access add 'bind portal to https://login.example.com when sub = 00u1a2b3c4'

A denial always wins, and the order of rules never matters. The manual (Access control) lists the permissions, roles
and conditions. The manual (Authentication) explains issuers and bindings.")]
    Add(Line),
    /// Remove a rule
    #[command(after_help = "Example:\n  conclave access remove 'allow portal user on payments'")]
    Remove(Line),
    /// Show the rules that you may see
    #[command(
        after_help = "Examples:\n  conclave access list payments\n  conclave access list --for portal"
    )]
    List {
        /// Only the rules that reach this keyring
        #[arg(value_parser = keyring)]
        keyring: Option<String>,
        /// Only the rules about this principal
        #[arg(long = "for", value_parser = principal)]
        principal: Option<String>,
    },
    /// Change the rules of a keyring in $EDITOR, and see the effect before you agree
    #[command(
        after_help = "Examples:\n  conclave access edit payments\n  conclave access edit payments --from payments.rules --yes"
    )]
    Edit(edit::EditArgs),
    /// Say whether the rules allow an action, and which rule decides
    #[command(after_help = "\
The exit code is 1 if the rules refuse the action.

Example:
  conclave access test --as portal decrypt payments/card --context tenant=acme")]
    Test(TestArgs),
    /// Show who can do what with a key, and why
    #[command(after_help = "Example:\n  conclave access who payments/card")]
    Who {
        /// A key or an alias
        #[arg(value_parser = key_name)]
        key: String,
    },
    /// Close a keyring: `allow` rules on '*' no longer reach it
    #[command(
        after_help = "Examples:\n  conclave access close payments\n  conclave access remove 'close payments'    opens it again"
    )]
    Close {
        /// The keyring must have an admin of its own
        #[arg(value_parser = keyring)]
        keyring: String,
    },
    /// The issuers of tokens, and their keys
    #[command(subcommand)]
    Issuer(identity::IssuerCommand),
    /// Shared secrets, for programs that cannot use a certificate
    #[command(subcommand)]
    Credential(identity::CredentialCommand),
    /// Revoke a certificate on all nodes at once, and every other certificate for the same key
    #[command(after_help = "\
Examples:
  conclave access revoke stolen.pem
  conclave access revoke 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08

A program that logs in gets a new certificate by itself. To stop it, remove its `bind` rule.")]
    Revoke {
        /// A PEM file, or the `credential_id` of an audit record
        certificate: String,
        /// Deprecated: `revoke PRINCIPAL ROLE KEYRING` takes a role back. Use `access remove`
        #[arg(value_parser = conclave_core::access::grant::ROLES, requires = "keyring")]
        role: Option<String>,
        /// Deprecated: the keyring of this role, or '*'
        #[arg(value_parser = keyring)]
        keyring: Option<String>,
    },
    /// Deprecated: give a principal a role on a keyring. Use `access add`
    #[command(after_help = "Example:\n  conclave access grant billing-app user payments")]
    Grant(grants::GrantArgs),
    /// Show who you are to the cluster, and the rules about you
    #[command(after_help = "Example:\n  conclave access whoami")]
    Whoami,
}

#[derive(Debug, Args)]
pub(crate) struct Line {
    /// The rule. Put it in single quotes, or your shell replaces a '*'
    #[arg(required = true)]
    rule: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// For example decrypt
    act: String,
    /// A key, an alias, a keyring or '*'
    key: String,
    /// The principal [default: you]
    #[arg(long = "as", value_parser = principal)]
    principal: Option<String>,
    /// A pair of the encryption context; repeat the option for more
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    /// The IP address that the call comes from [default: yours]
    #[arg(long)]
    source: Option<String>,
    /// The time of the call, such as 2027-01-04T09:00:00Z [default: now]
    #[arg(long, value_parser = moment)]
    at: Option<prost_types::Timestamp>,
}

/// The rules that reach a keyring, at one revision.
struct Present {
    keyring: String,
    rules: BTreeSet<Rule>,
    /// 0 if the caller may not see all of them.
    revision: u64,
}

pub(crate) async fn run(command: AccessCommand, session: &Session) -> Result<(), CliError> {
    let client = &session.client()?;
    let one = |line: String| Ok::<_, CliError>(BTreeSet::from([line.parse().map_err(bad_rule)?]));
    let mut change = RulesChange::default();
    match command {
        AccessCommand::Add(it) => change.add = one(it.rule.join(" "))?,
        AccessCommand::Remove(it) => change.remove = one(it.rule.join(" "))?,
        AccessCommand::Close { keyring } => change.add = one(format!("close {keyring}"))?,
        AccessCommand::Grant(args) => return args.grant(client, session).await,
        AccessCommand::Revoke {
            certificate: principal,
            role: Some(role),
            keyring: Some(keyring),
        } => {
            let args = grants::GrantArgs {
                principal,
                role,
                keyring,
            };
            return args.revoke(client, session).await;
        }
        AccessCommand::Revoke { certificate, .. } => {
            change.add = identity::revocations(&certificate, session)?;
        }
        AccessCommand::Issuer(it) => return identity::issuer(it, client, session).await,
        AccessCommand::Credential(it) => return identity::credential(it, client, session).await,
        AccessCommand::Edit(args) => return edit::run(args, client, session).await,
        AccessCommand::Test(args) => return test(args, client, session).await,
        AccessCommand::Who { key } => return effect::who(key, client, session).await,
        AccessCommand::List { keyring, principal } => {
            let (keyring, principal) = (keyring.unwrap_or_default(), principal.unwrap_or_default());
            let found = fetch(client, &keyring, &principal).await?.rules;
            // In the first release, the argument named a principal. Its member `grants` keeps this meaning.
            let granted = if session.output.is_json() && crate::parse::principal(&keyring).is_ok() {
                &fetch(client, "", &keyring).await?.rules
            } else {
                &found
            };
            return print(None, (&found, granted), session);
        }
        AccessCommand::Whoami => {
            let me = client.who_am_i(v1::WhoAmIRequest {}).await?.principal;
            let found = fetch(client, "", &me).await?.rules;
            return print(Some(&me), (&found, &found), session);
        }
    }
    make(&change, client, session).await
}

async fn make(change: &RulesChange, client: &Client, session: &Session) -> Result<(), CliError> {
    let present = Present::of(change.home().keyring(), client).await?;
    send(change, client).await?;
    effect::print(&present, change, session)?;
    effect::warn_of_prefixes(change, client, session).await;
    effect::warn_of_regions(change, client, session).await;
    Ok(())
}

impl Present {
    async fn of(keyring: &str, client: &Client) -> Result<Self, CliError> {
        let found = fetch(client, keyring, "").await?;
        let rules = found
            .rules
            .iter()
            .map(|it| it.text.parse())
            .collect::<Result<_, _>>()
            .map_err(|why| CliError::NothingDone {
                problem: format!("this program cannot read a rule of the cluster: {why}"),
                remedy: "upgrade conclave",
            })?;
        Ok(Self {
            keyring: keyring.to_owned(),
            rules,
            revision: found.revision,
        })
    }

    fn whole(self) -> Result<Self, CliError> {
        if self.revision == 0 {
            return Err(CliError::Refused(format!(
                "you may not see all rules on {}: this needs `access` or `audit`",
                self.keyring
            )));
        }
        Ok(self)
    }
}

/// All pages, with the revision of the first one.
async fn fetch(
    client: &Client,
    keyring: &str,
    principal: &str,
) -> Result<v1::ListRulesResponse, CliError> {
    let request = |page_token| v1::ListRulesRequest {
        keyring: keyring.to_owned(),
        principal: principal.to_owned(),
        page_size: RULES_PER_PAGE,
        page_token,
        ..v1::ListRulesRequest::default()
    };
    let mut all = client.list_rules(request(String::new())).await?;
    while !all.next_page_token.is_empty() {
        let page = client.list_rules(request(all.next_page_token)).await?;
        all.rules.extend(page.rules);
        all.next_page_token = page.next_page_token;
    }
    Ok(all)
}

/// For a command that finds nothing to change. An earlier run may have made the change, and a region may still lack it.
async fn wait_for_regions(keyring: &str, client: &Client) -> Result<(), CliError> {
    let request = v1::ListRulesRequest {
        keyring: keyring.to_owned(),
        page_size: 1,
        wait_for_regions: true,
        ..v1::ListRulesRequest::default()
    };
    Ok(client.list_rules(request).await.map(drop)?)
}

async fn send(change: &RulesChange, client: &Client) -> Result<(), CliError> {
    let request = v1::ChangeRulesRequest {
        request_id: Vec::new(),
        add: change.add.iter().map(Rule::to_string).collect(),
        remove: change.remove.iter().map(Rule::to_string).collect(),
        expected_revision: change.expected.unwrap_or_default().0,
    };
    client.change_rules(request).await?;
    Ok(())
}

async fn test(args: TestArgs, client: &Client, session: &Session) -> Result<(), CliError> {
    let request = v1::TestAccessRequest {
        principal: args.principal.unwrap_or_default(),
        act: args.act,
        key: args.key,
        context: crypt::context(args.context)?,
        source: args.source.unwrap_or_default(),
        time: args.at,
    };
    let answer = client.test_access(request).await?;
    let (allowed, explanation) = (answer.allowed, &answer.explanation);
    let first = format!(
        "{}: {explanation}",
        if allowed { "allowed" } else { "refused" }
    );
    let text = || {
        [&[first][..], &answer.restrictions]
            .concat()
            .join("\n  but: ")
    };
    session.output.print(text, || answer.json())?;
    if allowed { Ok(()) } else { Err(CliError::No) }
}

fn print(
    me: Option<&str>,
    (rules, granted): (&[v1::ListedRule], &[v1::ListedRule]),
    session: &Session,
) -> Result<(), CliError> {
    let lines = rules.iter().map(|it| match it.used_today {
        0 if it.old_credential => format!("{}\n  # of the old service key", it.text),
        0 => it.text.clone(),
        used => format!("{}\n  # {used} used today", it.text),
    });
    let none = rules.is_empty().then(|| "# no rules".to_owned());
    let text = || {
        me.map(str::to_owned)
            .into_iter()
            .chain(lines)
            .chain(none)
            .collect::<Vec<_>>()
            .join("\n")
    };
    let rules = rules.json();
    session.output.print(text, || {
        me.map_or_else(
            || json!({ "rules": rules, "grants": grants::json(granted) }),
            |me| json!({ "principal": me, "rules": rules, "grants": grants::json(granted) }),
        )
    })
}

json_of! {
    v1::ListedRule as rule { text, used_today, old_credential }
    v1::TestAccessResponse as answer { allowed, explanation, restrictions }
}

fn bad_rule(why: impl Display) -> CliError {
    CliError::Usage {
        problem: why.to_string(),
        remedy: "see the examples of `conclave access add --help`, and the manual (Access control)",
    }
}
