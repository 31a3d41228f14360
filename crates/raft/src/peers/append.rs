//! Sends a leader's entries to one follower. There is one stream in each direction, with several appends under way, which are
//! answered in order.
//!
//! Without streams, each append would cost a call, and would wait until the follower's disk has finished the one before.

use super::append_stream::AppendStream;
use super::peer::{Peer, Rpc, garbled, late, unreachable};
use super::wire::Appended;
use crate::codec::{decode_payload, encode_payload};
use crate::limits::{
    APPEND_PATIENCE, APPENDS_IN_FLIGHT_MAX, COMMIT_NEWS_HELD_MAX, ENTRIES_HELD_MAX, HELD_BYTES_MAX,
    LINK_BYTES_PER_MS_MIN, STREAM_IDLE_MAX,
};
use crate::types::{LogId, Payload, Types, Vote};
use conclave_proto::peer::v1::{Frame, Kind};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep, timeout_at};
use tonic::Status;

type AppendReply = Rpc<AppendResult<Types>>;

/// Returns the answers to `requests` in order, up to the first error. The first request opens the stream to the follower.
///
/// Each request must be answered `within` this time, or within [`APPEND_PATIENCE`] if that is longer. openraft suggests less than a
/// heartbeat, but a busy node must not look like a dead one, and a late answer to a heartbeat still confirms the leader. For slow links,
/// long requests get extra time for their bytes.
pub(super) fn answers<S>(
    peer: Peer,
    requests: S,
    within: Duration,
) -> BoxStream<'static, AppendReply>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
{
    let appends = Appends {
        within: within.max(peer.dialer.patience.stretch(APPEND_PATIENCE)),
        peer,
        requests: requests.fuse(),
        outgoing: None,
        under_way: VecDeque::new(),
        held: None,
        entries_came_at: None,
        told: None,
        has_failed: false,
        alarm: Box::pin(sleep(STREAM_IDLE_MAX)),
    };
    let answers = stream::unfold(appends, |mut appends| async move {
        appends.next().await.map(|answer| (answer, appends))
    });
    answers.boxed()
}

fn bytes_of(request: &AppendEntriesRequest<Types>) -> usize {
    let bytes = request.entries.iter().map(|it| match &it.payload {
        Payload::Normal(proposal) => proposal.0.0.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    });
    bytes.sum()
}

struct UnderWay {
    vote: Vote,
    prev: Option<LogId>,
    last: Option<LogId>,
    /// When this request was sent, or when the one before it was answered, whichever is later.
    since: Instant,
    patience: Duration,
}

impl UnderWay {
    fn deadline(&self) -> Instant {
        self.since + self.patience
    }
}

struct Appends<S> {
    peer: Peer,
    requests: stream::Fuse<S>,
    within: Duration,
    /// `None` before the first request, and after a pause.
    outgoing: Option<AppendStream>,
    under_way: VecDeque<UnderWay>,
    /// The news of a commit, or entries for a spare follower. With the latest time to send them.
    held: Option<(AppendEntriesRequest<Types>, Instant)>,
    entries_came_at: Option<Instant>,
    /// The last commit that the follower was told of, and when it first was.
    told: Option<(Option<LogId>, Instant)>,
    has_failed: bool,
    /// May ring too early. It is set again only if it would be late, because setting a near timer wakes another thread.
    alarm: Pin<Box<Sleep>>,
}

impl<S> Appends<S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
{
    async fn next(&mut self) -> Option<AppendReply> {
        if self.has_failed {
            return None;
        }
        let answer = self.work().await?;
        self.has_failed |= !matches!(answer, Ok(Ok(_)));
        Some(answer)
    }

    /// Sends requests until one is answered. Dropping this future loses nothing.
    async fn work(&mut self) -> Option<AppendReply> {
        let idle_end = Instant::now() + STREAM_IDLE_MAX;
        loop {
            let Some(outgoing) = &mut self.outgoing else {
                let first = self.requests.next().await?;
                if let Err(error) = self.open(first).await {
                    return Some(Err(error));
                }
                continue;
            };
            let deadline = self.under_way.front().map(UnderWay::deadline);
            let has_room = self.under_way.len() < APPENDS_IN_FLIGHT_MAX;
            let hold = self.held.as_ref().map(|(_, until)| *until);
            if self.requests.is_done() && deadline.is_none() && hold.is_none() {
                if let Some(last) = &self.peer.last_stream {
                    *last.lock() = self.outgoing.take();
                }
                return None;
            }
            let hold = hold.filter(|_| has_room);
            let due = hold.into_iter().chain(deadline).min().unwrap_or(idle_end);
            if self.alarm.is_elapsed() || due < self.alarm.deadline() {
                self.alarm.as_mut().reset(due);
            }
            tokio::select! {
                biased;
                reply = outgoing.reply() => return Some(self.take(reply)),
                request = self.requests.next(), if has_room && !self.requests.is_done() => {
                    self.send_or_hold(request);
                }
                () = &mut self.alarm => match self.under_way.front() {
                    _ if self.alarm.deadline() < due => {}
                    _ if hold == Some(due) => self.end_hold(),
                    Some(oldest) => return Some(Err(late(oldest.patience).into())),
                    None => self.outgoing = None,
                },
            }
        }
    }

