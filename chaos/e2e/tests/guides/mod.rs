//! Follows the guides line by line: a shell runs their commands against a real cluster, and the output must be what the
//! guides show. `docs/guides/README.md` explains how guides are written.

mod guide;
mod matching;
mod shell;
mod tutorials;

use anyhow::{Result, ensure};
use conclave_harness::{Cluster, Options, requests};
use guide::Guide;
use shell::follow;

/// Prepares the cluster as `make up` leaves it: admin may use keys, too, and one key exists.
async fn as_after_make_up(cluster: &Cluster) -> Result<()> {
    let admin = cluster.client("admin")?;
    admin
        .change_rules(requests::grant("admin", "*", "user"))
        .await?;
    admin.create_key(requests::create_key("demo/first")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_guides_show_is_what_happens() -> Result<()> {
    let guides = Guide::all()?;
    ensure!(guides.len() >= 10, "there are {} guides", guides.len());
    let cluster = Cluster::start(Options::default()).await?;
    as_after_make_up(&cluster).await?;
    let mut faults = Vec::new();
    // One after the other: a node merges the records of refusals that come too close together.
    for guide in &guides {
        faults.extend(follow(&cluster, guide).await?);
    }
    let count = faults.len();
    ensure!(
        faults.is_empty(),
        "{count} commands did something else than their guide says\n\n{}",
        faults.join("\n\n")
    );
    cluster.finish()
}

#[test]
fn every_guide_shows_how_it_is_done_and_is_in_the_index() -> Result<()> {
    let guides = Guide::all()?;
    let index = guides
        .iter()
        .find(|guide| guide.file == "README.md")
        .expect("the index is one of them");
    for guide in guides.iter().filter(|guide| guide.file != "README.md") {
        let count = guide.steps.len();
        ensure!(count >= 5, "{} shows {count} commands", guide.file);
        let link = format!("({})", guide.file);
        ensure!(
            index.text.contains(&link),
            "docs/guides/README.md has no link to {}",
            guide.file
        );
    }
    Ok(())
}
