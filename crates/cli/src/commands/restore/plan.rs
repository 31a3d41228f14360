//! The first half of a restore: the report, the question, the authority and the invitations.

use super::RestoreArgs;
use super::reading::Reading;
use crate::error::CliError;
use crate::limits::DISCOVERY_MAX;
use crate::session::Session;
use crate::{output, show, terminal};
use conclave_admin::Profile as _;
use conclave_admin::backup::identity::Opener;
use conclave_admin::plan::{
    absolute, check_members, check_repository, describe_hsm, describe_nodes, hand_out, members_at,
};
use conclave_client::v1;
use conclave_core::{ClusterId, Level, PrincipalName};
use conclave_env::os::OsEntropy;
use conclave_env::{Entropy as _, RemoteIdentity};
use conclave_pki::{Authority, Ledger, Node, Plan, RestoreTerms, Restoring};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tokio::task::block_in_place;

/// Changes nothing before the planner has agreed. `ledger` is that of the authority on this machine.
pub(super) async fn plan(
    args: &RestoreArgs,
    (opener, ledger): (&Opener, Option<Ledger>),
    session: &Session,
) -> Result<Authority, CliError> {
    let (place, mut waiting) = (whole_name(&args.from), args.wait.begin(session));
    let (reading, plan) = loop {
        let reading = block_in_place(|| Reading::of(args, &place, opener))?;
        let plan = choose(args, &reading, ledger.as_ref())?;
        output::say(&output::printable(&summary(&reading, &plan)));
        if reading.source.losses > 0 && !args.accept_loss {
            return Err(CliError::NothingDone {
                problem: "this restore loses changes that the old cluster has confirmed".to_owned(),
                remedy: "look for a newer backup, or for a node that has survived. If there is none, add --accept-loss",
            });
        }
        let Some(names) = running(&reading, session).await else {
            break (reading, plan);
        };
        if reading.source.until.is_none() {
            return Err(CliError::NothingDone {
                problem: format!("the nodes that have taken this backup still run: {names}"),
                remedy: "look at `conclave status`. If you have just restored them, you are done. If a majority runs, replace the other nodes. \
                         Otherwise stop them, and run the command again",
            });
        }
        // Their last changes are not in the report yet.
        while let Some(names) = running(&reading, session).await {
            let missing =
                format!("the old nodes to stop, so that there is only one cluster: {names}");
            waiting.pause(&missing).await?;
        }
    };
    let last = show::time_ms(reading.report.end().1.0);
    let question = format!(
        "Are the old nodes off for good, and shall all that happened after {last} be lost?"
    );
    terminal::confirm(&question, args.yes).await?;
    let mut authority = if ledger.is_some() {
        args.authority.directory().open(session.context()).await?
    } else {
        let cluster = reading.replay.state().cluster().unwrap_or_default();
        args.authority
            .directory()
            .create(cluster, None, session.context())
            .await?
    };
    let files = invite(args, &mut authority, (reading, plan), session)?;
    authority.save()?;
    output::say(&output::printable(&next_steps(&authority.ledger, &files)));
    Ok(authority)
}

fn whole_name(place: &str) -> String {
    if place.contains("://") {
        return place.to_owned();
    }
    absolute(Path::new(place)).display().to_string()
}

/// The new nodes are the plan's founders until they are invited.
fn choose(
    args: &RestoreArgs,
    reading: &Reading,
    ledger: Option<&Ledger>,
) -> Result<Plan, CliError> {
    let state = reading.replay.state();
    if let Some(other) = ledger.filter(|it| Some(it.cluster) != state.cluster()) {
        return Err(CliError::Usage {
            problem: format!(
                "this machine has the authority of another cluster, {}",
                other.cluster
            ),
            remedy: "name another directory with --authority",
        });
    }
    let earlier = ledger.and_then(|it| it.plan.as_ref());
    let hsm = reading.hsm().or(earlier.map(|it| it.hsm.clone()));
    let custodians = state.custody().into_iter().flat_map(|it| &it.custodians);
    let named = args
        .admins
        .iter()
        .filter_map(|it| PrincipalName::new(it).ok());
    let mut admins: BTreeSet<_> = named.collect();
    if admins.is_empty() {
        admins.extend(state.access().admins("*").cloned());
    }
    let place = args.backup_to.as_ref().unwrap_or(&reading.source.place);
    let is_file = args.backup_to.is_none() && *place == reading.file;
    if is_file {
        return Err(CliError::Usage {
            problem: "this is a single backup, and the new nodes need a repository for theirs"
                .to_owned(),
            remedy: "add --backup-to PLACE",
        });
    }
    Ok(Plan {
        admins: admins.into_iter().collect(),
        custodians: custodians.map(|it| it.name.clone()).collect(),
        threshold: state.custody().map_or(0, |it| it.threshold),
        hsm: args.hsm.choice().choose(hsm.as_ref())?,
        backup: check_repository(place)?,
        // A repository in clear changes only if its operator asks for it.
        protects_backups: state.level() >= Level::FOURTH
            && (reading.is_protected || *place != reading.source.place),
        founders: new_nodes(args, reading, ledger)?,
        settings: reading.settings.clone(),
    })
}

