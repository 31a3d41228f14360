//! `conclave region status` and `conclave region wait`.

use super::done;
use crate::error::CliError;
use crate::session::Session;
use crate::show::pair::{pair_json, pair_text};
use crate::show::regions::{home_json, home_text, region_json, regions_text, ways_on};
use crate::waiting::Waiting;
use conclave_client::v1::{self, PairState};
use conclave_core::limits::LEASE_MS;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) async fn show(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let all = client.get_regions(v1::GetRegionsRequest {}).await?;
    let cluster = client.cluster_status(v1::ClusterStatusRequest::default());
    let id = hex::encode(cluster.await?.cluster_id);
    let json = || {
        json!({
            "cluster_id": id,
            "regions": all.regions.iter().map(region_json).collect::<Value>(),
            "home": all.home.as_ref().map(home_json),
            "pair": all.pair.as_ref().map(pair_json),
        })
    };
    let text = || format!("{}\n\nThe id of this cluster is {id}.", overview(&all));
    session.output.print(text, json)
}

pub(super) async fn wait(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let mut waiting = Waiting::new(2 * Duration::from_millis(*LEASE_MS.end()), &session.output);
    loop {
        let all = client.get_regions(v1::GetRegionsRequest {}).await?;
        let is_standby = |it: &v1::Pair| {
            !it.is_home && matches!(it.state(), PairState::Paired | PairState::Switching)
        };
        if let Some(pair) = all.pair.filter(is_standby) {
            return Err(CliError::NothingDone {
                problem: format!(
                    "this site is the standby, so only site {} knows which changes wait",
                    pair.other_name
                ),
                remedy: "run the command at home",
            });
        }
        let waits = |region: &&v1::Region| region.keyrings.iter().any(|it| it.wait_left_ms > 0);
        let names = all.regions.iter().filter(waits);
        let names: Vec<_> = names.map(|it| format!("region {}", it.name)).collect();
        if names.is_empty() {
            if all.home.is_some_and(|it| it.has_fenced) {
                session.output.warning(
                    "this cluster is fenced, and the cluster that has taken over may lack its last changes: repeat them there",
                );
            }
            return done(session, "No change waits for a region.");
        }
        waiting.pause(&names.join(", ")).await?;
    }
}

fn overview(all: &v1::GetRegionsResponse) -> String {
    let is_proposed = all
        .pair
        .as_ref()
        .is_some_and(|it| it.state() == PairState::Proposed);
    let parts = [
        all.pair.as_ref().map(pair_text),
        all.home.as_ref().map(home_text),
        all.home.as_ref().filter(|_| !is_proposed).and_then(ways_on),
        (!all.regions.is_empty()).then(|| regions_text(&all.regions)),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        return "This cluster has no regions, and follows no home.".to_owned();
    }
    parts.join("\n\n")
}
