//! A node of a region asks home for leases, again and again. The leader also fetches home's changes, and commits them.

use super::hand_back::Pass;
use super::home_connection::{Connection, Problem, signed_request};
use crate::commit::commit;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    KEYS_EXAMINED_FOR_USES, LINK_COMMIT_PATIENCE, LINK_ENTRY_BYTES, LINK_STALLED_AFTER,
};
use crate::regions::notice::Notice;
use crate::regions::waiting::until;
use conclave_core::limits::USES_REPORTED_MAX;
use conclave_core::regions::{Grants, Home, Lease, LinkEvent, Position, Reply, Request, Update};
use conclave_core::{
    Body, ClusterId, Command, Key, KeyId, KeyName, Outcome, Refusal, Revision, State, TimeMs,
    UptimeMs, VersionNumber,
};
use conclave_keystore::LogToSign;
use conclave_proto::peer::v1::RenewRequest;
use conclave_raft::{Replica, Role};
use futures::FutureExt as _;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Follower {
    /// The entries that began the link, and that last gave it a new authority. No lease or connection outlasts either.
    since: (Revision, Revision),
    connection: Option<Connection>,
    /// Counts the connections, to try home's addresses in turn.
    dialled: usize,
    /// The leader fetches nothing. It may be sealed, or cut off from home.
    is_stalled: bool,
    /// The requests that have failed in a row since a node of home said that it was sealed on purpose.
    failures_since_seal: usize,
    /// The last turn has failed at home. The other site of its pair may be home now.
    tries_other_site: bool,
    uses: UseScan,
}

/// Goes through home's keys in rounds, and finds the versions that were used since the last round began.
#[derive(Clone, Default)]
struct UseScan {
    after: Option<KeyName>,
    since: TimeMs,
    began: TimeMs,
}

impl Follower {
    /// Makes this node accept home's callers, or no longer.
    pub(super) fn trust(&mut self, context: &NodeContext, home: Option<&Home>) {
        let since = home
            .filter(|it| !it.has_taken_over || it.later.partner.is_some())
            .map_or_default(|it| (it.since, it.later.trusted));
        if self.since != since {
            *self = Self {
                since,
                ..Self::default()
            };
            context.links.leases.write().clear();
            context.links.problem.lock().take();
            context.links.answers.lock().1 = None;
            context.links.keeps_keys.store(false, Ordering::Relaxed);
        }
        if home.is_some_and(|it| it.has_taken_over) {
            (self.connection, self.failures_since_seal) = (None, 0);
            context.links.answers.lock().1 = None;
            context.links.problem.lock().take();
            context.links.keeps_keys.store(false, Ordering::Relaxed);
        }
        let other = home.and_then(|it| it.other.as_deref());
        let homes = home.map(|it| (it.cluster, it.trust())).into_iter();
        let homes: Vec<_> = homes
            .chain(other.map(|it| (it.cluster, &it.trust)))
            .collect();
        if let Err(error) = context.env.network.trust_homes(&homes) {
            note_problem(
                context,
                Some(format!("home's authorities cannot be used: {error}")),
            );
        }
        if let Ok(unsealed) = context.unsealed() {
            unsealed.follow_service_key(home);
        }
    }

    /// Asks once, and returns how long to rest.
    pub(super) async fn turn(
        &mut self,
        context: &NodeContext,
        replica: &Replica,
        home: &Home,
    ) -> Duration {
        let other = home.other.as_deref().filter(|it| !it.web.is_empty());
        if let Some(other) = other.filter(|_| std::mem::take(&mut self.tries_other_site)) {
            // A standby refuses, which says nothing about home.
            drop(
                self.renew(context, replica, home, (other.cluster, &other.web))
                    .await,
            );
            return Duration::ZERO;
        }
        let asked = if home.keeps_keys_of_another() {
            self.hand_back(context, replica, home).await
        } else {
            match self
                .renew(context, replica, home, (home.cluster, &home.web))
                .await
            {
                Err(it) if it.notice == Some(Notice::KeepsKeys) => {
                    self.hand_back(context, replica, home).await
                }
                renewed => renewed,
            }
        };
        let Err(problem) = asked else {
            self.failures_since_seal = 0;
            context.links.keeps_keys.store(false, Ordering::Relaxed);
            note_problem(context, None);
            return Duration::ZERO;
        };
        self.tries_other_site = other.is_some();
        if self.failures_since_seal > 0 || problem.notice == Some(Notice::Sealed) {
            self.failures_since_seal += 1;
        }
        // One sealed node is no sealed home. Each failure leads to the next address, and one address may be a load balancer.
        if self.failures_since_seal >= home.web.len().max(2) {
            context.links.leases.write().clear();
        }
        note_problem(context, Some(problem.text));
        problem.pause
    }

    async fn hand_back(
        &mut self,
        context: &NodeContext,
        replica: &Replica,
        home: &Home,
    ) -> Result<(), Problem> {
        context.links.keeps_keys.store(true, Ordering::Relaxed);
        self.connection = None;
        let connection = self
            .connect(context, home, (home.cluster, &home.web))
            .await?;
        Pass::new(context, replica, home, connection)
            .run()
            .boxed()
            .await
    }