fn new_nodes(
    args: &RestoreArgs,
    reading: &Reading,
    ledger: Option<&Ledger>,
) -> Result<Vec<Node>, CliError> {
    let known = ledger.into_iter().flat_map(|it| {
        let certified = it.latest().into_iter().filter_map(|(who, _)| match who {
            RemoteIdentity::Node(id) => Some(id),
            RemoteIdentity::Principal(_) | RemoteIdentity::Stranger(_) => None,
        });
        certified.chain(it.nodes.iter().map(|it| it.id))
    });
    let first = reading.replay.first_id(known.max().unwrap_or_default())?;
    let mut members = members_at(&args.nodes);
    if members.is_empty() {
        let voters = reading.members().filter(|(.., votes)| *votes);
        members.extend(voters.map(|(_, it, _)| it.clone()));
    }
    if members.iter().any(|it| it.is_tiebreaker) {
        return Err(CliError::Usage {
            problem: "one of the old voters was a tiebreaker".to_owned(),
            remedy: "name the new nodes with --node. Later, `conclave cluster replace` exchanges one for a tiebreaker",
        });
    }
    check_members(first, members)
}

/// The names of the old nodes that answer this machine.
async fn running(reading: &Reading, session: &Session) -> Option<String> {
    let client = &session.client().ok()?.with_deadline(DISCOVERY_MAX);
    let ask = reading.members().map(async |(id, member, _)| {
        let node = client.member(id.0, &member.api).ok()?;
        let status = node.cluster_status(v1::ClusterStatusRequest::default());
        status
            .await
            .ok()
            .map(|_| format!("{} at {}", member.name, member.api))
    });
    let names: Vec<_> = futures::future::join_all(ask)
        .await
        .into_iter()
        .flatten()
        .collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn invite(
    args: &RestoreArgs,
    authority: &mut Authority,
    (reading, mut plan): (Reading, Plan),
    session: &Session,
) -> Result<Vec<PathBuf>, CliError> {
    let (ledger, nodes) = (&mut authority.ledger, std::mem::take(&mut plan.founders));
    let mut old_nodes: Vec<_> = reading.members().map(|(id, ..)| id).collect();
    old_nodes.extend(ledger.nodes.iter().map(|it| it.id));
    old_nodes.extend(
        ledger
            .restoring
            .take()
            .into_iter()
            .flat_map(|it| it.old_nodes),
    );
    for id in &old_nodes {
        ledger.withdraw_invitations(&RemoteIdentity::Node(*id));
    }
    ledger.names.extend(args.names.iter().cloned());
    (ledger.nodes, ledger.plan) = (nodes, Some(plan));
    ledger.restoring = Some(Restoring {
        old_nodes,
        backup_at: reading.taken_at,
    });
    let (mut incarnation, source) = (ClusterId::default(), Some(reading.source));
    OsEntropy::new().fill(&mut incarnation.0);
    let me = session.enrolled().and_then(|_| session.principal().ok());
    let me = me.filter(|_| session.cluster() == Some(authority.ledger.cluster));
    let terms = Some(RestoreTerms {
        incarnation,
        source,
    });
    args.invitations
        .terms()
        .invite_all(authority, terms, me.as_deref())
}

fn summary(reading: &Reading, plan: &Plan) -> String {
    let backups = plan.backup.as_ref().map_or("none", |(_, place)| place);
    let is_clear = plan.backup.is_some() && !plan.protects_backups;
    let how = if is_clear {
        ", in clear (manual: Backups)"
    } else {
        ""
    };
    let until = reading
        .source
        .until
        .map(|it| format!("\n  until      record {it}"));
    format!(
        "{}\n  backup     {}{}\n  keys       {}\n  new nodes  {}\n  HSM        {}\n  listeners  {}\n  backups    {backups}{how}\n",
        reading.report,
        reading.file,
        until.unwrap_or_default(),
        reading.replay.state().keys().count(),
        describe_nodes(&plan.founders),
        describe_hsm(&plan.hsm),
        reading.listeners(),
    )
}

fn next_steps(ledger: &Ledger, files: &[PathBuf]) -> String {
    let endpoints = ledger
        .nodes
        .iter()
        .flat_map(|it| [" --endpoint ", &it.addresses.api]);
    let endpoints: String = endpoints.collect();
    format!(
        "\n{}\n\nLeave this command running. What to do next:\n\
         1. On each node, with its own file:  sudo conclaved-setup enrol {}.invitation\n\
         2. Each person in this list:         conclave enrol NAME.invitation\n   \
            All others, for new addresses:    conclave renew{endpoints}\n\
         3. Then each other custodian:        conclave custody attend\n",
        hand_out(files),
        ledger.nodes[0].name,
    )
}
