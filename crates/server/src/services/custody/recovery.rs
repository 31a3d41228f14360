//! Whether the cluster could recover from a disaster today: its backup, its custodians and its voters.

use crate::context::NodeContext;
use crate::limits::{BACKUP_AGE_MAX_MS, CERTIFICATE_NOTE_MAX};
use crate::time::timestamp;
use conclave_core::{Body, Command, Custody, Feature, PrincipalName, State, TimeMs};
use conclave_env::{Chain, Remote};
use conclave_proto::v1::Recovery;
use std::collections::BTreeSet;
use tokio::time::Instant;

const JOB_PROBLEM: &str = "job_problem";
const NO_JOB: &str = "no_job";
const ONLY_ON_MEMBERS: &str = "only_on_members";
const OLD_SHARES: &str = "old_shares";
pub(crate) const BACKUP_FAULTS: [&str; 4] = [JOB_PROBLEM, NO_JOB, ONLY_ON_MEMBERS, OLD_SHARES];

pub(super) fn chain_of<T>(request: &tonic::Request<T>) -> Chain {
    let remote = request.extensions().get::<Remote>();
    remote
        .map(|remote| remote.chain.clone())
        .unwrap_or_default()
}

impl NodeContext {
    pub(crate) fn recovery(&self, state: &State) -> Option<Recovery> {
        let custody = state.custody().filter(|it| it.unconfirmed().is_none())?;
        let (backup, now) = (state.custodians().succession().backup, self.env.clock.now());
        let voters = state.members().those(|seat| seat.votes).len();
        let unable = state
            .has(Feature::CustodianCertificates)
            .then(|| self.unable_custodians(state, custody));
        let able = unable
            .as_ref()
            .map(|it| custody.custodians.len() - it.len());
        let needed = custody.threshold;

        let mut warnings = Vec::new();
        if let (Some(able), Some(unable)) = (able.filter(|it| *it < needed.into()), unable) {
            warnings.push(format!(
                "{needed} custodians are needed to unseal a node, and only {able} are known to be able to connect today. Have these \
                 run `conclave custody rehearse`, with a new certificate if theirs is refused: {}",
                unable.join(", ")
            ));
        }
        let faults = backup_faults(state, now);
        // The cause comes before its effect.
        warnings.extend(faults.iter().map(|(_, it)| it.clone()));
        warnings.extend(lack_of_backup(state, now));
        let has_old_shares = backup.is_some_and(|it| it.set != custody.set);
        let kinds = faults.iter().map(|(kind, _)| *kind);
        let kinds: BTreeSet<_> = kinds.chain(has_old_shares.then_some(OLD_SHARES)).collect();
        if self.settings().keys.rotation_waits_for_backup && !state.has(Feature::PreparedRotations)
        {
            warnings.push("keys.rotation_waits_for_backup needs level 3, so this node rotates no key: run `conclave cluster level --raise`".to_owned());
        }
        if voters == 1 {
            warnings.push("the cluster has only one voter, and stops if this node fails: add two with `conclave cluster add`".to_owned());
        }
        Some(Recovery {
            backup_at: backup.map(|it| timestamp(it.time)),
            versions_without_backup: state.keys().versions_without_backup(),
            data_keys_without_backup: state.keys().data_keys_without_backup(),
            backup_faults: kinds.into_iter().map(str::to_owned).collect(),
            custodians_needed: needed.into(),
            custodians_able: able.and_then(|it| it.try_into().ok()),
            voters: voters.try_into().unwrap_or(u32::MAX),
            warnings,
        })
    }

    /// Each with the reason.
    fn unable_custodians(&self, state: &State, custody: &Custody) -> Vec<String> {
        let (succession, verdicts) = (state.custodians().succession(), self.tls_checks.borrow());
        let why = |name: &PrincipalName| {
            if succession.lost.contains(name) {
                return Some("declared lost".to_owned());
            }
            let Some(chain) = succession.later.certificates.get(name) else {
                return Some("certificate not seen yet".to_owned());
            };
            // A certificate that was not checked yet has just been used.
            match verdicts.custodians.get(chain)? {
                Ok(proof) => state
                    .standing(name, proof, state.time())
                    .check()
                    .err()
                    .map(|it| it.to_string()),
                Err(why) => Some(why.clone()),
            }
        };
        let names = custody.custodians.iter().map(|it| &it.name);
        names
            .filter_map(|name| Some(format!("{name} ({})", why(name)?)))
            .collect()
    }

