//! Orders and reports for one copy in a cloud. No material is delivered, because that takes RSA, which no seed decides.

use super::{NAME, Tenant};
use anyhow::{Context as _, Result};
use conclave_checker::requests;
use conclave_client::v1;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

pub(super) const KEY: &str = "desk/abroad2";
const TARGET: &str = "desk/cloud";

impl Tenant {
    pub(super) async fn work_on_a_copy(&mut self) -> Result<()> {
        use v1::WantedState::{Deleted, Disabled, Enabled};
        let client = self.client.clone();
        match self.rng.random_range(0..16) {
            0..3 => {
                drop(
                    client
                        .create_key(v1::CreateKeyRequest {
                            exportable: true,
                            ..requests::create_key(KEY)
                        })
                        .await,
                );
                let place = v1::AwsPlace {
                    account: "1".repeat(12),
                    region: "eu-west-1".to_owned(),
                };
                let target = Some(v1::CloudTarget {
                    name: TARGET.to_owned(),
                    cloud: Some(v1::cloud_target::Cloud::Aws(place)),
                    trusted_bridge: NAME.to_owned(),
                    without_approvals: true,
                    ..Default::default()
                });
                client
                    .add_cloud_target(v1::AddCloudTargetRequest {
                        target,
                        ..Default::default()
                    })
                    .await?;
            }
            3 => {
                let request = v1::RemoveCloudTargetRequest {
                    target: TARGET.to_owned(),
                    force: true,
                    ..Default::default()
                };
                client.remove_cloud_target(request).await?;
            }
            4..10 => {
                let wanted = *[Enabled, Enabled, Disabled, Deleted]
                    .choose(&mut self.rng)
                    .expect("there are some");
                let request = v1::OrderCopyRequest {
                    key: KEY.to_owned(),
                    target: TARGET.to_owned(),
                    wanted: wanted.into(),
                    ..Default::default()
                };
                client.order_copy(request).await?;
            }
            _ => self.report().await?,
        }
        Ok(())
    }

    /// Says that the last order is carried out, and that the copy is in some state.
    async fn report(&mut self) -> Result<()> {
        use v1::RemoteState::{Deleting, Disabled, Empty, Gone};
        let targets = self
            .client
            .list_cloud_targets(v1::ListCloudTargetsRequest::default())
            .await?
            .targets;
        let target = targets
            .into_iter()
            .find_map(|it| it.target)
            .context("no target")?;
        let request = v1::ListCloudKeysRequest {
            target: TARGET.to_owned(),
            ..Default::default()
        };
        let keys = self.client.list_cloud_keys(request).await?.keys;
        let state = *[Empty, Disabled, Deleting, Gone]
            .choose(&mut self.rng)
            .expect("there are some");
        let report = |copy: v1::CloudCopy| v1::CopyReport {
            key: copy.key,
            seen: Some(v1::Sighting {
                id: "arn".to_owned(),
                name: copy.name,
                mark: copy.mark,
                state: state.into(),
                ..Default::default()
            }),
            arrived: Vec::new(),
            order: copy.order,
        };
        // Somebody has made another key with the copy's mark.
        let marks: Vec<_> = keys
            .iter()
            .filter_map(|it| Some(it.copy.as_ref()?.mark.clone()))
            .collect();
        let others = marks.into_iter().map(|mark| v1::Sighting {
            id: "another".to_owned(),
            mark,
            state: state.into(),
            ..Default::default()
        });
        let request = v1::ReportCloudRequest {
            target: target.name,
            target_revision: target.revision,
            copies: keys
                .into_iter()
                .filter_map(|it| it.copy)
                .map(report)
                .collect(),
            others: others.collect(),
            ends_round: true,
            ..Default::default()
        };
        self.client.report_cloud(request).await?;
        Ok(())
    }
}
