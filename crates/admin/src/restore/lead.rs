//! The second half of a restore: admits nodes and people, gives the planner's share, and waits until the cluster is whole. Each look at
//! the cluster decides the next step, so this can be repeated at any time.

use super::{Restore, Restored, stored, undo};
use crate::authority::Admitter;
use crate::custody::sender::Sender;
use crate::custody::{Custodian, unseal};
use crate::limits::{FIRST_BACKUP_FAILING_MAX, STATUS_MAX};
use crate::waiting::Waiting;
use crate::{Context, Error, fleet, text};
use conclave_client::{Client, ClientError, v1};
use conclave_env::RemoteIdentity;
use conclave_pki::files::replace;
use conclave_pki::limits::CERTIFICATE_DAYS_DEFAULT;
use conclave_pki::{Authority, Certificate, Ledger, bundle, fingerprint};
use std::sync::Arc;
use tokio::time::Instant;

/// Completes "waiting for".
pub(super) const ONLY_ONE: &str = "the old nodes to stop, so that there is only one cluster";

impl Restore {
    pub(super) async fn lead(
        &self,
        mut authority: Authority,
        custodian: Option<Custodian>,
        context: Context<'_>,
    ) -> Result<Restored, Error> {
        let is_enrolled = move_profile(&mut authority, context)?;
        let custodian = custodian.filter(|_| is_enrolled);
        let sender = custodian.map(|custodian| custodian.sender(context));
        let (mut sender, mut admitter) = (sender.transpose()?, Admitter::new(authority));
        let mut waiting = Waiting::new(self.wait, context.dialog);
        while let Some(missing) = self.step(&mut admitter, sender.as_mut(), context).await? {
            admitter.pause(&mut waiting, &missing).await?;
        }
        // Before the first backup, for which we may wait longer than a scheduled destruction does.
        let details = stored::details(&admitter.authority.ledger).cloned();
        let mut left = Vec::new();
        if let Some(key) = details.as_ref().and_then(|details| details.undone.as_ref()) {
            let finishing = undo::finish(key, context);
            left.extend(admitter.authority.release_during(finishing).await?);
            if let Some(text) = left.first() {
                context.dialog.warn(text);
            }
        }
        let mut failing_since = None;
        while let Some(missing) = last_step(&mut admitter, &mut failing_since, context).await? {
            admitter.pause(&mut waiting, &missing).await?;
        }
        if failing_since.is_some() {
            context.dialog.warn(
                "the restored cluster takes NO BACKUPS, because its job cannot write into the repository. `conclave status` has the \
                 cause and the remedy",
            );
        }
        if lacks_repository(&admitter.authority.ledger) {
            context.dialog.warn(
                "the restored cluster takes NO BACKUPS, because the repository stays the old cluster's. To write there, add \
                 --take-over to BACKUP_OPTIONS in /etc/conclave/backup.env on the nodes, and restart conclaved-backup",
            );
        }
        // Only now: somebody who gives the restore up may need the old nodes.
        let restoring = admitter.authority.ledger.restoring.take();
        let old_nodes = restoring.map(|restoring| restoring.old_nodes);
        if let Err(error) = admitter.retire(&old_nodes.unwrap_or_default()) {
            let warning = format!("the old nodes are not revoked: {error}");
            context.dialog.warn(&warning);
        }
        admitter.visit(context).await?;
        let invited = admitter.invited(context.clock.now()).into_iter();
        Ok(Restored {
            cluster_id: admitter.authority.ledger.cluster.to_string(),
            endpoints: endpoints(&admitter.authority.ledger),
            authority: admitter.authority.dir().to_owned(),
            invited: invited.map(|(name, _)| name).collect(),
            left,
            survivors: details.as_ref().map_or_default(stored::survivors),
            loss: details.map(|details| details.loss),
            practice: self.is_practice,
        })
    }

    /// Does what can be done now. Returns what is missing.
    async fn step(
        &self,
        admitter: &mut Admitter,
        sender: Option<&mut Sender<'_>>,
        context: Context<'_>,
    ) -> Result<Option<String>, Error> {
        // Until it is set aside, a survivor and a node that returns are a majority.
        if self.survivor.is_some()
            && let Some(names) = stored::old_nodes_answering(&admitter.authority).await?
        {
            return Ok(Some(format!("{ONLY_ONE}: {names}")));
        }
        let visit = admitter.visit(context).await?;
        let authority = &mut admitter.authority;
        let ledger = authority.ledger.clone();
        stored::check_cluster(&ledger)?;
        let failures = visit.failures(&ledger).join("\n  ");
        let absent =
            (!failures.is_empty()).then(|| format!("nodes to enrol and to run:\n  {failures}"));
        if visit.reached().is_empty() {
            return Ok(Some(absent.unwrap_or_default()));
        }
        if let Some(sender) = sender {
            let trusted = ledger.nodes.iter().filter(|_| self.has_agreed);
            for issued in trusted.filter_map(|new| ledger.current_of(&RemoteIdentity::Node(new.id)))
            {
                sender.trust(fingerprint(issued.certificate.public_key()));
            }
            authority.release_during(unseal::round(sender)).await??;
        }
        if absent.is_some() {
            return Ok(absent);
        }
        let unfinished = unfinished(&connect(authority)?, &ledger).await;
        Ok(unfinished.unwrap_or_else(|_| Some("the nodes to start".to_owned())))
    }
}

