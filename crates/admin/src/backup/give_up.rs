//! Gives up a planned repository: the cluster stops judging it, and old shares no longer stay for it.

use crate::context::Context;
use crate::dialog::Topic;
use crate::error::Error;
use crate::text::{printable, time};
use conclave_backup::storage::Location;
use conclave_client::v1;

/// Gives up the repository with this name, path or id, and returns it.
pub async fn run(
    named: &str,
    has_agreed: bool,
    context: Context<'_>,
) -> Result<v1::PlannedRepository, Error> {
    let client = context.client()?;
    let status = client
        .cluster_status(v1::ClusterStatusRequest::default())
        .await?;
    let all = status.recovery.unwrap_or_default().repositories;
    let location = Location::parse(named)
        .map(|location| location.absolute())
        .ok();
    let is_meant = |planned: &&v1::PlannedRepository| {
        planned.name == named
            || Some(&planned.location) == location.as_ref()
            || hex::encode(&planned.repository_id) == named
    };
    let [planned] = all.iter().filter(is_meant).collect::<Vec<_>>()[..] else {
        let lines = all.iter().map(|planned| {
            let (id, looked_at) = (
                hex::encode(&planned.repository_id),
                time(planned.looked_at.as_ref()),
            );
            format!("\n  {id}  {}, last seen at {looked_at}", planned.name)
        });
        return Err(Error::Usage {
            problem: format!(
                "{} does not name one planned repository. The cluster has {}{}",
                printable(named),
                all.len(),
                lines.collect::<String>()
            ),
            remedy: "give the name or the id of one of them. A cluster below feature level 5 has none",
        });
    };
    let question = format!(
        "Shall status stop watching {}? After the next rekey, custodians then discard the only shares that open its backups.",
        planned.name
    );
    (context
        .dialog
        .confirm(Topic::Proceed, &question, has_agreed))
    .await?;
    let request = v1::GiveUpRepositoryRequest {
        request_id: Vec::new(),
        repository_id: planned.repository_id.clone(),
    };
    client.give_up_repository(request).await?;
    Ok(planned.clone())
}
