//! Sends each use of a key to the nearest cluster, and to another if that one cannot serve it.

use super::Client;
use super::uses::AnyUse;
use crate::error::ClientError;
use crate::limits::NEAREST_KNOWN_FOR;
use crate::v1;
use crate::v1::use_reply::Result as Reply;
use conclave_proto::Reason;
use futures::future::select_ok;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Code;
use zeroize::Zeroize as _;

const HOME: usize = 0;
/// A region lacks keys that are not shared, and for a moment those that are new.
const ONLY_AT_HOME: [Reason; 4] = [
    Reason::AskHome,
    Reason::KeyNotFound,
    Reason::VersionNotFound,
    Reason::DataKeyNotFound,
];

pub(super) struct Clusters {
    /// Home first.
    all: Vec<Client>,
    nearest: AtomicUsize,
    /// When the last race began, and the race if it is not the first.
    race: OnceCell<Mutex<(Instant, JoinSet<()>)>>,
}

impl Client {
    /// This client of a home, with clients of its regions. A use of a key goes to the cluster that answers first, and to the others if
    /// that cluster has no lease, is down, or lacks the key. All other calls go to home.
    #[must_use]
    pub fn with_regions(&self, regions: impl IntoIterator<Item = Self>) -> Self {
        let clusters = Clusters {
            all: std::iter::once(self.clone()).chain(regions).collect(),
            nearest: AtomicUsize::new(HOME),
            race: OnceCell::new(),
        };
        Self {
            clusters: Some(Arc::new(clusters)),
            ..self.clone()
        }
    }
}

impl Clusters {
    /// `caller` has the deadline and the trace. Each cluster but the last gets half of the time that is left.
    pub(super) async fn use_key(
        self: &Arc<Self>,
        caller: &Client,
        request: &AnyUse,
    ) -> Result<Reply, ClientError> {
        let end = Instant::now() + caller.deadline;
        let nearest = self.nearest(caller).await;
        let mut order = std::iter::once(nearest)
            .chain((HOME..self.all.len()).filter(|it| *it != nearest))
            .peekable();
        let (mut failure, mut has_moved) = (None, false);
        while let Some(place) = order.next() {
            let left = end.saturating_duration_since(Instant::now());
            let client = Client {
                deadline: if order.peek().is_some() {
                    left / 2
                } else {
                    left
                },
                traceparent: caller.traceparent.clone(),
                ..self.all[place].clone()
            };
            let answer = client.use_key_here(request).await;
            if place != HOME && answer.as_ref().is_ok_and(lacks_item) {
                v1::UseReply {
                    result: answer.ok(),
                    ..Default::default()
                }
                .zeroize();
                continue;
            }
            let is_out = answer.as_ref().is_err_and(is_out_of_service);
            let lacks_key = place != HOME
                && answer
                    .as_ref()
                    .is_err_and(|error| ONLY_AT_HOME.iter().any(|it| error.reason() == *it));
            if !is_out && !lacks_key {
                if has_moved {
                    self.nearest.store(place, Ordering::Relaxed);
                }
                return answer;
            }
            has_moved |= is_out && place == nearest;
            // Only home can say that a key does not exist.
            failure = if place == HOME {
                answer.err()
            } else {
                failure.or(answer.err())
            };
        }
        Err(failure.expect("home was asked"))
    }

    /// Only a call starts a race, so an idle client sends nothing.
    async fn nearest(self: &Arc<Self>, caller: &Client) -> usize {
        let first = async || {
            drop(tokio::time::timeout(caller.deadline / 4, self.run_race()).await);
            Mutex::new((Instant::now(), JoinSet::new()))
        };
        let mut race = self.race.get_or_init(first).await.lock();
        if race.0.elapsed() >= NEAREST_KNOWN_FOR {
            *race = (Instant::now(), JoinSet::new());
            let this = self.clone();
            race.1.spawn(async move { this.run_race().await });
        }
        self.nearest.load(Ordering::Relaxed)
    }

    /// A region without a lease refuses this call.
    async fn run_race(&self) {
        let calls = self.all.iter().enumerate().map(|(place, client)| {
            Box::pin(async move { client.who_am_i(v1::WhoAmIRequest {}).await.map(|_| place) })
        });
        if let Ok((place, _)) = select_ok(calls).await {
            self.nearest.store(place, Ordering::Relaxed);
        }
    }
}

/// A batch succeeds as a call, even if the region can serve none of its items.
fn lacks_item(reply: &Reply) -> bool {
    let is_elsewhere = |error: &v1::ItemError| {
        let mut reasons = ONLY_AT_HOME.iter().chain(&[Reason::LeaseEnded]);
        reasons.any(|it| error.reason.as_str() == *it)
    };
    macro_rules! any_of {
        ($($Kind:ident in $module:ident),+) => {
            $(matches!(reply, Reply::$Kind(batch) if batch.results.iter().any(|item| {
                matches!(&item.result, Some(v1::$module::result::Result::Error(error)) if is_elsewhere(error))
            })))||+
        };
    }
    any_of! {
        BatchEncrypt in batch_encrypt_response,
        BatchDecrypt in batch_decrypt_response,
        BatchDecryptForeign in batch_decrypt_response,
        BatchReEncrypt in batch_re_encrypt_response,
        BatchSign in batch_sign_response,
        BatchVerify in batch_verify_response,
        BatchGenerateMac in batch_generate_mac_response,
        BatchVerifyMac in batch_verify_mac_response
    }
}

fn is_out_of_service(error: &ClientError) -> bool {
    matches!(error, ClientError::Login(_))
        || matches!(
            error.code(),
            Some(Code::Unavailable | Code::DeadlineExceeded)
        )
}
