//! Exchanges the members of a real cluster with the commands that an operator types, while clients work (P8).

use anyhow::{Result, ensure};
use conclave_client::v1::SealState;
use conclave_harness::{Cluster, History, Options, refusal, requests, until};
use std::time::Duration;
use tokio::time::Instant;

const KEY: &str = "demo/work";

async fn start() -> Result<Cluster> {
    // New nodes need a snapshot.
    let cluster = Cluster::start(Options {
        snapshot: (500, 50_000),
        ..Options::default()
    })
    .await?;
    cluster.create_key(KEY).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_node_is_exchanged_twice_and_no_call_fails() -> Result<()> {
    let mut cluster = start().await?;
    // These clients know only the first three nodes.
    let history = History::begin(&cluster, KEY, "load")?;
    for round in 0..6 {
        let old = cluster.members()[0];
        let new = cluster
            .add(&format!("replace {old} --with new{round}"))
            .await?;
        cluster.unseal(new).await?;
        cluster.leaves(old).await?;
    }
    let four = cluster.add("add --learner --name four").await?;
    let five = cluster.add("add --learner --name five").await?;
    for learner in [four, five] {
        cluster.unseal(learner).await?;
        cluster.encrypt_at(learner, KEY, b"x").await?;
    }
    let even = cluster.run("admin", "cluster promote four").await?;
    even.must_fail(1, "4 voters")?;
    for line in [
        "promote four five",
        "transfer-leader five",
        "remove new3 five",
    ] {
        cluster.admin(&format!("cluster {line}")).await?;
    }
    for gone in [cluster.members()[0], five] {
        cluster.leaves(gone).await?;
    }
    history.reaches(history.successes() + 100).await?;
    ensure!(history.failures().is_empty(), "{:?}", history.failures());
    eprintln!(
        "{} calls, longest pause {:?}",
        history.successes(),
        history.longest_pause()
    );
    history.end().await?.must_hold(&cluster).await?;

    cluster
        .client("admin")?
        .suspend_key(requests::transition(KEY))
        .await?;
    for id in cluster.members() {
        let used = cluster
            .client_at("app", id)?
            .encrypt(requests::encrypt(KEY, b"x"))
            .await;
        ensure!(refusal(used)?.reason == "KEY_STATE");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_is_replaced_and_no_id_comes_back() -> Result<()> {
    let mut cluster = start().await?;
    cluster.node(3).kill()?;
    let new = cluster.add("replace node3 --with new").await?;
    cluster.admin("cluster replace 3 --with new").await?;
    cluster.node(3).spawn()?;
    cluster.leaves(3).await?;
    let again = cluster.node(3).run_to_its_end().await?;
    ensure!(again.code == Some(0), "{}", again.log);

    // The new node loses its disk, and somebody uses its join file again.
    cluster.node(new).kill()?;
    std::fs::remove_dir_all(cluster.layout().data_dir(new))?;
    cluster.node(new).join()?;
    let twin = cluster.node(new).run_to_its_end().await?;
    ensure!(
        twin.log.contains("another data directory has joined"),
        "{}",
        twin.log
    );
    cluster.encrypt(KEY, b"x").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_tiebreaker_either_site_may_fail() -> Result<()> {
    let mut cluster = start().await?;
    let tiebreaker = cluster
        .add("replace node3 --with between --tiebreaker")
        .await?;
    cluster.leaves(3).await?;
    ensure!(cluster.unseal(tiebreaker).await.is_err());
    ensure!(cluster.status(tiebreaker).await?.seal() == SealState::Keyless);
    let there = cluster
        .client_at("admin", tiebreaker)?
        .with_deadline(Duration::from_secs(1));
    let refused = refusal(there.create_key(requests::create_key("demo/new")).await)?;
    refused.must_be(tonic::Code::Unavailable, "NODE_SEALED", "is never unsealed")?;
    let history = History::begin(&cluster, KEY, "load")?;
    let mut outages = Vec::new();
    for _ in 0..std::env::var("CONCLAVE_ROUNDS").map_or(Ok(2), |it| it.parse())? {
        let leads = async || cluster.leader().await.ok().filter(|id| *id != tiebreaker);
        let lost = until("a leader that is no tiebreaker", leads).await?;
        history.reaches(history.successes() + 30).await?;
        cluster.node(lost).kill()?;
        outages.push(
            history
                .serves_again(Instant::now(), Duration::from_secs(20))
                .await?,
        );
        cluster.boot(lost).await?;
        cluster.unseal(lost).await?;
    }
    outages.sort();
    eprintln!("served again after {outages:.2?}");
    history.end().await?.must_hold(&cluster).await?;
    cluster.finish()
}
