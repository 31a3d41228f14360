//! Changes the addresses of nodes, without a restart (docs/adr/0056).

use crate::authority::{Directory, Visit};
use crate::limits::STATUS_MAX;
use crate::place::Place;
use crate::{Context, Error, fleet};
use conclave_client::v1::{self, MembersRequest};
use conclave_client::{Client, ClientError};
use conclave_core::NodeId;
use conclave_core::members::Addresses;
use conclave_env::RemoteIdentity;
use conclave_pki::limits::CERTIFICATE_DAYS_DEFAULT;
use conclave_pki::{Authority, Node};
use futures::FutureExt as _;
use futures::future::{join_all, select_ok, try_join_all};
use std::collections::{BTreeMap, BTreeSet};

type Moves = BTreeMap<NodeId, Addresses>;

/// Moves each node that one of the `places` names. Panics without places. If the authority is on this machine, first gives the nodes
/// certificates for their new hosts. With `moves_profile`, an enrolled profile gets the new addresses.
pub async fn move_nodes(
    places: &[Place],
    moves_profile: bool,
    directory: &Directory,
    context: Context<'_>,
) -> Result<v1::MembersResponse, Error> {
    let client = context.custody_client()?;
    let quick = client.with_deadline(context.deadline_or(STATUS_MAX));
    let mut authority = directory.open_if_any(context).await?;
    let nodes = match (find_members(&quick, places).await, &authority) {
        (Err(_), Some(authority)) => authority.ledger.nodes.clone(),
        (found, _) => found?,
    };
    let moves = choose(places, &nodes)?;
    if let Some(authority) = &mut authority {
        add_hosts(authority, &nodes, &moves, context).await?;
    }
    let now = commit(&client, &quick, &nodes, &moves).await?;
    if let Some(mut authority) = authority {
        for node in &mut authority.ledger.nodes {
            node.addresses = moves.get(&node.id).unwrap_or(&node.addresses).clone();
        }
        authority.save()?;
    }
    if let Some(profile) = context.profile.enrolled().filter(|_| moves_profile) {
        let mut endpoints = context.profile.endpoints();
        for endpoint in &mut endpoints {
            let node = nodes.iter().find(|node| node.addresses.api == *endpoint);
            if let Some(to) = node.and_then(|node| moves.get(&node.id)) {
                endpoint.clone_from(&to.api);
            }
        }
        profile.save_endpoints(&endpoints, context.clock.now())?;
    }
    context.dialog.note("note: custodians, programs and the backup schedule keep their endpoints until they run `conclave renew --endpoint …`. \
         `conclave authority renew --drop-name` takes the old hosts out of the certificates");
    Ok(now)
}

/// Makes each node listen at its new address, and then changes the members. `quick` has a short deadline.
async fn commit(
    client: &Client,
    quick: &Client,
    nodes: &[Node],
    moves: &Moves,
) -> Result<v1::MembersResponse, Error> {
    let members = moves.iter().map(|(id, to)| v1::MemberAddresses {
        node_id: id.0,
        api_address: to.api.clone(),
        peer_address: to.peer.clone(),
    });
    let mut request = v1::MoveMembersRequest {
        request_id: Vec::new(),
        members: members.collect(),
        prepare_only: true,
    };
    let (moving, staying): (Vec<_>, _) =
        nodes.iter().partition(|node| moves.contains_key(&node.id));
    let prepare = async |node: &Node| {
        let client = reach(quick, node, moves).await?;
        Ok::<_, Error>(client.move_members(request.clone()).await?)
    };
    // Nothing begins unless all nodes that move are there.
    try_join_all(moving.iter().map(|node| reach(quick, node, moves))).await?;
    for node in moving {
        prepare(node).await?;
        // The node may listen, and yet not be reachable there.
        let there = quick.member(node.id.0, &moves[&node.id].api)?;
        there.members(MembersRequest {}).await.map_err(|error| Error::Nodes {
            problem: format!("{} does not answer at its new address, so the cluster keeps the old one: {error}", node.name),
            remedy: "check the DNS and the firewall, and repeat the command. To give the move up, move the node to its old address",
        })?;
    }
    // A node that is down hears of the move later.
    let prepared = join_all(staying.iter().map(|node| prepare(node))).await;
    // The node that commits tries the new ports of the others, so one that stays is best.
    let stays = (staying.iter().zip(prepared)).find(|(_, prepared)| prepared.is_ok());
    let first = moves.first_key_value().expect("a node moves");
    let (id, at) = stays.map_or(first, |(node, _)| (&node.id, &node.addresses));
    request.prepare_only = false;
    Ok(client.member(id.0, &at.api)?.move_members(request).await?)
}

