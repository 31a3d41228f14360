//! Tests that a node's certificate lets it speak for that node, and for no other.

use crate::peer_port::client;
use crate::support::{CLUSTER, Cluster, by, grant, has_grant, soon, write_with};
use conclave_core::{Actor, BatchId, Body, Change, Command, Revision, UseBatch};
use conclave_env::store::Checkpoint;
use conclave_proto::peer::v1::propose_reply::Result as Reply;
use conclave_proto::peer::v1::{Frame, Kind, ProposeRequest, SnapshotChunk};
use futures::stream;
use serde::Serialize;
use tonic::Code;

/// No election in a test reaches this term.
const TERM: u64 = 1_000;

/// A vote as openraft writes it: term, node, and whether a quorum granted it.
pub(crate) type Vote = ((u64, u64), bool);

fn frame(kind: Kind, payload: &impl Serialize) -> Frame {
    frame_to(1, 2, kind, payload)
}

pub(crate) fn frame_to(target: u64, source: u64, kind: Kind, payload: &impl Serialize) -> Frame {
    Frame {
        format: 1,
        cluster_id: CLUSTER.as_bytes().to_vec().into(),
        target,
        source,
        kind: kind.into(),
        payload: postcard::to_vec(payload).unwrap().into(),
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_stands_for_election_in_the_name_of_another_node() {
    let cluster = Cluster::start(3).await;
    let mut peer = client(&cluster, 2, 1).await;
    let (candidate, leader): (Vote, Vote) = (((TERM, 3), false), ((TERM, 3), true));
    let nothing = None::<()>;
    // The last field says that the leader wants this election, so that voters take part at once.
    let vote = (candidate, nothing, true);
    for frame in [
        frame(Kind::Vote, &vote),
        frame(Kind::PreVote, &vote),
        frame(Kind::TransferLeader, &(leader, 1_u64, nothing)),
    ] {
        let refused = peer.call(frame.clone()).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied, "{frame:?}");
    }
    assert!(cluster.replica(1).status().term < TERM);
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn nobody_leads_in_the_name_of_another_node() {
    let cluster = Cluster::start(3).await;
    let mut peer = client(&cluster, 2, 1).await;
    let leader: Vote = ((TERM, 3), true);
    let nothing = None::<()>;
    let heartbeat = frame(
        Kind::AppendEntries,
        &(leader, nothing, Vec::<()>::new(), nothing),
    );
    let answers = peer.append(stream::iter([heartbeat])).await.unwrap();
    let refused = answers.into_inner().message().await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);

    let last = Some(((TERM, 3), 1_000_000_u64));
    let membership = (nothing, (Vec::<()>::new(), Vec::<()>::new()));
    let checkpoint = Checkpoint {
        name: "snapshot".to_owned(),
        meta: Vec::new(),
        files: Vec::new(),
    };
    let header = (leader, (last, membership, ""), checkpoint);
    let header = SnapshotChunk {
        header: Some(frame(Kind::InstallSnapshot, &header)),
        ..SnapshotChunk::default()
    };
    let refused = peer.install_snapshot(stream::iter([header])).await;
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    assert!(cluster.replica(1).status().term < TERM);
    cluster.converge().await;
}

/// In the name of another node, an attacker could end that node's batches, report erasures that never happened, and have the audit
/// log blame that node for the attacker's actions.
#[tokio::test(start_paused = true)]
async fn nobody_proposes_in_the_name_of_another_node() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [liar, other] = cluster.followers().await[..] else {
        panic!("two of three follow")
    };
    let through = Revision(0);
    let erased = write_with(3, |it| {
        (it.actor, it.change) = (Actor::Node, Change::Erased { through });
    });
    let id = BatchId {
        incarnation: 7,
        sequence: 1,
    };
    let body = Body::Uses(UseBatch::new(id, Vec::new()));
    for id in 1..=3 {
        // Until a node has compared its state, it adds entries to the log.
        cluster.replica(id).agreed(soon()).await;
    }
    let before = cluster.replica(leader).status().last_log;
    let mut peer = client(&cluster, liar, leader).await;
    let request = |command: &Command| ProposeRequest {
        id: 1,
        cluster_id: CLUSTER.as_bytes().to_vec().into(),
        target: leader,
        command: command.encode().into(),
        deadline_ms: 5_000,
    };
    for command in [
        by(other, grant(1)),
        by(leader, grant(1)),
        by(other, Command { body, ..grant(1) }),
        by(other, erased),
    ] {
        let replies = peer.propose(stream::iter([request(&command)])).await;
        let refused = replies.unwrap().into_inner().message().await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied, "{command:?}");
    }
    assert_eq!(cluster.replica(leader).status().last_log, before);
    assert!(!has_grant(cluster.replica(leader), 1));

    let own = request(&by(liar, grant(2)));
    let replies = peer.propose(stream::iter([own])).await.unwrap();
    let reply = replies.into_inner().message().await.unwrap().unwrap();
    assert!(matches!(reply.result, Some(Reply::Outcome(_))), "{reply:?}");
}
