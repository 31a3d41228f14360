//! The first half of a restore: the report, the question, the authority and the invitations.

use super::Restore;
use super::reading::Reading;
use crate::backup::identity::Opener;
use crate::limits::DISCOVERY_MAX;
use crate::plan::{
    check_members, check_repository, describe_hsm, describe_nodes, hand_out, members_at,
};
use crate::waiting::Waiting;
use crate::{Context, Error, Topic, text};
use conclave_client::v1;
use conclave_core::{ClusterId, Feature, PrincipalName};
use conclave_env::{Entropy, RemoteIdentity};
use conclave_pki::{Authority, Ledger, Node, Plan, RestoreTerms, Restoring};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tokio::task::block_in_place;

impl Restore {
    /// Shows the plan, and writes its invitations. Changes nothing before the planner has agreed. `ledger` is that of the authority on
    /// this machine.
    pub(super) async fn plan(
        &self,
        opener: &Opener,
        ledger: Option<&Ledger>,
        entropy: &dyn Entropy,
        context: Context<'_>,
    ) -> Result<Authority, Error> {
        let (dialog, mut waiting) = (context.dialog, Waiting::new(self.wait, context.dialog));
        let (reading, plan) = loop {
            let reading = block_in_place(|| Reading::of(self, opener, context.clock.now()))?;
            let plan = self.choose(&reading, ledger)?;
            dialog.explain(&summary(&reading, &plan, self.takes_over));
            if reading.source.losses > 0 && !self.accepts_loss {
                return Err(Error::NothingDone {
                    problem: "this restore loses changes that the old cluster has confirmed"
                        .to_owned(),
                    remedy: "look for a newer backup, or for a node that has survived. If there is none, add --accept-loss",
                });
            }
            let Some(names) = running(&reading, context).await else {
                break (reading, plan);
            };
            if reading.source.until.is_none() {
                return Err(Error::NothingDone {
                    problem: format!("the nodes that have taken this backup still run: {names}"),
                    remedy: "look at `conclave status`. If you have just restored them, you are done. If a majority runs, replace the other nodes. \
                             Otherwise stop them, and run the command again",
                });
            }
            // Their last changes are not in the report yet.
            while let Some(names) = running(&reading, context).await {
                let missing =
                    format!("the old nodes to stop, so that there is only one cluster: {names}");
                waiting.pause(&missing).await?;
            }
        };
        let last = text::time_ms(reading.report.end().1.0);
        let question = format!(
            "Are the old nodes off for good, and shall all that happened after {last} be lost?"
        );
        (dialog.confirm(Topic::Proceed, &question, self.has_agreed)).await?;
        let cluster = reading.replay.state().cluster().unwrap_or_default();
        let mut authority = match ledger {
            Some(_) => self.authority.open(context).await?,
            None => self.authority.create(cluster, None, context).await?,
        };
        self.enter(&mut authority.ledger, &reading, plan);
        let terms = Some(RestoreTerms {
            incarnation: ClusterId(entropy.draw()),
            source: Some(reading.source),
        });
        // The planner's own profile gets its certificate without an invitation.
        let profile = context.profile;
        let is_enrolled = profile.enrolled().is_some() && profile.cluster() == Some(cluster);
        let me = profile.principal().ok().filter(|_| is_enrolled);
        let files =
            (self.invitations).invite_all(&mut authority, terms, self.takes_over, me.as_deref())?;
        authority.save()?;
        dialog.explain(&next_steps(&authority.ledger.nodes, &files));
        Ok(authority)
    }

    /// Completes the options from the backup. The new nodes are the plan's founders until they are in the ledger.
    fn choose(&self, reading: &Reading, ledger: Option<&Ledger>) -> Result<Plan, Error> {
        let state = reading.replay.state();
        if let Some(other) = ledger.filter(|ledger| Some(ledger.cluster) != state.cluster()) {
            let other = other.cluster;
            return Err(Error::Usage {
                problem: format!("this machine has the authority of another cluster, {other}"),
                remedy: "name another directory with --authority",
            });
        }
        let earlier = ledger.and_then(|ledger| ledger.plan.as_ref());
        let hsm = reading.hsm().or(earlier.map(|plan| plan.hsm.clone()));
        let custodians = (state.custody().into_iter()).flat_map(|custody| &custody.custodians);
        let mut admins: BTreeSet<&PrincipalName> = self.admins.iter().collect();
        if admins.is_empty() {
            admins.extend(state.access().admins("*"));
        }
        let repository = self.backup_to.as_ref().unwrap_or(&reading.source.place);
        if self.backup_to.is_none() && *repository == reading.file {
            return Err(Error::Usage {
                problem: "this is a single backup, and the new nodes need a repository for theirs"
                    .to_owned(),
                remedy: "add --backup-to PLACE",
            });
        }
        Ok(Plan {
            admins: admins.into_iter().cloned().collect(),
            custodians: custodians.map(|custodian| custodian.name.clone()).collect(),
            threshold: state.custody().map_or(0, |custody| custody.threshold),
            hsm: self.hsm.choose(hsm.as_ref())?,
            backup: check_repository(repository)?,
            // A repository in clear changes only if its operator asks for it.
            protects_backups: state.has(Feature::BackupJobs)
                && (reading.is_protected || *repository != reading.source.place),
            founders: self.new_nodes(reading, ledger)?,
            settings: reading.settings.clone(),
        })
    }

