//! The program `catchup`: a new member gets a large state over a slow link that breaks, while clients write.
//! See docs/internals/fault-injection.md.

#![expect(clippy::print_stdout, reason = "a program that reports")]

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use conclave_client::Client;
use conclave_client::v1::{NodeStatus, RaftRole};
use conclave_harness::{Cluster, Options, Relay, free_address, requests};
use conclave_server::config::JoinFile;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const LOST: u64 = 3;
const KEY: &str = "demo/large";
/// Large, because the audit record of each use keeps its context: that is how the state grows. Nodes slow down larger ones.
const CONTEXT_BYTES: usize = 1_700;
const FILLERS: usize = 128;
const LOOK_EVERY: Duration = Duration::from_millis(500);
const LINE_EVERY: u32 = 20;

/// Lets a new member join a cluster whose state is large, over a slow link.
///
/// Starts three nodes with RocksDB on loopback, stops one, lets the audit log grow, and starts its successor behind a link that
/// carries few bytes and breaks on the way. Clients write all the time. Ends with 0 if the node caught up.
#[derive(Parser)]
#[command(name = "catchup", version)]
struct Arguments {
    /// How large the state becomes before the node joins, in MiB.
    #[arg(long, default_value_t = 5_120, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    state_mib: u64,
    /// What the link carries towards the node, in KiB a second.
    #[arg(long, default_value_t = 12_207, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    link_kib: u64,
    /// How often the link breaks while the snapshot is on its way. Every second time the node is killed, too.
    #[arg(long, default_value_t = 2)]
    breaks: u64,
    /// Uses a second while the node catches up.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    uses: u64,
    /// Log entries from one snapshot to the next.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(10..))]
    snapshot_every: u64,
    /// Longest time for all of it, in minutes.
    #[arg(long, default_value_t = 60)]
    minutes: u64,
}

fn dir_bytes(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => dir_bytes(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    });
    bytes.sum()
}

fn state_bytes(cluster: &Cluster, node: u64) -> u64 {
    let state = cluster.layout().data_dir(node).join("state");
    dir_bytes(&state).saturating_sub(dir_bytes(&state.join("checkpoints")))
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}

async fn fill(client: Client, is_full: Arc<AtomicBool>) -> Result<()> {
    let mut request = requests::encrypt(KEY, b"x");
    let text = "x".repeat(CONTEXT_BYTES);
    request.context.insert("large".to_owned(), text);
    while !is_full.load(Ordering::Relaxed) {
        client.encrypt(request.clone()).await?;
    }
    Ok(())
}

/// What clients see while the node catches up.
#[derive(Default)]
struct Seen {
    uses: AtomicU64,
    slowest_ms: AtomicU64,
    is_over: AtomicBool,
}

async fn write(client: Client, per_second: u64, seen: Arc<Seen>) -> Result<()> {
    let pause = Duration::from_secs(1) / u32::try_from(per_second)?;
    while !seen.is_over.load(Ordering::Relaxed) {
        let begun = Instant::now();
        client.encrypt(requests::encrypt(KEY, b"x")).await?;
        let took = u64::try_from(begun.elapsed().as_millis())?;
        seen.uses.fetch_add(1, Ordering::Relaxed);
        seen.slowest_ms.fetch_max(took, Ordering::Relaxed);
        sleep(pause.saturating_sub(begun.elapsed())).await;
    }
    Ok(())
}

async fn grow(cluster: &Cluster, bytes: u64) -> Result<()> {
    let is_full = Arc::<AtomicBool>::default();
    let mut fillers = JoinSet::new();
    for place in 0..FILLERS {
        let first = 1 + u64::try_from(place)? % 2;
        let client = cluster.client_from("app", first)?;
        fillers.spawn(fill(client, Arc::clone(&is_full)));
    }
    for look in 0_u32.. {
        // A compaction makes a state look larger for a while, but seldom both at once.
        let now = state_bytes(cluster, 1).min(state_bytes(cluster, 2));
        if look.is_multiple_of(LINE_EVERY) {
            println!("the state has {} MiB", mib(now));
        }
        if now >= bytes {
            break;
        }
        sleep(LOOK_EVERY).await;
        if let Some(ended) = fillers.try_join_next() {
            ended??;
        }
    }
    is_full.store(true, Ordering::Relaxed);
    while let Some(ended) = fillers.join_next().await {
        ended??;
    }
    Ok(())
}

