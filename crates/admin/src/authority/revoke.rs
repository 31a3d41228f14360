//! Revokes certificates, and withdraws invitations.

use super::directory::Directory;
use super::issue::Named;
use super::visit::Visit;
use crate::{Context, Error, text};
use conclave_client::v1;
use conclave_core::{NodeId, PrincipalName, Reason, Rule};
use conclave_env::RemoteIdentity;
use conclave_pki::{Certificate, Ledger, fingerprint};
use std::collections::BTreeSet;

/// What to revoke.
pub enum Target {
    /// All certificates and invitations of this principal.
    Principal(PrincipalName),
    /// The same for the node with this name or id, and for its backup job.
    Node(String),
    /// All certificates for the keys of these.
    Certificates(Vec<Certificate>),
    /// All certificates for the key with this fingerprint.
    Fingerprint(String),
}

pub struct Revoked {
    pub certificates: Vec<Named>,
    pub withdrawn_invitations: usize,
    /// An error unless all nodes have the newest files.
    pub delivery: Result<(), Error>,
}

/// Gives the nodes a new revocation list, and adds a rule against each key of a principal. Returns when the regions refuse the keys, too.
pub async fn revoke(
    target: &Target,
    directory: &Directory,
    context: Context<'_>,
) -> Result<Revoked, Error> {
    let mut authority = directory.open(context).await?;
    // Before the visit, which forgets the names of nodes that have left.
    let owner = target.owner(&authority.ledger);
    let mut visit = Visit::begin(&mut authority, context).await?;
    let ledger = &mut authority.ledger;
    let (before, given) = (ledger.clone(), target.certificates());
    let ours = given
        .iter()
        .filter(|given| before.issuer_of(given).is_some());
    let keys: BTreeSet<_> = ours.map(Certificate::key_id).collect();
    let is_meant = |certificate: &Certificate| {
        let print = fingerprint(certificate.public_key());
        keys.contains(&certificate.key_id())
            || matches!(target, Target::Fingerprint(key) if key.trim().eq_ignore_ascii_case(&print))
            || owner.iter().any(|who| before.belongs_to(certificate, who))
    };
    // Also those that were issued by other means.
    for certificate in visit.seen().iter().chain(given).filter(|one| is_meant(one)) {
        ledger.adopt(certificate);
    }
    let withdrawn = (owner.as_ref()).map_or(0, |who| ledger.withdraw_invitations(who));
    let revoked = ledger.revoke(is_meant)?;
    if revoked.is_empty() && withdrawn == 0 {
        return Err(Error::NothingDone {
            problem: "the authority knows no such certificate and no such invitation".to_owned(),
            remedy: "see `conclave authority list`, or give the certificate's file with --certificate. A node needs --node",
        });
    }
    if let (Target::Principal(name), Some(at)) = (target, ledger.restored_at) {
        context.dialog.warn(&format!(
            "the cluster was restored at {}. If the authority was an older copy then, {name} may have certificates that it does not know, \
             and that STILL WORK. To stop all of them, run `conclave access add 'deny {name} all on *'`",
            text::time_ms(at.0)
        ));
    }
    // No later command waits for this node, unless the cluster cannot begin without it.
    if let Some(RemoteIdentity::Node(id)) = owner
        && (!revoked.is_empty() || ledger.founders().all(|node| node.id != id))
    {
        ledger.nodes.retain(|node| node.id != id);
    }
    authority.save()?;
    let ruled = add_rules(&revoked, context).await;
    visit.deliver(&mut authority).await?;
    let ledger = &authority.ledger;
    // No rule stops a node. Without a rule, only the list stops a key, also in the regions.
    let needs_list = ruled.is_err() || revoked.iter().any(|old| old.node().is_some());
    if let Err(error) = ruled {
        go_on_without_rule(error, &revoked, ledger, context).await?;
    }
    if needs_list {
        visit.wait_for_regions(ledger, context).await?;
    }
    let named = |certificate| Named::of(certificate, ledger);
    Ok(Revoked {
        certificates: revoked.into_iter().map(named).collect(),
        withdrawn_invitations: withdrawn,
        delivery: visit.check_all_reached(ledger),
    })
}

impl Target {
    fn owner(&self, ledger: &Ledger) -> Option<RemoteIdentity> {
        match self {
            Self::Principal(name) => Some(RemoteIdentity::Principal(name.clone())),
            Self::Node(name) => {
                let mut nodes = ledger.nodes.iter().chain(ledger.founders());
                let id = nodes.find(|node| node.name == *name).map(|node| node.id);
                (id.or(name.parse().ok().map(NodeId))).map(RemoteIdentity::Node)
            }
            Self::Certificates(_) | Self::Fingerprint(_) => None,
        }
    }

    fn certificates(&self) -> &[Certificate] {
        match self {
            Self::Certificates(given) => given,
            Self::Principal(_) | Self::Node(_) | Self::Fingerprint(_) => &[],
        }
    }
}

/// Adds the rule of `conclave access revoke` for each key of a principal.
pub(super) async fn add_rules(revoked: &[Certificate], context: Context<'_>) -> Result<(), Error> {
    let of_principals = revoked.iter().filter(|old| old.is_of_principal());
    let rules = of_principals.map(|old| Rule::revoking(&old.key_id()).to_string());
    let rules: BTreeSet<_> = rules.collect();
    if !rules.is_empty() {
        let request = v1::ChangeRulesRequest {
            add: rules.into_iter().collect(),
            ..Default::default()
        };
        context.client()?.change_rules(request).await?;
    }
    Ok(())
}

/// Returns the keys of the principals, as `conclave access revoke` takes them.
pub(super) fn keys_of(revoked: &[Certificate]) -> BTreeSet<String> {
    let of_principals = revoked.iter().filter(|old| old.is_of_principal());
    of_principals.map(|old| hex::encode(old.key_id())).collect()
}

/// Warns that no rule was added. Fails if the revocation list cannot make up for the rule.
async fn go_on_without_rule(
    error: Error,
    revoked: &[Certificate],
    ledger: &Ledger,
    context: Context<'_>,
) -> Result<(), Error> {
    let result = if error.reason() == Reason::RegionsPending.as_str() {
        return Err(error);
    } else if ledger.is_recovering() {
        "certificates of the lost authority work until `conclave authority recover` ends"
    } else if is_standby_or_fenced(context).await {
        // Home and its regions accept this site's certificates, and this site cannot wait until they have its list.
        return Err(Error::Nodes {
            problem: format!(
                "this site has revoked the keys {}, but home may still accept them, because no rule was added: {error}",
                Vec::from_iter(keys_of(revoked)).join(", ")
            ),
            remedy: "at home, run `conclave access revoke KEY` for each",
        });
    } else {
        "only the revocation list stops these keys"
    };
    let warning = format!("{result}, because no rule was added: {error}");
    context.dialog.warn(&warning);
    Ok(())
}

async fn is_standby_or_fenced(context: Context<'_>) -> bool {
    let Ok(client) = context.client() else {
        return false;
    };
    let Ok(regions) = client.get_regions(v1::GetRegionsRequest {}).await else {
        return false;
    };
    let is_standby = |pair: v1::Pair| pair.state() == v1::PairState::Paired && !pair.is_home;
    regions.pair.is_some_and(is_standby) || regions.home.is_some_and(|home| home.has_fenced)
}