/// Asks for the members at our endpoints, and at the new hosts with the ports of our endpoints.
async fn find_members(client: &Client, places: &[Place]) -> Result<Vec<Node>, ClientError> {
    let mut guessed = BTreeSet::new();
    for endpoint in client.endpoints() {
        let (api, peer) = (endpoint.to_owned(), endpoint.to_owned());
        let old = Addresses { api, peer };
        guessed.extend(places.iter().map(|place| place.addresses(Some(&old)).api));
        guessed.insert(old.api);
    }
    let ask = async |address: &String| client.node(address)?.members(MembersRequest {}).await;
    let (found, _) = select_ok(guessed.iter().map(|address| ask(address).boxed_local())).await?;
    Ok(found.members.iter().map(fleet::for_ledger).collect())
}

fn choose(places: &[Place], nodes: &[Node]) -> Result<Moves, Error> {
    let mut moves = Moves::new();
    for place in places {
        let name = place.name.as_deref().unwrap_or_default();
        let is_named =
            |node: &&Node| node.name.eq_ignore_ascii_case(name) || node.id.to_string() == name;
        let node = nodes.iter().find(is_named);
        let Some(node) = node.filter(|node| !moves.contains_key(&node.id)) else {
            return Err(Error::Usage {
                problem: format!("'{name}' is no member, or is named twice"),
                remedy: "write NODE=HOST once for each node, with a name from `conclave cluster members`",
            });
        };
        moves.insert(node.id, place.addresses(Some(&node.addresses)));
    }
    Ok(moves)
}

/// Adds the new hosts to the certificates. They keep their old hosts, so that the nodes can be reached all the time.
async fn add_hosts(
    authority: &mut Authority,
    nodes: &[Node],
    moves: &Moves,
    context: Context<'_>,
) -> Result<(), Error> {
    let elsewhere = moves.iter().map(|(id, to)| (*id, to.api.clone())).collect();
    let mut visit = Visit::begin_at(authority, elsewhere, context).await?;
    let mut due = BTreeSet::new();
    for node in nodes.iter().filter(|node| moves.contains_key(&node.id)) {
        let (who, mut after) = (RemoteIdentity::Node(node.id), node.clone());
        after.addresses.clone_from(&moves[&node.id]);
        let Some(current) = authority.ledger.current_of(&who).cloned() else {
            continue;
        };
        let (old, new) = (current.certificate.hosts(), after.hosts());
        let lacks_host = new.iter().any(|host| !old.contains(host));
        if lacks_host {
            let (key, hosts) = (current.certificate.public_key(), [old, new].concat());
            authority.issue(&who, key, &hosts, CERTIFICATE_DAYS_DEFAULT)?;
        }
        due.extend((lacks_host || !current.is_in_use).then_some(node.id));
    }
    if due.is_subset(&visit.reached()) {
        visit.deliver_to(authority, |id| due.contains(&id)).await?;
    }
    if due.is_subset(&visit.reached()) {
        return Ok(());
    }
    Err(Error::NothingDone {
        problem: format!(
            "a node that moves did not get its new certificate\n  {}",
            visit.failures(&authority.ledger).join("\n  ")
        ),
        remedy: "check that the node runs, and that you can reach it at its old or its new address",
    })
}

/// Returns a client for the node, at whichever of its addresses answers first.
async fn reach(client: &Client, node: &Node, moves: &Moves) -> Result<Client, Error> {
    let ask = async |at: &Addresses| {
        let node = client.member(node.id.0, &at.api)?;
        node.members(MembersRequest {}).await.map(|_| node)
    };
    let addresses = moves.get(&node.id).into_iter().chain([&node.addresses]);
    let reached = select_ok(addresses.map(|at| ask(at).boxed_local())).await;
    reached.map(|(node, _)| node).map_err(|error| Error::Nodes {
        problem: format!("{} answers at neither address: {error}", node.name),
        remedy: "start the node, with node.bind = \"[::]\" if its old address is gone. Its certificate must have the new host",
    })
}
