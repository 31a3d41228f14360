//! [`Survivor`]: a running node whose cluster has lost its majority, as the origin of a restore.
//!
//! The planner only asks the node. Its data never leaves its machine, where the first new node reads it.

use super::Restore;
use super::origin::{OldCluster, Origin};
use super::reading::{Reading, end_of};
use crate::backup::identity::Opener;
use crate::limits::{AGREEMENT_PAUSE, STATUS_MAX};
use crate::{Context, Error, fleet, text};
use conclave_backup::{Identity, Owner, Source, Trust, are_incarnations_apart, read_checkpoint};
use conclave_client::{Client, ClientError, v1};
use conclave_core::members::Member;
use conclave_core::{ClusterId, NodeId, PrincipalName, SetId, TimeMs};
use conclave_pki::{RepositoryAhead, RestoreSource, SurvivorSource};
use std::cmp::Reverse;
use tokio::time::{Instant, sleep};

const NOT_COMPARED: &str = "WARNING: without --from, nothing shows whether this node was cut off before the others were lost. Check the time.\n";

pub(super) struct Survivor {
    name: String,
    status: v1::NodeStatus,
    recorded_at: TimeMs,
    verifier_key: String,
    cluster: OldCluster,
    /// The nodes that answer, this one first.
    running: Vec<conclave_pki::Node>,
}

impl Restore {
    /// Asks all old nodes. Fails if they have a majority, or if the named one is not the best origin. `None` if none is named.
    pub(super) async fn find_survivor(
        &self,
        context: Context<'_>,
    ) -> Result<Option<Survivor>, Error> {
        let Some(name) = &self.survivor else {
            return Ok(None);
        };
        if self.from.is_empty() && (self.backup_to.is_none() || self.takes_over) {
            return Err(Error::Usage {
                problem: "you have not named the repository, which may have more than the survivor"
                    .to_owned(),
                remedy: "add --from PLACE. If the repository is lost, too, give --backup-to a new place, and leave out --take-over",
            });
        }
        let client = context.profile.connect(context.deadline_or(STATUS_MAX))?;
        let members = client.members(v1::MembersRequest::default()).await;
        let members = members.map_err(|why| Error::NothingDone {
            problem: format!("no old node answers: {why}"),
            remedy: "start the survivor, which may stay sealed. If it does not start, see the manual (Restore by hand)",
        })?;
        let answers = ask_status(&client, &members.members).await;
        let (node, status) = choose(name, &answers)?;
        let node = node.client(&client)?;
        let members = node.members(v1::MembersRequest::default()).await?.members;
        let custody = node.custody_status(v1::CustodyStatusRequest {}).await?;
        let mut survivor = Survivor::new(status.clone(), &members, custody)?;
        let answers = |id: NodeId| fleet::answered(&answers).any(|(node, _)| node.id == id.0);
        survivor.running.retain(|node| answers(node.id));
        Ok(Some(survivor))
    }
}

/// A node counts as led for a moment after its start, and after the loss of its majority. So this waits a little for that to end.
async fn ask_status(client: &Client, members: &[v1::Member]) -> Vec<fleet::Answer<v1::NodeStatus>> {
    let end = Instant::now() + STATUS_MAX;
    loop {
        let answers = fleet::ask_each(client, fleet::running(members), async |node| {
            node.cluster_status(v1::ClusterStatusRequest::default())
                .await
        });
        let answers = answers.await;
        if has_majority(&answers) || !is_led(&answers) || Instant::now() > end {
            return answers;
        }
        sleep(AGREEMENT_PAUSE).await;
    }
}

fn has_majority(answers: &[fleet::Answer<v1::NodeStatus>]) -> bool {
    let voters = answers.iter().filter(|(node, _)| node.votes).count();
    fleet::answered(answers)
        .filter(|(node, _)| node.votes)
        .count()
        * 2
        > voters
}

fn is_led(answers: &[fleet::Answer<v1::NodeStatus>]) -> bool {
    fleet::answered(answers).any(|(_, status)| status.led)
}

