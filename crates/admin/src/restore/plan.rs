//! The first half of a restore: the report, the question, the authority and the invitations.

use super::lead::ONLY_ONE;
use super::origin::Origin;
use super::reading::Reading;
use super::survivor::Survivor;
use super::{Restore, give_up, practice, stored, undo};
use crate::backup::identity::Opener;
use crate::limits::DISCOVERY_MAX;
use crate::plan::{
    check_members, check_repository, describe_hsm, describe_nodes, hand_out, members_at,
};
use crate::waiting::Waiting;
use crate::{Context, Error, Topic, text};
use conclave_backup::{Repository, Trust, first_id_above};
use conclave_client::v1;
use conclave_core::{ClusterId, PrincipalName};
use conclave_env::{Entropy, RemoteIdentity};
use conclave_pki::{
    Authority, Ledger, Node, Plan, RestoreDetails, RestoreTerms, Restoring, UndoneKey,
};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tokio::task::block_in_place;

const PRACTICE_QUESTION: &str =
    "The new nodes will hold all keys, as production does. Are their machines as safe?";

/// A restore against which nothing is known.
struct Checked {
    origin: Origin,
    plan: Plan,
    undone: Option<UndoneKey>,
    /// Whether the repository of the new nodes stays the old cluster's.
    leaves_repository: bool,
}

impl Restore {
    /// Shows the plan, and writes its invitations. Changes nothing before the planner has agreed. `ledger` is that of the authority on
    /// this machine.
    pub(super) async fn plan(
        &self,
        from: (&Opener, Option<&Survivor>),
        ledger: Option<&Ledger>,
        entropy: &dyn Entropy,
        context: Context<'_>,
    ) -> Result<Authority, Error> {
        let checked = self.agree(from, ledger, context).await?;
        let cluster = checked.origin.cluster.id;
        // The planner's own profile gets its certificate without an invitation.
        let profile = context.profile;
        let is_enrolled = profile.enrolled().is_some() && profile.cluster() == Some(cluster);
        let me = profile.principal().ok().filter(|_| is_enrolled);
        let mut details = self.details(&checked, ledger, is_enrolled && !self.is_practice, context);
        if self.is_practice && profile.cluster() == Some(cluster) {
            details.loss.extend(practice::without_backup(context).await);
        }
        let mut authority = match ledger {
            Some(_) => self.authority.open(context).await?,
            None => self.authority.create(cluster, None, context).await?,
        };
        if ledger.is_some_and(|ledger| ledger.restoring.is_none()) {
            doubt_register(&mut authority.ledger, context);
        }
        self.enter(&mut authority.ledger, &checked, details);
        if self.is_practice {
            self.write_profiles(&mut authority, context)?;
        }
        let terms = Some(RestoreTerms {
            incarnation: ClusterId(entropy.draw()),
            source: Some(checked.origin.source),
            replaces: None,
        });
        let files =
            (self.invitations).invite_all(&mut authority, terms, self.takes_over, me.as_deref())?;
        authority.save()?;
        context.dialog.explain(&if self.is_practice {
            self.next_practice_steps(&authority.ledger, &files)
        } else {
            next_steps(&authority.ledger.nodes, &files)
        });
        Ok(authority)
    }

    /// Shows the plan, waits until the old nodes are off, and asks.
    async fn agree(
        &self,
        from: (&Opener, Option<&Survivor>),
        ledger: Option<&Ledger>,
        context: Context<'_>,
    ) -> Result<Checked, Error> {
        let (dialog, mut waiting) = (context.dialog, Waiting::new(self.wait, context.dialog));
        loop {
            let checked = block_in_place(|| self.check(from, ledger, context))?;
            let origin = &checked.origin;
            let (question, names) = if self.is_practice {
                (PRACTICE_QUESTION.to_owned(), None)
            } else {
                let last = text::time_ms(origin.ends_at.0);
                let other = if origin.survivors.is_empty() {
                    "old"
                } else {
                    "other old"
                };
                let question = format!(
                    "Are the {other} nodes off for good, and shall all that happened after {last} be lost?"
                );
                (question, running(origin, ledger, context).await)
            };
            let confirm = async || {
                dialog
                    .confirm(Topic::Proceed, &question, self.has_agreed)
                    .await
            };
            let Some(names) = names else {
                confirm().await?;
                return Ok(checked);
            };
            if origin.source.until.is_none() {
                return Err(Error::NothingDone {
                    problem: format!("nodes of this cluster still run: {names}"),
                    remedy: "look at `conclave status`. If you have just restored them, you are done. If a majority runs, replace the other nodes. \
                             If only a minority runs, add --survivor with one of them. To try a restore, add --practice. Otherwise stop them, and run the command again",
                });
            }
            // A missing answer or a wrong passphrase must show before anybody stops production.
            if !dialog.can_ask() {
                confirm().await?;
            }
            if ledger.is_some() {
                self.authority.open(context).await?;
            }
            // Their last changes are not in the report yet.
            while let Some(names) = running(origin, ledger, context).await {
                waiting.pause(&format!("{ONLY_ONE}: {names}")).await?;
            }
        }
    }

