//! The clusters of a client with regions. Each use of a key goes to the nearest, and to another if that one cannot serve it.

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
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Code;
use zeroize::Zeroizing;

/// Home, until a switchover or a takeover. Its keyrings that are not shared never move.
pub(super) const FIRST: usize = 0;

pub(super) struct Clusters {
    all: Vec<Client>,
    nearest: AtomicUsize,
    /// When the last race began, and the race if it is not the first.
    race: OnceCell<Mutex<(Instant, JoinSet<()>)>>,
    /// The cluster that has answered the last read or change in place of the first, and since when.
    stand_in: Mutex<Option<(usize, Instant)>>,
}

/// Why another cluster may serve a use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lack {
    /// The other site of a pair has no rules for a keyring that is not shared.
    Rule,
    /// A region lacks keys that are not shared, and for a moment those that are new.
    Key,
    /// The cluster is down, has no lease, or is not home.
    Service,
}

impl Client {
    /// This client of a home, with clients of its regions.
    ///
    /// A use of a key goes to the cluster that answers first, and to the others if that cluster has no lease, is down, or lacks the
    /// key. Reads and changes of keys go to this client's cluster, and to the others if it is down or is no longer home. A change goes
    /// on only if it has certainly done nothing. A read that a region answers is no acknowledgement of a change.
    /// `docs/operate/failover.md` has the details.
    #[must_use]
    pub fn with_regions(&self, regions: impl IntoIterator<Item = Self>) -> Self {
        let all: Vec<_> = std::iter::once(self.clone()).chain(regions).collect();
        if all.len() == 1 {
            return self.clone();
        }
        let clusters = Clusters {
            all,
            nearest: AtomicUsize::new(FIRST),
            race: OnceCell::new(),
            stand_in: Mutex::default(),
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
        let (mut kept, mut kept_weight, mut has_moved) = (None, 0, false);
        for (asked, place) in (1..).zip(self.order(nearest)) {
            let left = end.saturating_duration_since(Instant::now());
            let is_last = asked == self.all.len();
            let client = self.client(place, caller, if is_last { left } else { left / 2 });
            let answer = client.use_key_here(request).await;
            // After a switchover, the first cluster may lack a key that this client has just made.
            let is_final =
                |lack: &Lack| place == FIRST && *lack != Lack::Service && self.stand_in().is_none();
            let Some(lack) = lack_of(&answer).filter(|it| !is_final(it)) else {
                if has_moved {
                    self.nearest.store(place, Ordering::Relaxed);
                }
                return answer;
            };
            has_moved |= place == nearest && answer.as_ref().is_err_and(is_out_of_service);
            let answer = answer.map(wiped_when_dropped);
            // Only the first cluster can say that a key does not exist.
            let weight = match (place, lack) {
                (FIRST, Lack::Rule | Lack::Key) => 3,
                (_, Lack::Rule) => 2,
                (FIRST, Lack::Service) => 1,
                (_, Lack::Key | Lack::Service) => 0,
            };
            if weight > kept_weight {
                (kept, kept_weight) = (Some(answer), weight);
            }
        }
        let mut reply = kept.expect("the first cluster was asked")?;
        Ok(reply.result.take().expect("it was kept with its result"))
    }

    /// All places: `start`, and then the others in their order.
    pub(super) fn order(&self, start: usize) -> Vec<usize> {
        let others = (FIRST..self.all.len()).filter(|it| *it != start);
        std::iter::once(start).chain(others).collect()
    }

    /// A client of one cluster, for a call of `caller`.
    pub(super) fn client(&self, place: usize, caller: &Client, deadline: Duration) -> Client {
        Client {
            deadline,
            traceparent: caller.traceparent.clone(),
            clusters: None,
            ..self.all[place].clone()
        }
    }

    /// Reads begin there. So they see this client's changes, and do not wait for a first cluster that is down.
    pub(super) fn stand_in(&self) -> Option<usize> {
        let (place, since) = (*self.stand_in.lock())?;
        (since.elapsed() < NEAREST_KNOWN_FOR).then_some(place)
    }

    /// `start` is the stand-in at which the call began. Such a call does not renew it, so the first cluster gets another chance.
    pub(super) fn note_answer(&self, place: usize, start: Option<usize>) {
        if start != Some(place) {
            *self.stand_in.lock() = (place != FIRST).then(|| (place, Instant::now()));
        }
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

fn wiped_when_dropped(reply: Reply) -> Zeroizing<v1::UseReply> {
    Zeroizing::new(v1::UseReply {
        result: Some(reply),
        ..Default::default()
    })
}

/// A batch succeeds as a call, even if the cluster can serve none of its items.
fn lack_of(answer: &Result<Reply, ClientError>) -> Option<Lack> {
    macro_rules! of_items {
        ($reply:ident: $($Kind:ident in $module:ident),+) => {
            $(if let Reply::$Kind(batch) = $reply {
                let lacks = batch.results.iter().filter_map(|item| match &item.result {
                    Some(v1::$module::result::Result::Error(error)) => lack_for(&error.reason),
                    Some(v1::$module::result::Result::Ok(_)) | None => None,
                });
                return lacks.max();
            })+
        };
    }
    let reply = match answer {
        Ok(reply) => reply,
        Err(error) if is_out_of_service(error) => return Some(Lack::Service),
        Err(error) => return lack_for(error.reason()),
    };
    of_items! { reply:
        BatchEncrypt in batch_encrypt_response,
        BatchDecrypt in batch_decrypt_response,
        BatchDecryptForeign in batch_decrypt_response,
        BatchReEncrypt in batch_re_encrypt_response,
        BatchSign in batch_sign_response,
        BatchVerify in batch_verify_response,
        BatchGenerateMac in batch_generate_mac_response,
        BatchVerifyMac in batch_verify_mac_response
    }
    None
}

fn lack_for(reason: &str) -> Option<Lack> {
    [
        (Reason::PermissionDenied, Lack::Rule),
        (Reason::KeyNotFound, Lack::Key),
        (Reason::VersionNotFound, Lack::Key),
        (Reason::DataKeyNotFound, Lack::Key),
        (Reason::AskHome, Lack::Service),
        (Reason::LeaseEnded, Lack::Service),
    ]
    .into_iter()
    .find_map(|(known, lack)| (reason == known).then_some(lack))
}

pub(super) fn is_out_of_service(error: &ClientError) -> bool {
    // Conclave always gives a reason. Without one, the connection has broken.
    let broken = [Code::Unknown, Code::Internal, Code::Cancelled];
    matches!(error, ClientError::Login(_))
        || error.code().is_some_and(|code| {
            [Code::Unavailable, Code::DeadlineExceeded].contains(&code)
                || (broken.contains(&code) && error.reason().is_empty())
        })
}
