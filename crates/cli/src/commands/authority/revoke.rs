//! `conclave authority revoke`.

use super::issue::describe;
use super::open::AuthorityArgs;
use super::visit::Visit;
use crate::error::CliError;
use crate::parse::principal;
use crate::session::Session;
use clap::{ArgGroup, Args};
use conclave_client::v1;
use conclave_core::{NodeId, PrincipalName, Reason, Rule};
use conclave_env::RemoteIdentity;
use conclave_pki::{Certificate, Ledger, fingerprint};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave authority revoke billing-app
  conclave authority revoke --certificate stolen.pem
  conclave authority revoke --node kms2

Nobody can take this back: the owner needs a new invitation. Nodes get a new revocation list, and end the connections. For a
principal, the command also adds the rule of `conclave access revoke` with your own profile, which holds even on a node that is cut
off. With regions, it fails until this rule holds in all of them. In a standby, it also fails if it cannot add the rule. The
principal's other rules, logins and credentials stay.";

#[derive(Debug, Args)]
#[command(after_help = HELP, group = ArgGroup::new("revoked").required(true))]
pub(crate) struct RevokeArgs {
    /// All certificates and invitations of this principal
    #[arg(value_name = "NAME", group = "revoked", value_parser = principal)]
    principal: Option<String>,
    /// All certificates and invitations of this node and of its backup job, by its name or its id
    #[arg(long, value_name = "NODE", group = "revoked")]
    node: Option<String>,
    /// All certificates for the key of this one
    #[arg(long, value_name = "FILE", group = "revoked")]
    certificate: Option<PathBuf>,
    /// All certificates for the key with this fingerprint, from `conclave authority list`
    #[arg(long, value_name = "KEY", group = "revoked")]
    fingerprint: Option<String>,
    #[command(flatten)]
    authority: AuthorityArgs,
}

pub(crate) async fn run(args: RevokeArgs, session: &Session) -> Result<(), CliError> {
    let given = args
        .certificate
        .as_deref()
        .map(Certificate::read_all)
        .transpose()?
        .unwrap_or_default();
    let mut authority = args.authority.open().await?;
    // Before the visit, which forgets the names of nodes that have left.
    let who = owner(&args, &authority.ledger);
    let mut visit = Visit::begin(&mut authority, session, &BTreeMap::new()).await?;
    let ledger = &mut authority.ledger;
    let keys: BTreeSet<_> = given
        .iter()
        .filter(|it| ledger.issuer_of(it).is_some())
        .map(Certificate::key_id)
        .collect();
    let is_named = |it: &Certificate| {
        args.fingerprint.as_ref().is_some_and(|key| {
            key.trim()
                .eq_ignore_ascii_case(&fingerprint(it.public_key()))
        })
    };
    let before = ledger.clone();
    let is_meant = |it: &Certificate| {
        let is_owned = who.as_ref().is_some_and(|who| before.belongs_to(it, who));
        keys.contains(&it.key_id()) || is_named(it) || is_owned
    };
    // Also those that were issued by other means.
    for it in visit.seen().iter().chain(&given).filter(|it| is_meant(it)) {
        ledger.adopt(it);
    }
    let withdrawn = who.as_ref().map_or(0, |it| ledger.withdraw_invitations(it));
    let revoked = ledger.revoke(is_meant)?;
    if revoked.is_empty() && withdrawn == 0 {
        return Err(CliError::NothingDone {
            problem: "the authority knows no such certificate and no such invitation".to_owned(),
            remedy: "see `conclave authority list`, or give the certificate's file with --certificate. A node needs --node",
        });
    }
    if let Some(RemoteIdentity::Node(node)) = who {
        forget(ledger, node, !revoked.is_empty());
    }
    authority.save()?;
    let ruled = add_rules(&revoked, session).await;
    visit.deliver(&mut authority, |_| true).await?;
    // No rule stops a node. Without a rule, only the list stops a key, also in the regions.
    let is_of_node = |it: &Certificate| matches!(it.identity(), Some(RemoteIdentity::Node(_)));
    let needs_list = ruled.is_err() || revoked.iter().any(is_of_node);
    match ruled {
        Err(error) if error.reason() == Reason::RegionsPending.as_str() => return Err(error),
        Err(error) if authority.ledger.is_recovering() => session.output.warning(&format!(
            "certificates of the lost authority work until `conclave authority recover` ends, because no rule was added: {error}"
        )),
        Err(error) if is_standby(session).await => return Err(only_home_can_finish(&revoked, &error)),
        Err(error) => session.output.warning(&format!(
            "only the revocation list stops these keys, because no rule was added: {error}"
        )),
        Ok(()) => {}
    }
    if needs_list {
        visit.wait_for_regions(&authority.ledger, session).await?;
    }
    show(&revoked, withdrawn, &authority.ledger, session)?;
    visit.check_all_reached(&authority.ledger)
}