    /// Reads the origin, and shows the report. Refuses what is known to fail, and a loss that the planner has not accepted.
    fn check(
        &self,
        (opener, survivor): (&Opener, Option<&Survivor>),
        ledger: Option<&Ledger>,
        context: Context<'_>,
    ) -> Result<Checked, Error> {
        let (now, mut reading) = (context.clock.now(), None);
        let origin = match survivor {
            Some(survivor) => survivor.origin(self, opener, now)?,
            None => (reading.insert(Reading::of(self, opener, 0, now)?).origin).clone(),
        };
        let plan = self.choose(&origin, ledger)?;
        let leaves_repository = is_inherited(&plan, &origin)? && !self.takes_over;
        context
            .dialog
            .explain(&summary(&origin, &plan, leaves_repository));
        let undone = reading.map(|reading| self.check_backup(&reading, opener, context));
        let undone = undone.transpose()?.flatten();
        if origin.source.losses > 0 && !self.accepts_loss && !self.is_practice {
            return Err(Error::NothingDone {
                problem: "this restore loses changes that the old cluster has confirmed".to_owned(),
                remedy: "look for a newer backup, or for a node that has survived. If there is none, add --accept-loss",
            });
        }
        Ok(Checked {
            origin,
            plan,
            undone,
            leaves_repository,
        })
    }

    /// Refuses a backup that nobody could unseal, or that lacks the key of an undo. Returns that key.
    fn check_backup(
        &self,
        reading: &Reading,
        opener: &Opener,
        context: Context<'_>,
    ) -> Result<Option<UndoneKey>, Error> {
        let set = reading.origin.cluster.set;
        // A custodian who brings such a share shows that copies have outlived the records.
        let has_copy = self.share.share.is_some()
            && (opener.custodian.iter()).any(|custodian| Some(custodian.set()) == set);
        if let Some(problem) = reading.report.missing_shares().filter(|_| !has_copy) {
            return Err(Error::NothingDone {
                problem: format!("nobody could unseal the restored cluster, because {problem}"),
                remedy: "leave the old nodes running, or use a backup from after the rekey. If enough custodians have kept copies all \
                         the same, one of them runs this command, and names their copy with --share and --identity",
            });
        }
        let planned = reading.replay.state().places().jobs().planned();
        if planned.len() > 1 && !self.is_practice {
            let names: Vec<_> = planned
                .values()
                .map(|it| text::one_line(&it.name))
                .collect();
            context.dialog.warn(&format!(
                "the old cluster has backups in {}. The restored one knows a repository only when a job writes it, so start a job \
                 with --take-over for each that you keep. Custodians keep no old shares for the others",
                names.join(", ")
            ));
        }
        let key = self.undo.as_deref();
        let undone = key
            .map(|key| undo::plan(key, reading, context.clock.now()))
            .transpose()?;
        if let Some(left) = undone.as_ref().and_then(|it| undo::left_ended(it, reading)) {
            context.dialog.warn(&left);
        }
        Ok(undone)
    }