/// Returns the node with this name, address or host.
fn choose<'a>(
    name: &str,
    answers: &'a [fleet::Answer<v1::NodeStatus>],
) -> Result<(&'a fleet::Node, &'a v1::NodeStatus), Error> {
    let refuse = |problem, remedy| Err(Error::NothingDone { problem, remedy });
    let running = fleet::answered(answers);
    let names = running.clone().map(|(node, _)| text::one_line(&node.name));
    let names = names.collect::<Vec<_>>().join(", ");
    if has_majority(answers) || is_led(answers) {
        return refuse(
            format!(
                "the cluster has a majority or a leader, so a restore would make a second one. These nodes answer: {names}"
            ),
            "look at `conclave status`, and replace the lost nodes with `conclave cluster replace`. If the majority was lost a moment \
             ago, repeat this command",
        );
    }
    let is_named = |node: &fleet::Node| {
        let host = node.address.rsplit_once(':').map(|(host, _)| host);
        node.name == name || node.address == name || host == Some(name)
    };
    let Some((node, status)) = running.clone().find(|(node, _)| is_named(node)) else {
        return refuse(
            format!(
                "{} is none of the nodes that answer: {names}",
                text::one_line(name)
            ),
            "give --survivor one of these names, or start the survivor",
        );
    };
    let progress = |status: &v1::NodeStatus| (status.committed_index, status.last_log_index);
    if let Some((other, _)) = running
        .clone()
        .find(|(_, other)| progress(other) > progress(status))
    {
        return refuse(
            format!(
                "{} has later changes than {}",
                text::one_line(&other.name),
                text::one_line(name)
            ),
            "give --survivor that node",
        );
    }
    if node.is_tiebreaker {
        return refuse(
            format!(
                "{} is a tiebreaker, whose machine has no HSM",
                text::one_line(name)
            ),
            "stop it, and restore from a copy of its data directory on a new machine (manual: Restore by hand)",
        );
    }
    Ok((node, status))
}

impl Survivor {
    /// Counts all members as running.
    fn new(
        mut status: v1::NodeStatus,
        members: &[v1::Member],
        custody: v1::CustodyStatus,
    ) -> Result<Self, Error> {
        let told = status.survivor.take().ok_or_else(|| Error::NothingDone {
            problem: "the survivor does not tell you its settings".to_owned(),
            remedy: "let a custodian run this command, or somebody with the act `members` on `*`. If the survivor is older than 0.4.0, \
                     upgrade its package, and restart it",
        })?;
        let bad = |what| Error::from(ClientError::BadAnswer { what });
        let principals = |names: Vec<String>| {
            let all = names.into_iter().map(|name| PrincipalName::new(&name).ok());
            all.collect::<Option<_>>()
                .ok_or(bad("a principal's name is wrong"))
        };
        let member = |member: &v1::Member| {
            let node = fleet::for_ledger(member);
            let known = Member {
                name: node.name,
                is_tiebreaker: member.tiebreaker,
                ..Member::default().at(&node.addresses)
            };
            known
                .is_well_formed()
                .then_some((node.id, (known, member.voter)))
        };
        let ids = members.iter().map(|member| member.node_id);
        let cluster = OldCluster {
            id: ClusterId::from_slice(&status.cluster_id).ok_or(bad("it has no cluster id"))?,
            members: (members.iter().map(member).collect::<Option<_>>())
                .ok_or(bad("a member is wrong"))?,
            admins: principals(told.admins)?,
            custodians: principals(
                custody
                    .custodians
                    .into_iter()
                    .map(|custodian| custodian.name)
                    .collect(),
            )?,
            threshold: (custody.threshold.try_into()).map_err(|_| bad("the threshold is wrong"))?,
            set: SetId::from_slice(&custody.set_id),
            keys: told.keys,
            can_encrypt_backups: told.encrypts_backups,
            highest: ids.fold(status.last_log_index, u64::max),
            settings: told.settings,
        };
        let mut running: Vec<_> = cluster.nodes().collect();
        running.sort_by_key(|node| Reverse(node.id.0 == status.node_id));
        Ok(Self {
            name: running
                .first()
                .ok_or(bad("it has no members"))?
                .name
                .clone(),
            recorded_at: TimeMs(text::millis(told.recorded_at.as_ref())),
            verifier_key: custody.verifier_key,
            status,
            cluster,
            running,
        })
    }

    pub(super) fn verifier_key(&self) -> &str {
        &self.verifier_key
    }

