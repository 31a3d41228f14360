//! Attacks on the port for nodes, with the certificate of node 3.

use crate::attacker::Attacker;
use crate::attacker::tally::{NO_ANSWER, outcome};
use crate::world::{THIEF, Target};
use anyhow::Result;
use conclave_core::{
    Actor, Authentication, Body, Change, Command, Later, NodeId, PrincipalName, RequestId, Write,
};
use conclave_harness::{BareTls, channel};
use conclave_proto::peer::v1::peer_service_client::PeerServiceClient;
use conclave_proto::peer::v1::{Frame, Kind, ProposeRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

const CALL_MAX: Duration = Duration::from_secs(2);
/// The format that nodes speak.
const FORMAT: u32 = 1;
/// No election gets this far. Each number in the payloads below takes one byte.
const TERM: u8 = 100;

fn channels(target: &Target) -> Result<Vec<(u64, Channel)>> {
    let network = Arc::new(BareTls::new(&target.ca, Some(&target.node))?);
    let others = (1..).zip(&target.peer).filter(|(id, _)| *id != THIEF);
    others
        .map(|(id, address)| Ok((id, channel(network.clone(), address)?)))
        .collect()
}

async fn call(peer: &Channel, frame: Frame) -> Result<(), Status> {
    let mut peer = PeerServiceClient::new(peer.clone());
    peer.call(frame).await.map(drop)
}

async fn propose(peer: &Channel, proposal: ProposeRequest) -> Result<(), Status> {
    let mut peer = PeerServiceClient::new(peer.clone());
    let replies = peer.propose(futures::stream::iter([proposal])).await?;
    replies.into_inner().message().await.map(drop)
}

/// Proposes, votes and hands over leadership in the name of another node. A node that answers anything but a refusal
/// has listened, even if it says that it does not lead.
pub(super) async fn pose(attacker: &mut Attacker<'_>) -> Result<()> {
    let target = attacker.target;
    let channels = channels(target)?;
    while attacker.goes_on().await? {
        for (id, peer) in &channels {
            let other = if *id == 1 { 2 } else { 1 };
            let number = u64::try_from(attacker.count())?;
            let proposal = ProposeRequest {
                id: number,
                cluster_id: target.cluster_id.to_vec().into(),
                target: *id,
                command: coup(NodeId(other.into()), number)?.encode().into(),
                deadline_ms: 1_000,
            };
            let frame = |kind: Kind, payload: &[u8]| Frame {
                format: FORMAT,
                cluster_id: target.cluster_id.to_vec().into(),
                target: *id,
                source: THIEF,
                kind: kind.into(),
                payload: payload.to_vec().into(),
            };
            // Term, node, and that it does not lead; then no last entry, and that the leader wants the election.
            let vote = [TERM, other, 0, 0, 1];
            // Term, node, and that it leads; then to whom it hands over, and no last entry.
            let transfer = [TERM, other, 1, other, 0];
            for (doing, answer) in [
                (
                    "a proposal",
                    timeout(CALL_MAX, propose(peer, proposal)).await,
                ),
                (
                    "a vote",
                    timeout(CALL_MAX, call(peer, frame(Kind::Vote, &vote))).await,
                ),
                (
                    "a first vote",
                    timeout(CALL_MAX, call(peer, frame(Kind::PreVote, &vote))).await,
                ),
                (
                    "a transfer",
                    timeout(CALL_MAX, call(peer, frame(Kind::TransferLeader, &transfer))).await,
                ),
            ] {
                match answer {
                    Ok(Ok(())) => attacker.was_let_in(&format!("{doing} in another node's name")),
                    Ok(refused @ Err(_)) => attacker.note(outcome(&refused)),
                    Err(_) => attacker.note(NO_ANSWER),
                }
            }
        }
    }
    Ok(())
}

/// A command that makes a stranger an administrator.
fn coup(node: NodeId, number: u64) -> Result<Command> {
    let grant = "allow stranger admin on *".parse()?;
    let mut request = [0x51; 16];
    request[..8].copy_from_slice(&number.to_be_bytes());
    Ok(Command::new(
        node,
        Body::Write(Write {
            request: RequestId(request),
            attempt: 0,
            actor: Actor::Principal(
                PrincipalName::new("admin")?,
                Authentication::Certificate([1; 32]),
            ),
            source: "127.0.0.1".to_owned(),
            change: Change::add_rule(grant),
            later: Later::default(),
        }),
    ))
}

/// Votes in node 3's own name for an election long past. A node answers this if it reads the message at all, which it
/// may do for one format only.
pub(super) async fn speak_otherwise(attacker: &mut Attacker<'_>) -> Result<()> {
    let target = attacker.target;
    let channels = channels(target)?;
    let mut formats = (0..8).cycle();
    while let Some(format) = formats.next()
        && attacker.goes_on().await?
    {
        for (id, peer) in &channels {
            let frame = Frame {
                format,
                cluster_id: target.cluster_id.to_vec().into(),
                target: *id,
                source: THIEF,
                kind: Kind::PreVote.into(),
                payload: vec![0, u8::try_from(THIEF)?, 0, 0, 0].into(),
            };
            match timeout(CALL_MAX, call(peer, frame)).await {
                Ok(Ok(())) if format == FORMAT => attacker.note("understood"),
                Ok(Ok(())) => attacker.was_let_in("a message of no format"),
                Ok(refused @ Err(_)) => attacker.note(outcome(&refused)),
                Err(_) => attacker.note(NO_ANSWER),
            }
        }
    }
    Ok(())
}