    /// Completes the options from the origin. The new nodes are the plan's founders until they are in the ledger.
    fn choose(&self, origin: &Origin, ledger: Option<&Ledger>) -> Result<Plan, Error> {
        let old = &origin.cluster;
        if let Some(other) = ledger.filter(|ledger| ledger.cluster != old.id) {
            let other = other.cluster;
            return Err(Error::Usage {
                problem: format!("this machine has the authority of another cluster, {other}"),
                remedy: "name another directory with --authority",
            });
        }
        let earlier = ledger.and_then(|ledger| ledger.plan.as_ref());
        let hsm = old.hsm().or(earlier.map(|plan| plan.hsm.clone()));
        let mut admins: BTreeSet<&PrincipalName> = self.admins.iter().collect();
        if admins.is_empty() {
            admins.extend(&old.admins);
        }
        let named = if self.is_practice {
            Some("none")
        } else {
            self.backup_to.as_deref()
        };
        let repository = named.unwrap_or(&origin.source.place);
        if named.is_none() && repository == origin.file {
            return Err(Error::Usage {
                problem: "this is a single backup, and the new nodes need a repository for theirs"
                    .to_owned(),
                remedy: "add --backup-to PLACE",
            });
        }
        Ok(Plan {
            admins: admins.into_iter().cloned().collect(),
            custodians: old.custodians.clone(),
            threshold: old.threshold,
            // The restored state has its period, and there is no ceremony.
            protection_period_ms: None,
            hsm: self.hsm.choose(hsm.as_ref())?,
            backup: check_repository(repository)?,
            // A repository in clear changes only if its operator asks for it.
            protects_backups: old.can_encrypt_backups
                && (origin.is_protected || repository != origin.source.place),
            notify: (earlier.and_then(|plan| plan.notify.clone())).filter(|_| !self.is_practice),
            founders: self.new_nodes(origin, ledger)?,
            settings: old.settings.clone(),
        })
    }

    /// Returns the new nodes, with ids that neither the origin nor the ledger has seen. A survivor's machine comes first.
    fn new_nodes(&self, origin: &Origin, ledger: Option<&Ledger>) -> Result<Vec<Node>, Error> {
        let known = ledger.into_iter().flat_map(|ledger| {
            let certified = (ledger.issued.iter()).filter_map(|issued| issued.certificate.node());
            certified.chain(ledger.nodes.iter().map(|node| node.id))
        });
        let highest = known.fold(origin.cluster.highest, |highest, id| highest.max(id.0));
        let mut members = members_at(&self.nodes);
        if members.is_empty() {
            let voters = origin.cluster.members.values().filter(|(_, votes)| *votes);
            members.extend(voters.map(|(member, _)| member.clone()));
        }
        if let Some(survivor) = origin.survivors.first() {
            let at = (members.iter()).position(|new| new.api == survivor.addresses.api);
            let old = || origin.cluster.members[&survivor.id].0.clone();
            let first = at.map_or_else(old, |at| members.remove(at));
            members.insert(0, first);
        }
        let is_replaced = |old: &&Node| members.iter().any(|new| new.api == old.addresses.api);
        if let Some(other) = origin.survivors.iter().find(|old| !is_replaced(old)) {
            return Err(Error::NothingDone {
                problem: format!("{} at {} still runs, too", other.name, other.addresses.api),
                remedy: "stop it for good, or add its address to --node",
            });
        }
        if members.iter().any(|member| member.is_tiebreaker) {
            return Err(Error::Usage {
                problem: "one of the old voters was a tiebreaker".to_owned(),
                remedy: "name the new nodes with --node. Later, `conclave cluster replace` exchanges one for a tiebreaker",
            });
        }
        check_members(first_id_above(highest)?, members)
    }

    fn details(
        &self,
        Checked {
            origin,
            plan,
            undone,
            ..
        }: &Checked,
        ledger: Option<&Ledger>,
        moves_profile: bool,
        context: Context<'_>,
    ) -> RestoreDetails {
        let earlier = ledger.and_then(stored::details);
        let mut old_nodes: Vec<_> = origin
            .cluster
            .nodes()
            .filter(|_| !self.is_practice)
            .collect();
        let known = ledger.into_iter().flat_map(|ledger| &ledger.nodes);
        for node in known.chain(earlier.into_iter().flat_map(|earlier| &earlier.old_nodes)) {
            if !old_nodes.contains(node) {
                old_nodes.push(node.clone());
            }
        }
        // The nodes of an attempt that has never taken a backup are nothing to go back to.
        let attempt = earlier.filter(|earlier| {
            ledger.is_some_and(|ledger| stored::check_cluster(ledger).is_ok())
                && !(earlier.new_nodes.iter())
                    .any(|node| origin.cluster.members.contains_key(&node.id))
        });
        RestoreDetails {
            planned_at: context.clock.now(),
            options: self.options(),
            file: origin.file.clone(),
            verifier_key: origin.source.verifier_key.clone(),
            repository_end: origin.repository_end,
            set: origin.cluster.set.map_or_default(|set| set.to_string()),
            loss: origin.loss.clone(),
            new_nodes: plan.founders.clone(),
            old_nodes,
            survivors: origin.survivors.clone(),
            undone: undone.clone(),
            before: attempt.map_or_else(
                || give_up::remember(ledger, moves_profile, context),
                |attempt| attempt.before.clone(),
            ),
        }
    }