    async fn connect(
        &mut self,
        context: &NodeContext,
        home: &Home,
        site: (ClusterId, &[String]),
    ) -> Result<Connection, Problem> {
        // The other site is tried between two addresses of home.
        self.dialled += usize::from(site.0 == home.cluster);
        Connection::open_any(context, site, self.dialled).await
    }

    async fn renew(
        &mut self,
        context: &NodeContext,
        replica: &Replica,
        home: &Home,
        site: (ClusterId, &[String]),
    ) -> Result<(), Problem> {
        context.unsealed()?;
        // After any failure, the next turn tries another node of home.
        let mut connection = match self
            .connection
            .take()
            .filter(|it| it.leads_to(site.0, site.1))
        {
            Some(connection) => connection,
            None => self.connect(context, home, site).await?,
        };
        let wants_changes = self.is_stalled || replica.status().role == Role::Leader;
        let mut uses = self.uses.clone();
        let fill = |state: &State, request: &mut Request| {
            request.wants_changes = wants_changes;
            request.round_trip_ms = connection.round_trip_ms.unwrap_or(0);
            request.used = if wants_changes {
                uses.next(state)
            } else {
                Vec::new()
            };
        };
        let (request, count) = signed(context, replica, home, fill).await?;
        let asked = context.env.clock.uptime();
        let mut reply = connection.renew(request).await?;
        if let [Update::Moved(_)] | [.., Update::StepUp(_)] = reply.updates.as_slice() {
            receive(context, replica, home, (reply, count)).await?;
            context
                .catch_up(replica, Instant::now() + LINK_COMMIT_PATIENCE)
                .await?;
            // A new home knows of no use in this cluster.
            (self.connection, self.uses) = (Some(connection), UseScan::default());
            return Ok(());
        }
        if connection.cluster != home.cluster {
            return Err("the other site answers as home".to_owned().into());
        }
        note_answer(context);
        let took_ms = context.env.clock.uptime().0.saturating_sub(asked.0);
        let round_trip_ms = took_ms.saturating_sub(reply.held_ms).max(1);
        connection.round_trip_ms = Some(
            connection
                .round_trip_ms
                .map_or(round_trip_ms, |it| it.min(round_trip_ms)),
        );
        self.uses = uses;

        let (grants, has_news) = (std::mem::take(&mut reply.grants), reply.has_news);
        let received = receive(context, replica, home, (reply, count)).await;
        take_leases(context, replica, home, &grants, asked);
        if has_news {
            // What the leader commits next may be older than these grants.
            let has_moved =
                |state: &State| state.regions().home().is_none_or(|it| it.count != count);
            let is_done =
                |state: &State| has_moved(state) && (wants_changes || !lags(state, &grants));
            until(replica, Instant::now() + LINK_STALLED_AFTER, is_done).await;
            take_leases(context, replica, home, &grants, asked);
            self.is_stalled = !replica.with_state(has_moved);
        } else {
            self.is_stalled = false;
        }
        received?;
        self.connection = Some(connection);
        Ok(())
    }
}

impl UseScan {
    fn next(&mut self, state: &State) -> Vec<(KeyId, VersionNumber, TimeMs)> {
        let (mut found, after) = (Vec::new(), self.after.take());
        if after.is_none() {
            (self.since, self.began) = (self.began, state.time());
        }
        // The uses in an outdated copy are from before the merge, which has judged them.
        let is_copied = |key: &Key| {
            let home = state.regions().home().filter(|_| key.info.is_of_home());
            let position = home.and_then(|it| it.keyrings.get(&key.info.name.keyring()));
            position.is_some_and(Position::is_complete)
        };
        for (examined, key) in (1..).zip(state.keys().list("", after.as_ref())) {
            let versions = is_copied(key).then(|| key.versions.iter());
            let versions = versions.into_iter().flatten();
            let uses = versions
                .filter_map(|(number, it)| Some((key.info.id, number, it.usage.last_use()?)));
            found.extend(
                uses.filter(|(.., at)| *at >= self.since)
                    .take(USES_REPORTED_MAX / 2),
            );
            if found.len() >= USES_REPORTED_MAX / 2 || examined >= KEYS_EXAMINED_FOR_USES {
                self.after = Some(key.info.name.clone());
                break;
            }
        }
        found
    }
}