    /// Only reads on the follower wait for the news of a commit, and nobody waits for the entries of a spare follower. So both wait a
    /// moment for the next entries. One answer then counts for all these requests.
    fn send_or_hold(&mut self, request: Option<AppendEntriesRequest<Types>>) {
        let Some(mut request) = request else {
            return self.send_held();
        };
        let (now, has_entries) = (Instant::now(), !request.entries.is_empty());
        let (spares, follower) = (&self.peer.spares, self.peer.to.node);
        let mut until = if has_entries || !spares.has_callers(follower) {
            now + ENTRIES_HELD_MAX
        } else {
            now + COMMIT_NEWS_HELD_MAX
        };
        // The requests of one stream have one vote, and each follows the one before.
        if let Some((mut held, earlier)) = self.held.take() {
            if !has_entries || !held.entries.is_empty() {
                until = earlier;
            }
            held.entries.append(&mut request.entries);
            (request.prev_log_id, request.entries) = (held.prev_log_id, held.entries);
        }
        if has_entries {
            // After a pause, no more entries are likely to come.
            let is_busy =
                (self.entries_came_at.replace(now)).is_some_and(|it| now - it < ENTRIES_HELD_MAX);
            if !is_busy || !spares.contains(follower) || bytes_of(&request) >= HELD_BYTES_MAX {
                self.withhold_commit(&mut request, now);
                return self.send(&request);
            }
        }
        self.held = Some((request, until));
    }

    /// A follower without callers hears of commits only now and then, so that it applies many entries at once. The news of this
    /// request's own commit will make up for it.
    fn withhold_commit(&self, request: &mut AppendEntriesRequest<Types>, now: Instant) {
        if let Some((commit, _)) = self.told.filter(|(_, at)| now - *at < ENTRIES_HELD_MAX)
            && request.entries.last().map(|it| it.log_id) > request.leader_commit
            && !self.peer.spares.has_callers(self.peer.to.node)
        {
            request.leader_commit = commit;
        }
    }

    fn end_hold(&mut self) {
        if let Some(first) = self.held.as_ref().and_then(|(it, _)| it.entries.first()) {
            (self.peer.spares).note_waited(self.peer.to.node, first.log_id.index);
        }
        self.send_held();
    }

    fn send_held(&mut self) {
        if let Some((request, _)) = self.held.take() {
            self.send(&request);
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<Types>) {
        let frame = self.enter(request);
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.send(frame);
        }
    }

    async fn open(&mut self, first: AppendEntriesRequest<Types>) -> Result<(), RPCError<Types>> {
        let last = (self.peer.last_stream.as_ref()).and_then(|it| it.lock().take());
        self.outgoing = last.and_then(|mut it| it.can_go_on().then_some(it));
        if self.outgoing.is_some() {
            self.send(&first);
            return Ok(());
        }
        let frame = self.enter(&first);
        let deadline = self.under_way.front().map(UnderWay::deadline);
        let (follower, address) = (self.peer.to.node, self.peer.to.address());
        let opening = AppendStream::open(&self.peer.dialer, follower, &address, frame);
        let opened = timeout_at(deadline.unwrap_or_else(Instant::now), opening).await;
        let outgoing = opened.map_err(|_| late(self.within))?;
        self.outgoing = Some(outgoing.map_err(|status| unreachable(&status))?);
        Ok(())
    }

    /// Notes that the request is under way, and encodes it.
    fn enter(&mut self, request: &AppendEntriesRequest<Types>) -> Frame {
        let prev = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(prev);
        if self
            .told
            .is_none_or(|(commit, _)| commit != request.leader_commit)
        {
            self.told = Some((request.leader_commit, Instant::now()));
        }
        let payload = encode_payload(request);
        let bytes = u64::try_from(payload.len()).expect("a length fits 64 bits");
        self.under_way.push_back(UnderWay {
            vote: request.vote,
            prev,
            last,
            since: Instant::now(),
            patience: self.within + Duration::from_millis(bytes / LINK_BYTES_PER_MS_MIN),
        });
        let Peer { dialer, to, .. } = &self.peer;
        to.frame(dialer, Kind::AppendEntries, payload)
    }

    fn take(&mut self, reply: Result<Frame, Status>) -> AppendReply {
        let refuse = |status: Status| RPCError::from(unreachable(&status));
        let frame = reply.map_err(refuse)?;
        let Some(asked) = self.under_way.pop_front() else {
            return Err(refuse(Status::internal("it answers what it was not asked")));
        };
        if let Some(next) = self.under_way.front_mut() {
            next.since = Instant::now();
        }
        let (term, prev, last) = (asked.vote.leader_id.term, asked.prev, asked.last);
        let (validator, follower) = (&self.peer.validator, self.peer.to.node);
        let answer = decode_payload(frame.format, &frame.payload).map_err(|it| garbled(&it))?;
        match answer {
            // Only requests with entries fail here. News of a commit and heartbeats go on.
            Appended::Success if last > prev && self.peer.machine.is_left_behind(last) => {
                Err(refuse(Status::out_of_range(
                    "it is too far behind, and needs a snapshot",
                )))
            }
            Appended::Success => {
                validator.note_confirmed(follower, term, last);
                if let Some(last) = last.filter(|_| last > prev) {
                    self.peer.spares.note_confirmed(follower, last.index);
                }
                Ok(Ok(last))
            }
            Appended::Conflict => {
                let checked = validator.check_conflict(follower, term, prev);
                if checked.is_err() && prev.is_some() {
                    let Peer { to, dialer, .. } = &self.peer;
                    to.roster.rollbacks.insert(follower, dialer.local);
                }
                let log_id = checked.map_err(refuse)?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Appended::HigherVote(vote) if vote > asked.vote => {
                Ok(Err(AppendError::HigherVote(self.peer.believe(vote, term)?)))
            }
            // After such a vote, openraft would send this follower nothing more.
            Appended::HigherVote(_) | Appended::PartialSuccess(_) => {
                let why = "it reports a partial success, or a higher vote that is not higher";
                Err(refuse(Status::internal(why)))
            }
        }
    }
}