/// Returns what the unsealed cluster still lacks. The old nodes are revoked after this step, so none of them may answer.
async fn last_step(
    admitter: &mut Admitter,
    failing_since: &mut Option<Instant>,
    context: Context<'_>,
) -> Result<Option<String>, Error> {
    admitter.visit(context).await?;
    let authority = &admitter.authority;
    stored::check_cluster(&authority.ledger)?;
    let backup = first_backup(&connect(authority)?, &authority.ledger, failing_since).await;
    if let Some(missing) = backup.unwrap_or_else(|_| Some("the nodes to answer".to_owned())) {
        return Ok(Some(missing));
    }
    let names = stored::old_nodes_answering(authority).await?;
    Ok(names.map(|names| format!("{ONLY_ONE}: {names}")))
}

fn connect(authority: &Authority) -> Result<Client, Error> {
    let network = Arc::new(authority.network()?);
    fleet::connect(endpoints(&authority.ledger), network, STATUS_MAX)
}

/// Gives the planner's own profile the new addresses, and a certificate of a new authority. Returns false if they have no such profile.
fn move_profile(authority: &mut Authority, context: Context<'_>) -> Result<bool, Error> {
    let is_of_cluster = context.profile.cluster() == Some(authority.ledger.cluster);
    let Some(profile) = context.profile.enrolled().filter(|_| is_of_cluster) else {
        return Ok(false);
    };
    let old = Certificate::read(&profile.cert())?;
    if let (Some(who), None) = (old.identity(), authority.ledger.issuer_of(&old)) {
        let new = authority.issue(&who, old.public_key(), &[], CERTIFICATE_DAYS_DEFAULT)?;
        authority.save()?;
        replace(&profile.ca(), bundle(authority.ledger.authorities()))?;
        replace(&profile.cert(), new.pem())?;
    }
    profile.save_endpoints(&endpoints(&authority.ledger), context.clock.now())?;
    Ok(true)
}

/// Returns what the running nodes still lack, to complete "waiting for".
async fn unfinished(client: &Client, ledger: &Ledger) -> Result<Option<String>, ClientError> {
    let (mut sealed, mut recovery) = (Vec::new(), v1::Recovery::default());
    for node in &ledger.nodes {
        let asked = client.member(node.id.0, &node.addresses.api)?;
        let request = v1::ClusterStatusRequest::default();
        let status = asked.cluster_status(request).await?;
        if status.seal() != v1::SealState::Unsealed {
            sealed.push(node.name.as_str());
        }
        recovery = status.recovery.unwrap_or_default();
    }
    if recovery.voters as usize != ledger.nodes.len() {
        return Ok(Some("the nodes to join".to_owned()));
    }
    let needed = recovery.custodians_needed;
    Ok(
        (!sealed.is_empty())
            .then(|| format!("{needed} custodians to unseal {}", sealed.join(", "))),
    )
}

/// Completes "waiting for" until the new nodes have stored a backup, if they can. The planner may be unable to list the repository,
/// so only the job can tell that it cannot write there. `failing_since` is set for as long as the job says so.
async fn first_backup(
    client: &Client,
    ledger: &Ledger,
    failing_since: &mut Option<Instant>,
) -> Result<Option<String>, ClientError> {
    if ledger.plan.iter().all(|plan| plan.backup.is_none()) || lacks_repository(ledger) {
        return Ok(None);
    }
    let status = client
        .cluster_status(v1::ClusterStatusRequest::default())
        .await?;
    let recovery = status.recovery.unwrap_or_default();
    let restored_ms = (ledger.restoring.as_ref()).map_or(0, |restoring| restoring.backup_at.0);
    let is_old = text::millis(recovery.backup_at.as_ref()) <= restored_ms;
    let fails = is_old
        && recovery
            .backup_faults
            .iter()
            .any(|fault| fault == "job_problem");
    *failing_since = fails.then(|| failing_since.unwrap_or_else(Instant::now));
    let is_hopeless = failing_since.is_some_and(|since| since.elapsed() > FIRST_BACKUP_FAILING_MAX);
    Ok((is_old && !is_hopeless).then(|| {
        let problems = recovery.warnings.iter().flat_map(|line| ["\n  ", line]);
        format!(
            "the first backup. Its job needs the rule `allow backup audit,backup on *`{}",
            problems.collect::<String>()
        )
    }))
}

fn lacks_repository(ledger: &Ledger) -> bool {
    (ledger.restoring.as_ref()).is_some_and(|restoring| restoring.leaves_repository)
}

fn endpoints(ledger: &Ledger) -> Vec<String> {
    let nodes = ledger.nodes.iter();
    nodes.map(|node| node.addresses.api.clone()).collect()
}
