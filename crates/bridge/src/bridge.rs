//! [`Bridge`]: decides when each target gets a round. A cloud that hangs delays no other target.

use crate::clouds::{self, Access, Cloud};
use crate::entry::printable;
use crate::error::{Result, stuck};
use crate::limits::{POLL, RETRY};
use crate::report::Reports;
use crate::round::{Round, Summary};
use conclave_client::Client;
use conclave_client::v1::{CloudTarget, CloudTargetStatus};
use conclave_proto::Reason;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

pub(crate) struct Bridge {
    pub(crate) client: Client,
    pub(crate) keyrings: Vec<String>,
    pub(crate) access: Access,
    pub(crate) every: Duration,
}

/// A target keeps its connection, and with it the state of its quotas.
type Connection = Option<(CloudTarget, Box<dyn Cloud>)>;

impl Bridge {
    /// Does all work that waits. Returns whether nothing has failed.
    pub(crate) async fn once(&self) -> Result<bool> {
        let finish = |status: CloudTargetStatus| async move {
            let (target, mut connection) = (status.target.unwrap_or_default(), None);
            loop {
                match self.round(&target, &mut connection).await {
                    Some(Summary { left: 1.., .. }) => {}
                    summary => return summary.is_some_and(|it| it.failed == 0),
                }
            }
        };
        let targets = self.targets().await?;
        if targets.is_empty() {
            tracing::warn!(
                "these keyrings have no targets: add one with `conclave cloud target add`"
            );
        }
        Ok(join_all(targets.into_iter().map(finish))
            .await
            .into_iter()
            .all(|it| it))
    }

    pub(crate) async fn for_ever(self: Arc<Self>) {
        let (mut senders, mut tasks, mut last_error) = (
            BTreeMap::<String, watch::Sender<_>>::new(),
            JoinSet::new(),
            String::new(),
        );
        loop {
            match self.targets().await {
                Ok(all) => {
                    let all = all
                        .into_iter()
                        .filter_map(|it| Some((it.target?, it.changed)));
                    let mut old = std::mem::take(&mut senders);
                    for now in all {
                        let sender = old
                            .remove(&now.0.name)
                            .filter(|it| !it.is_closed())
                            .unwrap_or_else(|| {
                                let (sender, receiver) = watch::channel(now.clone());
                                tasks.spawn(self.clone().serve(receiver));
                                sender
                            });
                        sender.send_if_modified(|it| std::mem::replace(it, now.clone()) != now);
                        senders.insert(now.0.name, sender);
                    }
                    last_error.clear();
                }
                Err(error) if error.to_string() == last_error => {}
                Err(error) => {
                    last_error = error.to_string();
                    tracing::warn!("the bridge cannot read its targets: {error}");
                }
            }
            while tasks.try_join_next().is_some() {}
            sleep(POLL).await;
        }
    }

    /// Ends when the target is removed.
    async fn serve(self: Arc<Self>, mut changes: watch::Receiver<(CloudTarget, u64)>) {
        let mut connection = None;
        loop {
            let (target, began) = (changes.borrow_and_update().0.clone(), Instant::now());
            let pause = match self.round(&target, &mut connection).await {
                Some(Summary { left: 1.., .. }) => Duration::ZERO,
                Some(Summary { failed: 0, .. }) => self.every.saturating_sub(began.elapsed()),
                _ => self.every.min(RETRY),
            };
            if let Ok(Err(_)) = timeout(pause, changes.changed()).await {
                return;
            }
        }
    }

    async fn targets(&self) -> Result<Vec<CloudTargetStatus>> {
        let mut all = Vec::new();
        for keyring in &self.keyrings {
            match self.client.cloud_targets(keyring).await {
                Err(error) if error.reason() == Reason::PermissionDenied => {
                    return Err(stuck(format!(
                        "the bridge needs the rule `allow NAME bridge on {keyring}`: add it, or check --keyring"
                    )));
                }
                targets => all.extend(targets?),
            }
        }
        Ok(all)
    }

    /// `None` if the round has failed. The log and the cluster then have the reason.
    async fn round(&self, target: &CloudTarget, connection: &mut Connection) -> Option<Summary> {
        let (name, began) = (target.name.as_str(), Instant::now());
        let round = async {
            let cloud = match connection.take() {
                Some((old, cloud)) if old == *target => cloud,
                _ => clouds::connect(target, &self.access).await?,
            };
            Round {
                client: &self.client,
                target,
                cloud: &*connection.insert((target.clone(), cloud)).1,
            }
            .run()
            .await
        };
        match round.await {
            Ok(it) => {
                tracing::info!(
                    target = name,
                    keys = it.keys,
                    failed = it.failed,
                    left = it.left,
                    ms = began.elapsed().as_millis(),
                    "the round has ended"
                );
                Some(it)
            }
            Err(error) => {
                tracing::warn!(
                    target = name,
                    "the round has failed: {}",
                    printable(&error.to_string())
                );
                drop(
                    Reports::new(&self.client, target)
                        .end(&error.to_string())
                        .await,
                );
                None
            }
        }
    }
}
