//! Takes a read or a change to another cluster, if the first cluster is down or is no longer home.

use super::regions::{Clusters, FIRST, is_out_of_service};
use super::route::{Kind, Route};
use super::{Call, Client};
use crate::error::ClientError;
use crate::limits::ATTEMPTS_MAX;
use crate::retry::pause;
use crate::v1;
use conclave_proto::{Reason, methods};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::Code;

impl Clusters {
    /// Goes round the clusters until one answers, because a switchover has a moment without a home.
    pub(super) async fn call<'a, A>(
        &self,
        caller: &Client,
        route: Route,
        ask: impl Fn(Client) -> Call<'a, A>,
    ) -> Result<A, ClientError> {
        let (end, is_read) = (Instant::now() + caller.deadline, route.kind == Kind::Read);
        let left = || end.saturating_duration_since(Instant::now());
        let stand_in = self.stand_in().filter(|_| is_read || route.is_by_id());
        let start = stand_in.unwrap_or(FIRST);
        let (mut failure, mut is_sent_on) = (None, false);
        for round in 1..=ATTEMPTS_MAX {
            for place in self.order(start) {
                let is_unproved = place != FIRST && !is_sent_on;
                if is_unproved && !may_stand_in(self.turn(place, caller, left() / 2), &route).await
                {
                    continue;
                }
                let client = self.turn(place, caller, if is_read { left() / 2 } else { left() });
                let answer = match log_in(&client).await {
                    Ok(()) => ask(client.clone()).await,
                    Err(error) => Err(error),
                };
                let is_only_missing_there = |error: &ClientError| {
                    is_unproved && route.is_by_id() && error.code() == Some(Code::NotFound)
                };
                match answer {
                    Err(error) if !is_read && client.has_left_open() => return Err(error),
                    Err(error) if is_for_another(&error) || is_only_missing_there(&error) => {
                        if place == FIRST {
                            is_sent_on |= error.reason() == Reason::AskHome;
                            failure.get_or_insert(error);
                        }
                    }
                    answer => {
                        self.note_answer(place, stand_in);
                        return answer;
                    }
                }
            }
            let [jitter] = caller.random();
            let wake = Instant::now() + pause(round, jitter);
            if wake >= end {
                break;
            }
            sleep_until(wake).await;
        }
        Err(failure.expect("the first cluster was asked"))
    }

    /// A client that tries each node of one cluster once.
    fn turn(&self, place: usize, caller: &Client, time: Duration) -> Client {
        let client = self.client(place, caller, time);
        Client {
            attempt: client.attempt.max(caller.attempt),
            left_open: Some(Arc::new(AtomicBool::new(false))),
            ..client
        }
    }
}

impl Client {
    /// Whether the call leaves its cluster for the next one. It stays for as long as a node may have done something.
    pub(super) fn ends_turn(&self, is_open: bool, has_tried_all: bool) -> bool {
        self.left_open.as_ref().is_some_and(|it| {
            it.store(is_open, Ordering::Relaxed);
            has_tried_all && !is_open
        })
    }

    fn has_left_open(&self) -> bool {
        let left_open = self.left_open.as_ref();
        left_open.is_some_and(|it| it.load(Ordering::Relaxed))
    }
}

/// A cluster that lacks the keyring would list nothing, or create a second keyring of this name.
async fn may_stand_in(client: Client, route: &Route) -> bool {
    let Some(keyring) = &route.keyring else {
        return route.is_by_id();
    };
    let request = v1::ListKeysRequest {
        prefix: format!("{keyring}/"),
        page_size: 1,
        without_versions: true,
        ..Default::default()
    };
    let page = client.call(methods::key::LIST_KEYS, request).await;
    page.is_ok_and(|it| !it.keys.is_empty())
}

/// A login at a cluster that is down must not take the time of the others. It goes on meanwhile.
async fn log_in(client: &Client) -> Result<(), ClientError> {
    if let Some(renewal) = &client.renewal {
        let end = Instant::now() + client.attempt.min(client.deadline);
        Box::pin(renewal.ensure(end)).await?;
    }
    Ok(())
}

/// A read that waits for a region asks for an acknowledgement, and only home can give that.
fn is_for_another(error: &ClientError) -> bool {
    let reason = error.reason();
    reason != Reason::RegionsPending
        && (is_out_of_service(error) || reason == Reason::AskHome || reason == Reason::Overloaded)
}

#[cfg(test)]
mod tests;