/// Replaces the lost node by one that talks to the others only through a relay.
async fn join(cluster: &mut Cluster) -> Result<(u64, Relay)> {
    let own = free_address()?;
    let mut relay = Relay::start(own.clone()).await?;
    let new = cluster
        .join(
            &format!("replace {LOST} --with new"),
            relay.address().to_owned(),
        )
        .await?;
    let path = JoinFile::path_in(&cluster.layout().data_dir(new));
    let mut file = JoinFile::load(&path)?;
    for (id, member) in &mut file.members {
        member.peer = if id.0 == new {
            own.clone()
        } else {
            relay.way_out(member.peer.clone()).await?
        };
    }
    fs::write(path, file.to_text())?;
    Ok((new, relay))
}

async fn disturb(cluster: &mut Cluster, new: u64, relay: &Relay, number: u64) -> Result<()> {
    relay.cut();
    if number % 2 == 1 {
        cluster.node(new).kill()?;
        cluster.boot(new).await?;
    }
    Ok(())
}

/// Waits until the node is fewer than 100 entries behind. Breaks the link on the way.
async fn catch_up(
    arguments: &Arguments,
    cluster: &mut Cluster,
    new: u64,
    relay: &Relay,
) -> Result<()> {
    let end = Instant::now() + Duration::from_secs(arguments.minutes * 60);
    let (size, before) = (state_bytes(cluster, 1), relay.carried());
    let mut breaks = 0;
    for look in 0_u32.. {
        let (leader, away) = (cluster.status(1).await?, cluster.status(new).await.ok());
        let applied = away.as_ref().map_or(0, |it: &NodeStatus| it.applied_index);
        let carried = relay.carried() - before;
        if look.is_multiple_of(LINE_EVERY) {
            let (sent, committed) = (mib(carried), leader.committed_index);
            println!("{sent} MiB sent; the node is at entry {applied} of {committed}");
        }
        if applied + 100 > leader.committed_index {
            return Ok(());
        }
        if breaks < arguments.breaks && carried > size / (arguments.breaks + 1) * (breaks + 1) {
            println!("the link breaks after {} MiB", mib(carried));
            disturb(cluster, new, relay, breaks).await?;
            breaks += 1;
        }
        ensure!(Instant::now() < end, "the node did not catch up");
        sleep(LOOK_EVERY).await;
    }
    Ok(())
}

async fn run(arguments: Arguments) -> Result<()> {
    let options = Options {
        snapshot: (arguments.snapshot_every, 128 << 20),
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    cluster.create_key(KEY).await?;
    cluster.node(LOST).terminate().await?;
    grow(&cluster, arguments.state_mib << 20).await?;
    let size = state_bytes(&cluster, 1);
    let before = cluster.status(1).await?;
    let (new, relay) = join(&mut cluster).await?;
    relay.limit(arguments.link_kib << 10);

    let seen = Arc::<Seen>::default();
    let client = cluster.client_from("app", 1)?;
    let writer = tokio::spawn(write(client, arguments.uses, Arc::clone(&seen)));
    let (begun, carried) = (Instant::now(), relay.carried());
    cluster.boot(new).await?;
    catch_up(&arguments, &mut cluster, new, &relay).await?;
    let (took, carried) = (begun.elapsed(), relay.carried() - carried);
    seen.is_over.store(true, Ordering::Relaxed);
    writer.await?.context("a client was refused")?;

    relay.limit(0);
    cluster.catches_up(new).await?;
    let votes = |it: &NodeStatus| it.role() != RaftRole::Learner;
    cluster.until(new, "has a vote", votes).await?;
    let after = cluster.status(1).await?;
    println!(
        "a state of {} MiB, {} MiB sent at {} KiB/s with {} breaks: {} s. Meanwhile {} uses, the slowest in {} ms, and {} \
         log entries",
        mib(size),
        mib(carried),
        arguments.link_kib,
        arguments.breaks,
        took.as_secs(),
        seen.uses.load(Ordering::Relaxed),
        seen.slowest_ms.load(Ordering::Relaxed),
        after.committed_index - before.committed_index,
    );
    cluster.finish()
}

#[tokio::main]
async fn main() -> Result<()> {
    run(Arguments::parse()).await
}