    /// Enters the plan into the ledger, and withdraws the invitations of all earlier nodes.
    fn enter(&self, ledger: &mut Ledger, checked: &Checked, details: RestoreDetails) {
        let mut old_nodes: Vec<_> = checked.origin.cluster.members.keys().copied().collect();
        old_nodes.extend(ledger.nodes.iter().map(|node| node.id));
        old_nodes.extend((ledger.restoring.iter()).flat_map(|earlier| &earlier.old_nodes));
        for id in &old_nodes {
            ledger.withdraw_invitations(&RemoteIdentity::Node(*id));
        }
        ledger.names.extend(self.hosts.iter().cloned());
        let mut plan = checked.plan.clone();
        ledger.nodes = std::mem::take(&mut plan.founders);
        ledger.plan = Some(plan);
        ledger.restoring = Some(Restoring {
            old_nodes,
            backup_at: checked.origin.taken_at,
            leaves_repository: checked.leaves_repository,
            details: Some(Box::new(details)),
        });
    }
}

/// The authority may be an older copy, and no backup has what it would have learnt from the old nodes.
fn doubt_register(ledger: &mut Ledger, context: Context<'_>) {
    ledger.restored_at = Some(context.clock.now());
    for name in ledger.withdraw_invited_principals() {
        context.dialog.note(&format!(
            "The open invitation of {name} no longer counts, because somebody may have withdrawn it. If it is needed, make a new one."
        ));
    }
}

/// Returns whether the repository of the new nodes has backups of the old cluster, under whichever name. Fails if it is that of another
/// cluster. A place that this machine cannot list counts as new: the nodes may well reach it.
fn is_inherited(plan: &Plan, origin: &Origin) -> Result<bool, Error> {
    let Some((_, location)) = &plan.backup else {
        return Ok(false);
    };
    if *location == origin.source.place {
        return Ok(true);
    }
    let trust = Trust::new(&origin.source.verifier_key)?;
    let listed = Repository::open(location).and_then(|repository| repository.list(&trust));
    let listing = listed.unwrap_or_default();
    if listing.is_foreign() {
        return Err(Error::Usage {
            problem: format!(
                "{location} has the backups of another cluster, so the new nodes would write none there"
            ),
            remedy: "give --backup-to a place of their own",
        });
    }
    Ok(listing.newest().is_some())
}

/// Returns the names of the old nodes that answer this machine, other than the survivors. The ledger knows those that have come since
/// the backup, also by an earlier restore.
async fn running(origin: &Origin, ledger: Option<&Ledger>, context: Context<'_>) -> Option<String> {
    let client = &context.profile.connect(DISCOVERY_MAX).ok()?;
    let ledger = ledger.filter(|ledger| ledger.restoring.is_none());
    let later = ledger.into_iter().flat_map(|ledger| ledger.nodes.clone());
    let later = later.filter(|node| !origin.cluster.members.contains_key(&node.id));
    let nodes = origin.cluster.nodes().chain(later);
    let others = nodes.filter(|node| origin.survivors.iter().all(|old| old.id != node.id));
    let asked = others.map(
        async |Node {
                   id,
                   name,
                   addresses,
               }| {
            let address = &addresses.api;
            let (node, request) = (
                client.member(id.0, address).ok()?,
                v1::ClusterStatusRequest::default(),
            );
            node.cluster_status(request).await.ok()?;
            Some(format!("{name} at {address}"))
        },
    );
    let names: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn summary(origin: &Origin, plan: &Plan, leaves_repository: bool) -> String {
    let backups = match &plan.backup {
        None => "none".to_owned(),
        Some((_, repository)) if leaves_repository => {
            format!(
                "NONE, because {repository} stays the old cluster's. To write there, add --take-over"
            )
        }
        Some((_, repository)) if plan.protects_backups => repository.clone(),
        Some((_, repository)) => format!("{repository}, in clear (manual: Backups)"),
    };
    let until = (origin.source.until).map(|record| format!("\n  until      record {record}"));
    format!(
        "{}\n  {:<10} {}{}\n  keys       {}\n  new nodes  {}\n  HSM        {}\n  listeners  {}\n  backups    {backups}\n",
        origin.report,
        if origin.survivors.is_empty() {
            "backup"
        } else {
            "from"
        },
        origin.file,
        until.unwrap_or_default(),
        origin.cluster.keys,
        describe_nodes(&plan.founders),
        describe_hsm(&plan.hsm),
        origin.cluster.listeners(),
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
