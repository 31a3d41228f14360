//! Each node of a pair calls the other site, and each node of a cluster that has taken over calls the former home (docs/adr/0079).

use super::compare::compare;
use super::home_connection::{Connection, Problem, signed_request};
use super::site_proof::{sign_claim, with_site_proof};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    ANNOUNCE_INTERVAL, ANNOUNCE_URGENT_INTERVAL, ANNOUNCED_BYTES_MAX, COMPARE_PAUSE,
    COMPARE_REST_FACTOR, LINK_COMMIT_PATIENCE, TICK_INTERVAL,
};
use crate::stopping::{pause, stopped};
use conclave_core::regions::{Announcement, Home, PairEvent};
use conclave_core::{Fingerprint, State};
use conclave_raft::{Replica, Role};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tokio::time::Instant;

#[derive(Default)]
struct Announcer {
    connection: Option<Connection>,
    /// Counts the connections, to try the addresses in turn.
    dialled: usize,
    /// The digest of this cluster's contact, as the other site has it.
    contact: Option<[u8; 16]>,
    /// Before this time, a difference that the custodians can see is not computed again.
    next_comparison: Option<Instant>,
    /// The other site's fingerprint at the last comparison.
    compared: Option<Fingerprint>,
}

pub(crate) async fn announce(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let (mut announcer, mut rest) = (Announcer::default(), TICK_INTERVAL);
    while pause(&mut stopping, rest).await {
        rest = TICK_INTERVAL;
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        let found =
            replica.with_state(|it| Some((it.announcement()?, it.regions().home()?.clone())));
        let Some((announcement, home)) = found else {
            announcer = Announcer::default();
            context.links.announcing.lock().take();
            context.links.is_confirmed.store(false, Ordering::Relaxed);
            continue;
        };
        // People wait for a proposal, and there are two homes until a takeover is heard.
        let is_urgent = announcement.site.is_some() || !home.later.taken.is_empty();
        rest = if is_urgent {
            ANNOUNCE_URGENT_INTERVAL
        } else {
            ANNOUNCE_INTERVAL
        };
        let called = tokio::select! {
            biased;
            () = stopped(stopping.clone()) => return,
            called = Box::pin(announcer.call(&context, &replica, &home, announcement)) => called,
        };
        *context.links.announcing.lock() = called.err().map(|it| it.text);
    }
}

impl Announcer {
    async fn call(
        &mut self,
        context: &NodeContext,
        replica: &Replica,
        home: &Home,
        mut announcement: Announcement,
    ) -> Result<(), Problem> {
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        let unsealed = context.signer(replica, deadline).await?;
        let (offer, keys) = replica.with_state(|state| context.offer(state, &unsealed))?;
        drop(unsealed);
        sign_claim(context, replica).await?;
        announcement.link = offer.fingerprint();
        // Nodes may have different files for a moment, so one of them speaks for the standby.
        let speaks = !home.has_taken_over && replica.status().role == Role::Leader;
        let contact = speaks.then(|| replica.with_state(|state| context.contact(state)));
        announcement.contact =
            contact.filter(|it| self.contact.is_some_and(|known| known != it.digest()));
        let request = announcement.encode();
        if request.len() > ANNOUNCED_BYTES_MAX {
            self.contact = None;
            return Err(ServiceError::invalid(
                "this site's authorities and revocation lists",
                format!("may take {ANNOUNCED_BYTES_MAX} bytes in a pair: revoke with rules, or replace the authority"),
            )
            .into());
        }
        let message = Announcement::signed_form(&request);
        let request = signed_request(&keys, home, request, &message)?;
        let request = with_site_proof(context, replica, request, &message)?;

        let known = self.connection.take();
        let known = known.filter(|it| it.leads_to(home.cluster, &home.web));
        let mut connection = if let Some(connection) = known {
            connection
        } else {
            self.dialled += 1;
            Connection::open_any(context, (home.cluster, &home.web), self.dialled).await?
        };
        let (answer, yielding, counter_claim) = connection.announce(request).await?;
        if let Some(it) = counter_claim.filter(|_| replica.with_state(State::is_home_that_merges)) {
            (context.commit_news(replica, PairEvent::Countered(it.into()))).await?;
        }
        (context.links.is_confirmed).store(yielding.is_some(), Ordering::Relaxed);
        self.contact = Some(answer.contact);
        let pair = home.later.partner.as_ref().map(|it| it.id);
        let is_shown = announcement.site.is_some();
        let is_wanted =
            || replica.with_state(|it| it.wants_comparison(yielding, announcement.link));
        // A site with other keys may be restored. Custodians must not sign the difference of its earlier state.
        let other = answer.site.as_ref().map(|it| it.offer.fingerprint());
        let is_unseen = other.is_some() && other != self.compared && is_wanted();
        if !is_unseen {
            let event = PairEvent::Answered((pair, announcement.site.map(|it| it.since)), answer);
            context.commit_news(replica, event).await?;
        }

        let began = Instant::now();
        let is_due = is_unseen || !is_shown || self.next_comparison.is_none_or(|it| it <= began);
        if is_due && is_wanted() {
            compare(context, replica, &mut connection, home, (offer, &keys)).await?;
            self.compared = other.or(yielding);
            let pause = COMPARE_PAUSE.max(began.elapsed() * COMPARE_REST_FACTOR);
            self.next_comparison = Some(Instant::now() + pause);
        }
        self.connection = Some(connection);
        Ok(())
    }
}