    /// Returns the new nodes, with ids that neither the backup nor the ledger has seen.
    fn new_nodes(&self, reading: &Reading, ledger: Option<&Ledger>) -> Result<Vec<Node>, Error> {
        let known = ledger.into_iter().flat_map(|ledger| {
            let certified = (ledger.issued.iter()).filter_map(|issued| issued.certificate.node());
            certified.chain(ledger.nodes.iter().map(|node| node.id))
        });
        let first = reading.replay.first_id(known.max().unwrap_or_default())?;
        let mut members = members_at(&self.nodes);
        if members.is_empty() {
            let voters = reading.seats().values().filter(|seat| seat.votes);
            members.extend(voters.map(|seat| seat.member.clone()));
        }
        if members.iter().any(|member| member.is_tiebreaker) {
            return Err(Error::Usage {
                problem: "one of the old voters was a tiebreaker".to_owned(),
                remedy: "name the new nodes with --node. Later, `conclave cluster replace` exchanges one for a tiebreaker",
            });
        }
        check_members(first, members)
    }

    /// Enters the plan into the ledger, and withdraws the invitations of all earlier nodes.
    fn enter(&self, ledger: &mut Ledger, reading: &Reading, mut plan: Plan) {
        let mut old_nodes: Vec<_> = reading.seats().keys().copied().collect();
        old_nodes.extend(ledger.nodes.iter().map(|node| node.id));
        old_nodes.extend(
            ledger
                .restoring
                .iter()
                .flat_map(|earlier| &earlier.old_nodes),
        );
        for id in &old_nodes {
            ledger.withdraw_invitations(&RemoteIdentity::Node(*id));
        }
        ledger.names.extend(self.hosts.iter().cloned());
        ledger.nodes = std::mem::take(&mut plan.founders);
        let is_same = |(_, repository): &(_, String)| *repository == reading.source.place;
        let leaves_repository = !self.takes_over && plan.backup.as_ref().is_some_and(is_same);
        ledger.plan = Some(plan);
        ledger.restoring = Some(Restoring {
            old_nodes,
            backup_at: reading.taken_at,
            leaves_repository,
        });
    }
}

/// Returns the names of the old nodes that answer this machine.
async fn running(reading: &Reading, context: Context<'_>) -> Option<String> {
    let client = &context.profile.connect(DISCOVERY_MAX).ok()?;
    let asked = reading.seats().iter().map(async |(id, seat)| {
        let (name, address) = (&seat.member.name, &seat.member.api);
        let (node, request) = (
            client.member(id.0, address).ok()?,
            v1::ClusterStatusRequest::default(),
        );
        node.cluster_status(request).await.ok()?;
        Some(format!("{name} at {address}"))
    });
    let names: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn summary(reading: &Reading, plan: &Plan, takes_over: bool) -> String {
    let backups = match &plan.backup {
        None => "none".to_owned(),
        Some((_, repository)) if *repository == reading.source.place && !takes_over => {
            format!(
                "NONE, because {repository} stays the old cluster's. Unless this is a rehearsal, add --take-over"
            )
        }
        Some((_, repository)) if plan.protects_backups => repository.clone(),
        Some((_, repository)) => format!("{repository}, in clear (manual: Backups)"),
    };
    let until = (reading.source.until).map(|record| format!("\n  until      record {record}"));
    format!(
        "{}\n  backup     {}{}\n  keys       {}\n  new nodes  {}\n  HSM        {}\n  listeners  {}\n  backups    {backups}\n",
        reading.report,
        reading.file,
        until.unwrap_or_default(),
        reading.replay.state().keys().count(),
        describe_nodes(&plan.founders),
        describe_hsm(&plan.hsm),
        reading.listeners(),
    )
}

fn next_steps(nodes: &[Node], files: &[PathBuf]) -> String {
    let options = (nodes.iter()).flat_map(|node| [" --endpoint ", &node.addresses.api]);
    format!(
        "\n{}\n\nLeave this command running. What to do next:\n\
         1. On each node, with its own file:  sudo conclaved-setup enrol {}.invitation\n\
         2. Each person in this list:         conclave enrol NAME.invitation\n   \
            All others, for new addresses:    conclave renew{}\n\
         3. Then each other custodian:        conclave custody attend\n",
        hand_out(files),
        nodes[0].name,
        options.collect::<String>(),
    )
}
