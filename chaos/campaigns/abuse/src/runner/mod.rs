//! Runs one attack after the other, and measures the good client and the nodes meanwhile.

mod good;
mod nodes;
mod report;

pub use report::{Measured, Report};

use crate::attacker::tally::Tally;
use crate::attacks::Attack;
use crate::world::Target;
use anyhow::{Context as _, Result, ensure};
use conclave_harness::{Cluster, NODES};
use good::GoodClient;
use nodes::Watch;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Makes one attack after the other, each for `length`, and measures a good client meanwhile. An error means that the
/// siege cannot be carried out. What it finds is in the report.
pub async fn besiege(attacks: &[Attack], length: Duration) -> Result<Report> {
    let mut first = Target::found().await?;
    let mut peace = measure(&mut first.0, &first.1, Attack::None, length).await?;
    let again = measure(&mut first.0, &first.1, Attack::None, length).await?;
    if again.client.p99_ms < peace.client.p99_ms {
        // Keep the faster measurement: a machine that was busy for a moment would excuse every attack.
        peace = again;
    }
    eprintln!("{peace}");
    let mut report = Report::new(length, peace);
    let mut besieged = Some(first);
    for attack in attacks.iter().filter(|attack| **attack != Attack::None) {
        let (mut cluster, target) = match besieged.take() {
            Some(besieged) => besieged,
            // A new cluster, so that no attack is blamed for what the one before did.
            None => Target::found().await?,
        };
        let mut measured = measure(&mut cluster, &target, *attack, length).await?;
        eprintln!("{measured}");
        if report.is_slow(&measured.client) {
            let peace = measure(&mut cluster, &target, Attack::None, length).await?;
            measured.peace_after = Some(peace.client);
        }
        if measured.violations().is_empty() {
            besieged = Some((cluster, target));
        }
        report.add(measured);
    }
    if let Some((cluster, _)) = besieged {
        cluster.finish()?;
    }
    Ok(report)
}

async fn measure(
    cluster: &mut Cluster,
    target: &Target,
    attack: Attack,
    length: Duration,
) -> Result<Measured> {
    let watch = Watch::begin(cluster)?;
    let good = GoodClient::start(
        cluster,
        &target.good_bearer,
        [&target.kmip[0], &target.metrics[0]],
    )?;
    let mut broken = Vec::new();
    let tally = run_attacker(target, attack, length).await;
    let tally = tally.unwrap_or_else(|error| {
        broken.push(format!("{error:#}"));
        Tally::default()
    });
    let client = good.stop().await?;
    let memory_mib = watch.end().await?;
    for id in NODES {
        if cluster.node(id).has_ended()? {
            broken.push(format!("node {id} ended"));
        } else if let Err(error) = cluster.status(id).await.and_then(|it| {
            let is_unsealed = it.seal() == conclave_client::v1::SealState::Unsealed;
            ensure!(is_unsealed, "it is sealed");
            Ok(())
        }) {
            broken.push(format!("node {id}: {error:#}"));
        }
    }
    Ok(Measured {
        attack,
        client,
        peace_after: None,
        memory_mib,
        tally,
        broken,
    })
}

/// Runs this program again, as the attacker.
async fn run_attacker(target: &Target, attack: Attack, length: Duration) -> Result<Tally> {
    let program = std::env::current_exe()?;
    let mut child = Command::new(program)
        .args(["attack", &attack.to_string()])
        .args(["--seconds", &length.as_secs().to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut stdin = child.stdin.take().context("it was asked for")?;
    stdin.write_all(&serde_json::to_vec(target)?).await?;
    drop(stdin);
    let ended = child.wait_with_output().await?;
    ensure!(
        ended.status.success(),
        "the attacker {attack} ended with {}",
        ended.status
    );
    serde_json::from_slice(&ended.stdout).context("what the attacker counted")
}
