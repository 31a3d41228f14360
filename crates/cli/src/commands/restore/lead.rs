//! The second half of a restore: admits nodes and people, gives the planner's share, and waits until the cluster is whole. Each look at
//! the cluster decides the next step, so this can be repeated at any time.

use super::RestoreArgs;
use crate::error::CliError;
use crate::limits::STATUS_MAX;
use crate::session::Session;
use crate::show;
use conclave_admin::Profile as _;
use conclave_admin::authority::Admitter;
use conclave_admin::custody::Custodian;
use conclave_admin::custody::sender::Sender;
use conclave_admin::custody::unseal::round as unseal_round;
use conclave_client::{Client, ClientConfig, ClientError, v1};
use conclave_core::TimeMs;
use conclave_env::RemoteIdentity;
use conclave_env::os::OsEntropy;
use conclave_pki::files::replace;
use conclave_pki::limits::CERTIFICATE_DAYS_DEFAULT;
use conclave_pki::{Authority, Certificate, Ledger, bundle, fingerprint};
use serde_json::json;
use std::sync::Arc;

pub(super) async fn lead(
    args: &RestoreArgs,
    mut authority: Authority,
    custodian: Option<Custodian>,
    session: &Session,
) -> Result<(), CliError> {
    let custodian = custodian.filter(|_| session.cluster() == Some(authority.ledger.cluster));
    let is_enrolled = move_profile(&mut authority, session)?;
    let sender = custodian
        .filter(|_| is_enrolled)
        .map(|it| it.sender(session.context()));
    let (mut sender, mut admitter) = (sender.transpose()?, Admitter::new(authority));
    let mut waiting = args.wait.begin(session);
    while let Some(missing) = step(&mut admitter, sender.as_mut(), args.yes, session).await? {
        let pause = waiting.pause(&missing);
        admitter.authority.release_during(pause).await??;
    }
    // Only now: somebody who gives the restore up may need the old nodes.
    let restoring = admitter.authority.ledger.restoring.take();
    if let Err(error) = admitter.retire(&restoring.map(|it| it.old_nodes).unwrap_or_default()) {
        let warning = format!("the old nodes are not revoked: {error}");
        session.output.warning(&warning);
    }
    admitter.visit(session.context()).await?;
    let invited: Vec<_> = admitter
        .invited(session.context().clock.now())
        .into_iter()
        .map(|(name, _)| name)
        .collect();
    let (ledger, dir) = (&admitter.authority.ledger, admitter.authority.dir());
    let text = || {
        let late = (!invited.is_empty()).then(|| {
            format!("\nInvited, and not enrolled yet: {}. After their `conclave enrol`, run `conclave authority admit`.", invited.join(", "))
        });
        format!(
            "The cluster is restored: {} nodes vote, and are unsealed. If the report has listed changes to repeat, make them now.{}\n\
             The authority is in {}. If it is new, hand it to an administrator, and give each program a new invitation.",
            ledger.nodes.len(),
            late.unwrap_or_default(),
            dir.display()
        )
    };
    let shown = || json!({ "cluster_id": ledger.cluster.to_string(), "endpoints": endpoints(ledger), "authority": dir, "invited": invited });
    session.output.print(text, shown)
}

/// Gives the planner's own profile the new addresses, and a certificate of a new authority. False if they have no such profile.
fn move_profile(authority: &mut Authority, session: &Session) -> Result<bool, CliError> {
    let profile = session
        .enrolled()
        .filter(|_| session.cluster() == Some(authority.ledger.cluster));
    let Some(profile) = profile else {
        return Ok(false);
    };
    let old = Certificate::read(&profile.cert())?;
    if let Some(who) = old
        .identity()
        .filter(|_| authority.ledger.issuer_of(&old).is_none())
    {
        let new = authority.issue(&who, old.public_key(), &[], CERTIFICATE_DAYS_DEFAULT)?;
        authority.save()?;
        replace(&profile.ca(), bundle(authority.ledger.authorities()))?;
        replace(&profile.cert(), new.pem())?;
    }
    profile.save_endpoints(&endpoints(&authority.ledger), session.context().clock.now())?;
    Ok(true)
}

/// Does what can be done now. Returns what is missing.
async fn step(
    admitter: &mut Admitter,
    sender: Option<&mut Sender<'_>>,
    trusts_invited: bool,
    session: &Session,
) -> Result<Option<String>, CliError> {
    let visit = admitter.visit(session.context()).await?;
    let (authority, mut missing) = (&mut admitter.authority, Vec::new());
    let ledger = authority.ledger.clone();
    let failures = visit.failures(&ledger);
    if !failures.is_empty() {
        missing.push(format!(
            "nodes to enrol and to run:\n  {}",
            failures.join("\n  ")
        ));
    }
    if visit.reached().is_empty() {
        return Ok(Some(missing.concat()));
    }
    if let Some(sender) = sender {
        let is_new = |who: &RemoteIdentity| {
            ledger
                .nodes
                .iter()
                .any(|it| RemoteIdentity::Node(it.id) == *who)
        };
        for (_, it) in ledger
            .current()
            .iter()
            .filter(|(who, _)| trusts_invited && is_new(who))
        {
            sender.trust(fingerprint(it.certificate.public_key()));
        }
        authority.release_during(unseal_round(sender)).await??;
    }
    let network = Arc::new(authority.network()?);
    let config = ClientConfig::new(endpoints(&ledger), network, Arc::new(OsEntropy::new()));
    let client = Client::connect(config.with_deadline(STATUS_MAX))?;
    if missing.is_empty() {
        let unfinished = unfinished(&client, &ledger).await;
        missing.extend(unfinished.unwrap_or_else(|_| Some("the nodes to start".to_owned())));
    }
    Ok((!missing.is_empty()).then(|| missing.join("; ")))
}

/// Completes "waiting for".
async fn unfinished(client: &Client, ledger: &Ledger) -> Result<Option<String>, ClientError> {
    let (mut sealed, mut recovery) = (Vec::new(), v1::Recovery::default());
    for node in &ledger.nodes {
        let asked = client.member(node.id.0, &node.addresses.api)?;
        let status = asked
            .cluster_status(v1::ClusterStatusRequest::default())
            .await?;
        if status.seal() != v1::SealState::Unsealed {
            sealed.push(node.name.as_str());
        }
        recovery = status.recovery.unwrap_or_default();
    }
    if recovery.voters as usize != ledger.nodes.len() {
        return Ok(Some("the nodes to join".to_owned()));
    }
    if !sealed.is_empty() {
        let (needed, sealed) = (recovery.custodians_needed, sealed.join(", "));
        return Ok(Some(format!("{needed} custodians to unseal {sealed}")));
    }
    let restored = ledger
        .restoring
        .as_ref()
        .map_or(TimeMs(0), |it| it.backup_at);
    let has_job = ledger.plan.as_ref().is_some_and(|it| it.backup.is_some());
    let is_old = show::time(recovery.backup_at.as_ref()) == show::time_ms(restored.0);
    Ok((has_job && is_old).then(|| {
        let problems = recovery.warnings.iter().flat_map(|it| ["\n  ", it]);
        format!(
            "the first backup. Its job needs the rule `allow backup audit,backup on *`{}",
            problems.collect::<String>()
        )
    }))
}

fn endpoints(ledger: &Ledger) -> Vec<String> {
    let all = ledger.nodes.iter();
    all.map(|it| it.addresses.api.clone()).collect()
}
