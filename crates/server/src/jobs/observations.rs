//! The jobs that bring what this node observes into the audit log.

use crate::context::NodeContext;
use crate::limits::{FORM_INTERVAL, SHORT_RECORD_MAX, SUMMARY_PERIOD, TICK_INTERVAL};
use crate::stopping::{pause, stopped};
use futures::StreamExt as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Waits for no quorum, so that trust which lasts only a moment gets its records, too.
pub(super) async fn watch_trust(context: Arc<NodeContext>, stopping: watch::Receiver<bool>) {
    let Ok(host) = context.host() else { return };
    let changes = host.certificates().network().changes();
    let mut changes = pin!(changes.take_until(stopped(stopping)));
    context.look_at_trust();
    while changes.next().await.is_some() {
        context.look_at_trust();
    }
}

pub(super) async fn report(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let (mut period, mut rest) = (Instant::now(), FORM_INTERVAL);
    while pause(&mut stopping, rest).await {
        if period.elapsed() >= SUMMARY_PERIOD {
            period = Instant::now();
            context.observer.allow_sights();
        }
        context.sum_up_failures(SUMMARY_PERIOD);
        tokio::select! {
            biased;
            () = stopped(stopping.clone()) => break,
            sent = context.send_reports() => if let Err(error) = sent {
                tracing::debug!(%error, "audit records wait: the node will try again");
            },
        }
        // The first record of a node's trust should come before the first calls.
        if !context.observer.has_reports() || context.started.elapsed() > SUMMARY_PERIOD {
            rest = TICK_INTERVAL;
        }
    }
    context.sum_up_failures(Duration::ZERO);
    if context.observer.has_reports() {
        context.send_reports_within(SHORT_RECORD_MAX).await;
    }
}
