//! Tests members that come and go while other nodes are away.

use crate::peer_port::client;
use crate::support::{CLUSTER, Cluster, grant, write_with};
use conclave_core::members::{Addresses, Member, MemberChange};
use conclave_core::{Change, NodeId, TimeMs};
use conclave_mem::{MemClock, MemStorage};
use conclave_proto::peer::v1::ReadIndexRequest;
use tonic::Code;

/// Returns the id of the new node, after the old one was removed.
pub(crate) async fn replace(cluster: &mut Cluster, old: u64) -> u64 {
    let via = *cluster.nodes.keys().next_back().unwrap();
    let member = Member {
        name: format!("after{old}"),
        api: format!("api:{old}"),
        peer: format!("after:{old}"),
        ..Member::default()
    };
    let change = Change::Members(MemberChange::Add {
        member: member.clone(),
        is_learner: false,
        replaces: Some(NodeId(old)),
        force: false,
    });
    let command = write_with(1_000 + old, |it| it.change = change);
    cluster.must(via, command).await;
    let new = cluster
        .eventually("an id", |it| it.replica(via).members().find(&member))
        .await;
    let disk = MemStorage::new();
    conclave_raft::format(&disk, CLUSTER, new).await.unwrap();
    cluster.disks.insert(new.0, disk);
    cluster.clocks.insert(new.0, MemClock::new(TimeMs(1_000)));
    cluster.added.insert(new.0, member);
    cluster.run(new.0).await;
    let is_removed = |it: &Cluster| {
        it.replica(new.0)
            .members()
            .is_removed(NodeId(old))
            .then_some(())
    };
    cluster.eventually("the removal", is_removed).await;
    new.0
}

#[tokio::test(start_paused = true)]
async fn a_node_follows_although_all_that_it_knew_were_replaced() {
    let mut cluster = Cluster::start(3).await;
    cluster.converge().await;
    cluster.kill(3).await;
    for old in [1, 2] {
        replace(&mut cluster, old).await;
        cluster
            .eventually("the news", |it| it.replica(old).dismissal())
            .await;
        cluster.stop(old).await;
    }
    cluster.run(3).await;
    cluster.must(3, grant(1)).await;
    cluster.converge().await;

    let request = ReadIndexRequest {
        cluster_id: CLUSTER.as_bytes().to_vec().into(),
        target: 3,
    };
    let refused = client(&cluster, 1, 3)
        .await
        .read_index(request)
        .await
        .unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::PermissionDenied, "node 1 was removed")
    );
}

#[tokio::test(start_paused = true)]
async fn the_only_member_is_replaced() {
    let mut cluster = Cluster::start(1).await;
    let new = replace(&mut cluster, 1).await;
    cluster.stop(1).await;
    cluster.must(new, grant(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_move_that_stops_halfway_cuts_nobody_off() {
    let mut cluster = Cluster::start(3).await;
    let unopened = |id| {
        let (api, peer) = (format!("new-api:{id}"), format!("new-peer:{id}"));
        (NodeId(id), Addresses { api, peer })
    };
    for id in 1..=3 {
        let others = (1..=3).filter(|it| *it != id).map(unopened);
        cluster
            .replica(id)
            .expect_at(others.collect())
            .await
            .unwrap();
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.run(id).await;
    }
    cluster.leader().await;
    cluster.must(3, grant(1)).await;
    cluster.converge().await;
}
