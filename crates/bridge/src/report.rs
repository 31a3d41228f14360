//! [`Reports`]: tells the cluster what the bridge has seen.

use crate::entry::Entry;
use crate::entry::{printable, with_short_texts};
use crate::error::Result;
use crate::limits::REPORT_BYTES_MAX;
use conclave_client::Client;
use conclave_client::v1::{CloudTarget, CopyReport, RemoteState, ReportCloudRequest, Sighting};
use conclave_types::limits::{CLOUD_REPORT_KEYS_MAX, CLOUD_VERSIONS_MAX};
use prost::Message as _;

pub(crate) struct Reports<'a> {
    client: &'a Client,
    target: &'a CloudTarget,
    next: ReportCloudRequest,
}

impl<'a> Reports<'a> {
    pub(crate) fn new(client: &'a Client, target: &'a CloudTarget) -> Self {
        Self {
            client,
            target,
            next: ReportCloudRequest::default(),
        }
    }

    pub(crate) async fn add(&mut self, entry: Entry, is_urgent: bool) -> Result<()> {
        let seen = bounded(entry.seen);
        match entry.copy {
            None => self.next.others.push(seen),
            Some(copy) => {
                let order = if entry.is_done { copy.order } else { 0 };
                self.next.copies.push(CopyReport {
                    key: copy.key,
                    seen: Some(seen),
                    arrived: entry.arrived,
                    order,
                });
            }
        }
        if is_urgent
            || self.next.encoded_len() >= REPORT_BYTES_MAX
            || self.next.copies.len() + self.next.others.len() == CLOUD_REPORT_KEYS_MAX
        {
            self.send().await?;
        }
        Ok(())
    }

    /// `problem` is empty if the round has seen all keys.
    pub(crate) async fn end(mut self, problem: &str) -> Result<()> {
        (self.next.ends_round, self.next.problem) = (true, printable(problem));
        self.send().await
    }

    async fn send(&mut self) -> Result<()> {
        let request = ReportCloudRequest {
            target: self.target.name.clone(),
            target_revision: self.target.revision,
            ..std::mem::take(&mut self.next)
        };
        Ok(self.client.report_cloud(request).await.map(drop)?)
    }
}

/// The cluster would refuse the whole report for one key that is too large. It keeps our own versions first, and then those of
/// others that can be used.
fn bounded(mut it: Sighting) -> Sighting {
    let mut surplus = 0..it.versions.len().saturating_sub(CLOUD_VERSIONS_MAX);
    it.versions.retain(|it| {
        it.version > 0 || it.state() == RemoteState::Enabled || surplus.next().is_none()
    });
    it.versions
        .retain(|it| it.version > 0 || surplus.next().is_none());
    with_short_texts(it)
}
