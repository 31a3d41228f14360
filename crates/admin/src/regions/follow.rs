//! Makes a cluster the region of a home.

use super::vote::{ballot, decision_text};
use crate::custody::sender::SendOptions;
use crate::{Context, Error};
use conclave_client::v1;
use conclave_core::ClusterId;
use conclave_core::regions::{Decision, Trust};

/// Makes this cluster follow the home that the request names. With a share, also votes for that home and its authority.
pub async fn follow(
    context: Context<'_>,
    mut request: v1::FollowHomeRequest,
    share: Option<&SendOptions>,
) -> Result<v1::Home, Error> {
    let mut client = context.client()?;
    if let Some(share) = share {
        let sender = share.open(context).await?;
        let present = client.get_regions(v1::GetRegionsRequest {}).await?.home;
        let decision = Decision::Follow {
            home: ClusterId::from_slice(&request.cluster_id).unwrap_or_default(),
            web: Vec::new(),
            trust: Trust {
                authorities: request.authorities.clone(),
                ..Trust::default()
            },
        };
        let ballot = ballot(context, sender, &decision_text(&decision, present.as_ref())).await?;
        (client, request.set_id, request.vote) = (ballot.client, ballot.set_id, ballot.vote);
    }
    Ok(client.follow_home(request).await?)
}
