//! `conclave cluster move` (docs/adr/0056).

use super::authority::{AuthorityArgs, Visit};
use super::members;
use crate::error::CliError;
use crate::limits::STATUS_MAX;
use crate::place::Place;
use crate::profiles::Enrolled;
use crate::session::Session;
use clap::Args;
use conclave_admin::Profile as _;
use conclave_client::{Client, v1};
use conclave_core::NodeId;
use conclave_core::members::Addresses;
use conclave_env::RemoteIdentity;
use conclave_pki::limits::CERTIFICATE_DAYS_DEFAULT;
use conclave_pki::{Authority, Node};
use futures::FutureExt as _;
use futures::future::{join_all, select_ok, try_join_all};
use std::collections::BTreeMap;

const HELP: &str = "\
Examples:
  conclave cluster move kms2=kms2.example.org
  conclave cluster move kms1=10.1.0.1 kms2=10.1.0.2 kms3=10.1.0.3

Each node that moves must run, and must have its new address already. No node restarts. If all addresses have changed, name all nodes
in one command: it needs no quorum to begin. If the authority is on this machine, the nodes get certificates for the new hosts.
Otherwise they must have them already. A name in the DNS that gets another IP address needs no command.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct MoveArgs {
    /// A node's name or id, and its new host. Without a port, it keeps its ports
    #[arg(value_name = "NODE=HOST[:PORT[:PEER_PORT]]", required = true, value_parser = Place::parse, value_delimiter = ',')]
    places: Vec<Place>,
    #[command(flatten)]
    authority: AuthorityArgs,
}

type Moves = BTreeMap<NodeId, Addresses>;

pub(crate) async fn run(args: &MoveArgs, session: &Session) -> Result<(), CliError> {
    let (client, mut authority) = (session.custody_client()?, None);
    let quick = client.with_deadline(session.deadline_or(STATUS_MAX));
    if args.authority.ledger_of(session.cluster())?.is_some() {
        authority = Some(args.authority.open().await?);
    }
    let nodes = match (find_members(&quick, &args.places).await, &authority) {
        (Err(_), Some(authority)) => authority.ledger.nodes.clone(),
        (found, _) => found?,
    };
    let moves = choose(&args.places, &nodes)?;
    if let Some(authority) = &mut authority {
        add_hosts(authority, (&nodes, &moves), session).await?;
    }
    let members = moves.iter().map(|(id, to)| v1::MemberAddresses {
        node_id: id.0,
        api_address: to.api.clone(),
        peer_address: to.peer.clone(),
    });
    let request = v1::MoveMembersRequest {
        request_id: Vec::new(),
        members: members.collect(),
        prepare_only: true,
    };
    let (moving, staying): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|it| moves.contains_key(&it.id));
    let prepare = async |node: &Node| {
        let client = reach(&quick, node, moves.get(&node.id)).await?;
        client
            .move_members(request.clone())
            .await
            .map_err(CliError::from)
    };
    // Nothing begins unless all nodes that move are there.
    try_join_all(moving.iter().map(|it| reach(&quick, it, moves.get(&it.id)))).await?;
    for node in moving {
        prepare(node).await?;
        // The node may listen, and yet not be reachable there.
        quick.member(node.id.0, &moves[&node.id].api)?.members(v1::MembersRequest {}).await.map_err(|error| CliError::Nodes {
            problem: format!("{} does not answer at its new address, so the cluster keeps the old one: {error}", node.name),
            remedy: "check the DNS and the firewall, and repeat the command. To give the move up, move the node to its old address",
        })?;
    }
    // A node that is down hears of the move later.
    let prepared = join_all(staying.iter().map(|it| prepare(it))).await;
    // The node that commits tries the new ports of the others, so one that stays is best.
    let stays = staying.iter().zip(prepared).find(|(_, it)| it.is_ok());
    let first = moves.first_key_value().expect("clap requires a node");
    let (id, at) = stays.map_or(first, |(it, _)| (&it.id, &it.addresses));
    let request = v1::MoveMembersRequest {
        prepare_only: false,
        ..request
    };
    let now = client.member(id.0, &at.api)?.move_members(request).await?;
    remember(authority, (&nodes, &moves), session)?;
    session.output.note("note: custodians, programs and the backup schedule keep their endpoints until they run `conclave renew --endpoint …`. \
         `conclave authority renew --drop-name` takes the old hosts out of the certificates");
    members::show(session, &now)
}

