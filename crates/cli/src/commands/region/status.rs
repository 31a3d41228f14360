//! `conclave region status`.

use crate::error::CliError;
use crate::session::Session;
use crate::show::pair::{pair_json, pair_text};
use crate::show::regions::{home_json, region_json, regions_text, ways_on};
use conclave_admin::regions::text::home_text;
use conclave_client::v1::{self, PairState};
use serde_json::{Value, json};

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