async fn is_standby(session: &Session) -> bool {
    let Ok(client) = session.client() else {
        return false;
    };
    let all = client.get_regions(v1::GetRegionsRequest {}).await;
    let pair = all.ok().and_then(|it| it.pair);
    pair.is_some_and(|it| it.state() == v1::PairState::Paired && !it.is_home)
}

/// Home and its regions accept the standby's certificates, and the standby cannot wait until they have its list.
fn only_home_can_finish(revoked: &[Certificate], why: &CliError) -> CliError {
    let of_principals = revoked
        .iter()
        .filter(|it| matches!(it.identity(), Some(RemoteIdentity::Principal(_))));
    let keys: BTreeSet<_> = of_principals.map(|it| hex::encode(it.key_id())).collect();
    CliError::Nodes {
        problem: format!(
            "this standby has revoked the keys {}, but home may still accept them, because no rule was added: {why}",
            Vec::from_iter(keys).join(", ")
        ),
        remedy: "at home, run `conclave access revoke KEY` for each",
    }
}

fn show(
    revoked: &[Certificate],
    withdrawn: usize,
    ledger: &Ledger,
    session: &Session,
) -> Result<(), CliError> {
    let name = |it: &Certificate| {
        it.identity()
            .map(|who| ledger.name_of(&who))
            .unwrap_or_default()
    };
    let names: Vec<_> = revoked
        .iter()
        .map(name)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect();
    let text = || match names.as_slice() {
        [] => "the invitation is withdrawn".to_owned(),
        _ => format!(
            "revoked: {} certificate(s) of {}",
            revoked.len(),
            names.join(", ")
        ),
    };
    let json = || json!({ "revoked": revoked.iter().map(|it| describe(&name(it), it)).collect::<Value>(), "withdrawn_invitations": withdrawn });
    session.output.print(text, json)
}

/// No later command waits for this node, unless the cluster cannot begin without it.
fn forget(ledger: &mut Ledger, node: NodeId, was_admitted: bool) {
    let mut founders = ledger.plan.iter().flat_map(|it| &it.founders);
    if was_admitted || founders.all(|it| it.id != node) {
        ledger.nodes.retain(|it| it.id != node);
    }
}

fn owner(args: &RevokeArgs, ledger: &Ledger) -> Option<RemoteIdentity> {
    let Some(node) = &args.node else {
        return PrincipalName::new(args.principal.as_ref()?)
            .ok()
            .map(RemoteIdentity::Principal);
    };
    let founders = ledger.plan.iter().flat_map(|it| &it.founders);
    let named = ledger
        .nodes
        .iter()
        .chain(founders)
        .find(|it| it.name == *node)
        .map(|it| it.id);
    named
        .or(node.parse().ok().map(NodeId))
        .map(RemoteIdentity::Node)
}

pub(super) async fn add_rules(revoked: &[Certificate], session: &Session) -> Result<(), CliError> {
    let of_principals = revoked
        .iter()
        .filter(|it| matches!(it.identity(), Some(RemoteIdentity::Principal(_))));
    let add: BTreeSet<_> = of_principals
        .map(|it| Rule::revoking(&it.key_id()).to_string())
        .collect();
    if !add.is_empty() {
        let request = v1::ChangeRulesRequest {
            add: add.into_iter().collect(),
            ..Default::default()
        };
        session.client()?.change_rules(request).await?;
    }
    Ok(())
}