/// Also asks at the new hosts, with the ports of our endpoints.
async fn find_members(client: &Client, places: &[Place]) -> Result<Vec<Node>, CliError> {
    let known = client.endpoints().map(|it| Addresses {
        api: it.to_owned(),
        peer: it.to_owned(),
    });
    let guessed = known.flat_map(|old| {
        places
            .iter()
            .map(|it| it.addresses(Some(&old)).api)
            .chain([old.api.clone()])
            .collect::<Vec<_>>()
    });
    let guessed: std::collections::BTreeSet<_> = guessed.collect();
    let asked = guessed.iter().map(|it| {
        async move { client.node(it)?.members(v1::MembersRequest {}).await }.boxed_local()
    });
    let members = select_ok(asked).await?.0.members.into_iter();
    Ok(members
        .map(|it| Node {
            id: NodeId(it.node_id),
            name: it.name,
            addresses: Addresses {
                api: it.api_address,
                peer: it.peer_address,
            },
        })
        .collect())
}

fn choose(places: &[Place], nodes: &[Node]) -> Result<Moves, CliError> {
    let mut moves = Moves::new();
    for place in places {
        let name = place.name.as_deref().unwrap_or_default();
        let node = nodes
            .iter()
            .find(|it| it.name.eq_ignore_ascii_case(name) || it.id.to_string() == name);
        if node.is_none_or(|it| {
            moves
                .insert(it.id, place.addresses(Some(&it.addresses)))
                .is_some()
        }) {
            return Err(CliError::Usage {
                problem: format!("'{name}' is no member, or is named twice"),
                remedy: "write NODE=HOST once for each node, with a name from `conclave cluster members`",
            });
        }
    }
    Ok(moves)
}

/// The certificates keep their old hosts, so that the nodes can be reached all the time.
async fn add_hosts(
    authority: &mut Authority,
    (nodes, moves): (&[Node], &Moves),
    session: &Session,
) -> Result<(), CliError> {
    let elsewhere = moves.iter().map(|(id, to)| (*id, to.api.clone())).collect();
    let (mut visit, mut due) = (
        Visit::begin(authority, session, &elsewhere).await?,
        Vec::new(),
    );
    for node in nodes.iter().filter(|it| moves.contains_key(&it.id)) {
        let (who, new) = (
            RemoteIdentity::Node(node.id),
            Node {
                addresses: moves[&node.id].clone(),
                ..node.clone()
            }
            .hosts(),
        );
        let current = authority
            .ledger
            .current()
            .into_iter()
            .find(|(owner, _)| *owner == who)
            .map(|(_, it)| it.clone());
        let Some(current) = current else { continue };
        let (old, mut is_due) = (current.certificate.hosts(), !current.is_in_use);
        if new.iter().any(|it| !old.contains(it)) {
            authority.issue(
                &who,
                current.certificate.public_key(),
                &[old, new].concat(),
                CERTIFICATE_DAYS_DEFAULT,
            )?;
            is_due = true;
        }
        due.extend(is_due.then_some(node.id));
    }
    if due.iter().all(|it| visit.reached().contains(it)) {
        visit.deliver(authority, |id| due.contains(&id)).await?;
    }
    if due.iter().all(|it| visit.reached().contains(it)) {
        return Ok(());
    }
    Err(CliError::NothingDone {
        problem: format!(
            "a node that moves did not get its new certificate\n  {}",
            visit.failures(&authority.ledger).join("\n  ")
        ),
        remedy: "check that the node runs, and that you can reach it at its old or its new address",
    })
}

async fn reach(client: &Client, node: &Node, to: Option<&Addresses>) -> Result<Client, CliError> {
    let ask = |address: &str| {
        let node = client.member(node.id.0, address);
        async move {
            let node = node?;
            node.members(v1::MembersRequest {}).await.map(|_| node)
        }
        .boxed_local()
    };
    let asked = to
        .into_iter()
        .chain([&node.addresses])
        .map(|it| ask(&it.api));
    select_ok(asked).await.map(|(node, _)| node).map_err(|error| CliError::Nodes {
        problem: format!("{} answers at neither address: {error}", node.name),
        remedy: "start the node, with node.bind = \"[::]\" if its old address is gone. Its certificate must have the new host",
    })
}

fn remember(
    authority: Option<Authority>,
    (nodes, moves): (&[Node], &Moves),
    session: &Session,
) -> Result<(), CliError> {
    if let Some(mut authority) = authority {
        for node in &mut authority.ledger.nodes {
            node.addresses = moves.get(&node.id).unwrap_or(&node.addresses).clone();
        }
        authority.save()?;
    }
    let Some(profile) = Enrolled::with_certificate(&session.settings()?.cert)
        .filter(|_| !session.has_endpoint_options())
    else {
        return Ok(());
    };
    let new = |old: String| {
        nodes
            .iter()
            .find(|it| it.addresses.api == old)
            .and_then(|it| moves.get(&it.id))
            .map_or(old, |it| it.api.clone())
    };
    profile.save_endpoints(
        &session.endpoints().into_iter().map(new).collect::<Vec<_>>(),
        session.context().clock.now(),
    )
}