    /// Tells all nodes with which certificate a custodian has just proved their share. If this fails, only a warning is wrong.
    pub(crate) async fn note_certificate(&self, custodian: &PrincipalName, chain: &Chain) {
        let is_news = |state: &State| {
            let known = state
                .custodians()
                .succession()
                .later
                .certificates
                .get(custodian);
            state.has(Feature::CustodianCertificates)
                && known.is_none_or(|known| **known != **chain)
        };
        let Some(replica) = self.replica.get().ok().filter(|it| it.with_state(is_news)) else {
            return;
        };
        let body = Body::CustodianCertificate {
            custodian: custodian.clone(),
            chain: chain.to_vec(),
        };
        let command = Command::new(self.config.node, body);
        if let Err(error) = replica
            .propose(&command, Instant::now() + CERTIFICATE_NOTE_MAX)
            .await
        {
            tracing::debug!(%error, "the certificate of a custodian was not noted");
        }
    }
}

/// What the newest confirmed backup lacks, and what to do.
fn lack_of_backup(state: &State, now: TimeMs) -> Option<String> {
    let backup = state.custodians().succession().backup;
    let age_ms = backup.map(|it| now.0.saturating_sub(it.time.0));
    let (versions, data_keys) = (
        state.keys().versions_without_backup(),
        state.keys().data_keys_without_backup(),
    );
    let lack = match age_ms {
        None => "the cluster has no backup".to_owned(),
        Some(_) if backup?.set != state.custody()?.set => {
            "the newest backup opens only with old shares".to_owned()
        }
        Some(age_ms) if age_ms > BACKUP_AGE_MAX_MS => {
            format!("the newest backup is {} hours old", age_ms / 3_600_000)
        }
        Some(_) if versions > 0 => format!("no backup has {versions} of the key versions yet"),
        Some(_) if data_keys > 0 => {
            format!("no backup has {data_keys} of the registered data keys yet")
        }
        Some(_) => return None,
    };
    let remedy = if state.custodians().check_backup().is_err() {
        "finish the rotation of the root key (see `conclave custody status`), and then take a backup"
    } else if state.places().jobs().running(now).any(|it| !it.is_failing) {
        "a backup job runs, so look again in two minutes. If this lasts, read the job's log"
    } else {
        "run `conclave backup take --to PLACE --encrypt`, best as a schedule (manual: Backups)"
    };
    Some(format!("{lack}: {remedy}"))
}

/// What the backup jobs have found. Each warning comes with its kind.
fn backup_faults(state: &State, now: TimeMs) -> Vec<(&'static str, String)> {
    let jobs = state.places().jobs();
    let running: Vec<_> = jobs.running(now).collect();
    let problems = running.iter().filter(|it| !it.problem.is_empty());
    let problems =
        problems.map(|it| format!("the backup job on {} says: {}", it.machine, it.problem));
    let mut faults: Vec<_> = problems.map(|it| (JOB_PROBLEM, it)).collect();
    faults.dedup();
    // Who takes a backup by hand after the last job has ended, vouches for it.
    let newest = state.custodians().succession().backup.unwrap_or_default();
    if running.is_empty() && jobs.until() > newest.time {
        let warning = "no backup job runs any more, so nobody knows whether the last backups are still there: start one (manual: Backups)";
        faults.push((NO_JOB, warning.to_owned()));
    }
    let reached = || running.iter().filter(|it| it.repository.is_some());
    if let Some(job) = reached().next()
        && reached().all(|it| jobs.is_on_member(it))
    {
        let warning = format!(
            "all backups are on the machines of the nodes, such as {}, and would be lost with them: send them to a place outside \
             the cluster (manual: Backups)",
            job.place
        );
        faults.push((ONLY_ON_MEMBERS, warning));
    }
    faults
}