    /// Compares the node with the repository, which is opened only if its names show later records.
    pub(super) fn origin(
        &self,
        restore: &Restore,
        opener: &Opener,
        now: TimeMs,
    ) -> Result<Origin, Error> {
        let (place, records) = (restore.location(), self.status.audit_size);
        let mut trust = Trust::new(&opener.verifier_key)?;
        trust.follow(&self.verifier_key);
        let find = || Source::find(&place, Identity::default(), &trust);
        let repository = (!place.is_empty()).then(find).transpose()?;
        let recovery = self.status.recovery.as_ref();
        let incarnation = recovery.and_then(|it| ClusterId::from_slice(&it.incarnation));
        let owner = repository.as_ref().zip(incarnation);
        let owner = owner.map(|(source, incarnation)| source.listing().owner(incarnation));
        if matches!(owner, Some(Owner::Other { has_taken_over }) if has_taken_over) {
            return Err(self.of_another_history());
        }
        if (repository.as_ref())
            .is_some_and(|source| end_of(source).is_none_or(|end| end > records))
        {
            return self.origin_behind(restore, opener, now);
        }
        let checkpoints = restore.checkpoints.iter().map(|path| read_checkpoint(path));
        let checkpoints = checkpoints.collect::<Result<Vec<_>, _>>()?;
        for checkpoint in &checkpoints {
            trust.add_checkpoint(checkpoint)?;
        }
        let lost = (repository.as_ref()).and_then(|source| source.listing().end_of_lost_backups());
        let known = trust.newest().map(|(size, _)| size).max(lost);
        let missing = known.map_or(0, |size| size.saturating_sub(records));
        let comparison = match (missing, &repository) {
            (0, Some(_)) => "The repository has nothing newer.\n".to_owned(),
            (0, None) => NOT_COMPARED.to_owned(),
            _ => {
                format!(
                    "WARNING: a checkpoint, or a backup that is gone, shows {missing} later records, which are missing.\n"
                )
            }
        };
        Ok(Origin {
            cluster: self.cluster.clone(),
            source: RestoreSource {
                place,
                verifier_key: trust.keys().to_string(),
                identities: String::new(),
                checkpoints,
                until: None,
                records,
                losses: missing,
                survivor: Some(self.source(None)),
            },
            file: format!("the node {}", self.name),
            report: format!("{}{comparison}{}", self.report(), self.shares()),
            loss: format!(
                "all that {} has not received, after {}. Missing records: {missing}",
                self.name,
                text::time_ms(self.recorded_at.0)
            ),
            ends_at: self.recorded_at,
            taken_at: self.recorded_at,
            repository_end: repository.as_ref().and_then(end_of),
            is_protected: repository.is_none_or(|source| source.has_identity_files()),
            survivors: self.running.clone(),
        })
    }

    /// Only the stopped node shows how far its log goes. So the plan shows the most that can be lost, and the first new node chooses.
    fn origin_behind(
        &self,
        restore: &Restore,
        opener: &Opener,
        now: TimeMs,
    ) -> Result<Origin, Error> {
        if opener.is_closed(&restore.location())? {
            return Err(Error::NothingDone {
                problem: format!(
                    "the repository has later records than {}, and is encrypted",
                    self.name
                ),
                remedy: "let a custodian run `conclave backup identity`, and give its file to --identity",
            });
        }
        let Reading {
            replay,
            backup_records,
            mut origin,
            ..
        } = Reading::of(restore, opener, self.status.audit_size, now)?;
        if are_incarnations_apart(origin.cluster.highest, self.cluster.highest) {
            return Err(self.of_another_history());
        }
        origin.source.survivor = Some(self.source(Some(RepositoryAhead {
            backup_records,
            root: replay.root(),
        })));
        let highest = origin.cluster.highest.max(self.cluster.highest);
        let mut members = self.cluster.members.clone();
        let start = if backup_records <= self.status.audit_size {
            origin.cluster = self.cluster.clone();
            origin.file = format!("the node {}, and the later records", self.name);
            "The restore begins from the node, and adds the repository's later records"
        } else {
            members.append(&mut origin.cluster.members);
            "The newest backup is later, so the restore begins from the backup"
        };
        (origin.cluster.highest, origin.cluster.members) = (highest, members);
        origin.report = format!(
            "{}{start}. The repository:\n{}",
            self.report(),
            origin.report
        );
        origin.taken_at = origin.taken_at.max(self.recorded_at);
        origin.survivors.clone_from(&self.running);
        Ok(origin)
    }

    /// The numbers of records of two incarnations say nothing about which has more.
    fn of_another_history(&self) -> Error {
        Error::NothingDone {
            problem: format!(
                "the repository has the backups of another incarnation than {}, so each may have keys that the other lacks",
                self.name
            ),
            remedy: "to begin from the node, leave out --from and --take-over, and give --backup-to a new place. To begin from the \
                     repository, stop the node, keep its disk, and leave out --survivor",
        }
    }

    fn source(&self, repository: Option<RepositoryAhead>) -> SurvivorSource {
        SurvivorSource {
            last_index: self.status.last_log_index,
            repository,
        }
    }

    fn report(&self) -> String {
        let (status, time) = (&self.status, text::time_ms(self.recorded_at.0));
        let unsure = match status.last_log_index.saturating_sub(status.applied_index) {
            0 => String::new(),
            count => format!(
                "It does not know whether its last {count} log entries were committed. The restore keeps them, unless the repository \
                 contradicts them.\n"
            ),
        };
        format!(
            "The state of {} is from {time}, and has {} audit records.\n{unsure}",
            self.name, status.audit_size
        )
    }

    fn shares(&self) -> String {
        let OldCluster {
            threshold,
            set,
            custodians,
            ..
        } = &self.cluster;
        let names: Vec<_> = custodians.iter().map(PrincipalName::as_str).collect();
        format!(
            "To unseal, it needs {threshold} shares of the set {}, from {}.\n",
            set.unwrap_or_default(),
            names.join(", ")
        )
    }
}