/// The request, and the count of changes of the copy that it describes.
async fn signed(
    context: &NodeContext,
    replica: &Replica,
    asked_of: &Home,
    fill: impl FnOnce(&State, &mut Request),
) -> Result<(RenewRequest, u64), ServiceError> {
    let unsealed = context
        .signer(replica, Instant::now() + LINK_COMMIT_PATIENCE)
        .await?;
    let (mut request, keys, count, log, home) = replica.with_state(|state| {
        let (offer, keys) = context.offer(state, &unsealed)?;
        let (mut request, count) = state.request(offer.fingerprint()).map_err(Refusal::from)?;
        // The revisions of one home must not reach another.
        if request.later.epoch != asked_of.later.epoch {
            return Err(Refusal::Conflict.into());
        }
        fill(state, &mut request);
        let home = state.regions().home().cloned().unwrap_or_default();
        Ok::<_, ServiceError>((request, keys, count, LogToSign::of(state), home))
    })?;
    unsealed.check_audit_key(&log)?;
    request.checkpoint = unsealed.checkpoint(log.tree.size(), &log.tree.root());
    let request = request.encode();
    Ok((
        signed_request(&keys, &home, request.clone(), &request)?,
        count,
    ))
}

/// Commits what home has sent, unless another node has changed the copy since the request.
async fn receive(
    context: &NodeContext,
    replica: &Replica,
    home: &Home,
    (mut reply, mut count): (Reply, u64),
) -> Result<(), ServiceError> {
    if reply.updates.is_empty() {
        return Ok(());
    }
    {
        let unsealed = context.unsealed()?;
        let keys = unsealed.region_keys(home.salt(), context.config.incarnation)?;
        unsealed.unwrap_reply(&mut reply, &keys, home.cluster, home.first())?;
    }
    // If the copy has changed, `apply` refuses these updates.
    let mut left = replica
        .with_state(|state| state.updates_of(reply))
        .into_iter()
        .peekable();
    let mut received = Ok(());
    while let Some(first) = left.next() {
        let (mut bytes, mut updates) = (first.encoded_bytes(), vec![first]);
        let mut fits = |next: &Update| {
            bytes += next.encoded_bytes();
            bytes <= LINK_ENTRY_BYTES
        };
        updates.extend(std::iter::from_fn(|| left.next_if(&mut fits)));
        let is_of_keyrings = updates
            .iter()
            .all(|it| it.is_item() || matches!(it, Update::Position(..)));
        let command = Command::new(
            context.config.node,
            Body::Link(LinkEvent::Receive { count, updates }),
        );
        match commit(
            &context.replica,
            command,
            false,
            Instant::now() + LINK_COMMIT_PATIENCE,
        )
        .await?
        {
            Outcome::Written(Ok(_)) => count += 1,
            Outcome::Written(Err(Refusal::Conflict)) => break,
            // The keyring that has failed may go on in the next entry.
            Outcome::Written(Err(refusal)) if is_of_keyrings => {
                (count, received) = (count + 1, Err(refusal.into()));
                left.find(|it| matches!(it, Update::Position(..)));
            }
            Outcome::Written(Err(refusal)) => return Err(refusal.into()),
            Outcome::None
            | Outcome::Verdicts(_)
            | Outcome::BatchRefused
            | Outcome::Compared(_)
            | Outcome::EachWritten(_)
            | Outcome::EachWrittenAtHome(_)
            | Outcome::WrittenAtHome(_) => return Err(ServiceError::Outdated),
        }
    }
    received
}

/// Whether a keyring whose first copy is complete lacks a change of its grant.
fn lags(state: &State, grants: &Grants) -> bool {
    let mut keyrings = state
        .regions()
        .home()
        .into_iter()
        .flat_map(|it| &it.keyrings);
    keyrings.any(|(keyring, it)| {
        it.is_complete()
            && grants
                .get(keyring)
                .is_some_and(|(_, grant)| it.whole < grant.changed)
    })
}

fn take_leases(
    context: &NodeContext,
    replica: &Replica,
    asked_of: &Home,
    grants: &Grants,
    asked: UptimeMs,
) {
    replica.with_state(|state| {
        let Some(home) = state
            .regions()
            .home()
            .filter(|it| (it.since, it.later.epoch) == (asked_of.since, asked_of.later.epoch))
            .filter(|it| !it.has_taken_over && it.later.home_since == asked_of.later.home_since)
        else {
            return;
        };
        let mut leases = context.links.leases.write();
        leases.retain(|keyring, (copy, _)| home.copy_of(keyring) == Some(*copy));
        for (keyring, &(share, grant)) in grants {
            if let Some(position) = home.keyrings.get(keyring).filter(|it| it.share == share) {
                let copy = home.copy_of(keyring).unwrap_or(share);
                let (_, lease) = leases
                    .entry(keyring.clone())
                    .or_insert((copy, Lease::default()));
                lease.renew(grant, asked, position.whole);
            }
        }
    });
}

fn note_answer(context: &NodeContext) {
    let mut answers = context.links.answers.lock();
    *answers = (answers.0 + 1, Some(context.env.clock.now()));
}

/// Logs when the link fails, and when it works again.
fn note_problem(context: &NodeContext, problem: Option<String>) {
    let mut known = context.links.problem.lock();
    match (&*known, &problem) {
        (None, Some(problem)) => tracing::warn!(problem, "this node gets no lease from home"),
        (Some(_), None) => tracing::info!("home answers this node"),
        (None, None) | (Some(_), Some(_)) => {}
    }
    *known = problem;
}
