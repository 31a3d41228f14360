//! Trials in which nodes are killed with SIGKILL while clients work: the leader, a follower, two nodes, or all.

use super::arena::Arena;
use super::draws::Draws;
use super::report::Report;
use super::settings::{Kind, Settings};
use super::trials::trials;
use anyhow::Result;
use conclave_harness::{Cluster, NODES, Options};
use rand::seq::SliceRandom as _;
use tokio::time::sleep;

pub(super) async fn run(settings: Settings) -> Result<Report> {
    let options = Options {
        snapshot: settings.snapshots_every(400),
        ..Options::default()
    };
    let arena = Arena::open(options, settings.seed).await?;
    trials(Kind::Kill, settings, arena, one).await
}

async fn one(arena: &mut Arena, draws: &mut Draws, report: &mut Report) -> Result<Vec<String>> {
    let leader = arena.cluster.leader().await?;
    let (victims, what) = victims(draws, leader);
    arena.go();
    sleep(draws.millis(50..=700)).await;
    let gap = draws.millis(0..=60);
    for id in &victims {
        arena.cluster.node(*id).kill()?;
        // Kill the nodes at the same instant, or one soon after the other.
        if draws.is(1, 2) {
            sleep(gap).await;
        }
    }
    report.count(what);
    report.count_many("processes killed", u64::try_from(victims.len())?);
    sleep(draws.millis(0..=600)).await;
    if draws.is(1, 5) {
        kill_as_it_starts(arena, draws, victims[0]).await?;
        report.count("killed again as it started");
        report.count("processes killed");
    }
    arena.bring_back(&victims).await?;
    sleep(draws.millis(0..=150)).await;
    Ok(Vec::new())
}

fn victims(draws: &mut Draws, leader: u64) -> (Vec<u64>, &'static str) {
    match draws.one(0..10) {
        0..5 => (vec![leader], "leader killed"),
        5..7 => {
            let follower = draws.one(Cluster::others(leader));
            (vec![follower], "follower killed")
        }
        7..9 => {
            let spared = draws.one(NODES);
            let mut victims: Vec<u64> = Cluster::others(spared).collect();
            victims.shuffle(&mut draws.0);
            (victims, "two nodes killed")
        }
        _ => {
            let mut victims: Vec<u64> = NODES.collect();
            victims.shuffle(&mut draws.0);
            (victims, "all nodes killed")
        }
    }
}

/// Interrupts the node's recovery, too. This can destroy a token of SoftHSM, which is not under test here.
async fn kill_as_it_starts(arena: &mut Arena, draws: &mut Draws, id: u64) -> Result<()> {
    let (token, description) = arena.cluster.layout().token(id).description()?;
    arena.cluster.node(id).spawn()?;
    sleep(draws.millis(0..=400)).await;
    arena.cluster.node(id).kill()?;
    Ok(std::fs::write(token, description)?)
}
