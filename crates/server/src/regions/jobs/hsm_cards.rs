//! Puts the public side of the HSM KEK into the state of a cluster that has regions or a home. In a region, it also exchanges HSM cards
//! with home (docs/adr/0080).

use super::home_connection::{Connection, Problem, signed_request};
use crate::commit::commit;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{HSM_CARD_INTERVAL, LINK_COMMIT_PATIENCE, LINK_CONNECT_MAX, TICK_INTERVAL};
use crate::regions::waiting::until;
use crate::stopping::{pause, stopped};
use conclave_core::custody::{HsmExchange, HsmKeks, HsmNews, HsmReceiver};
use conclave_core::regions::{Home, LinkEvent};
use conclave_core::{Body, Command, Feature, Fingerprint, Later, State};
use conclave_raft::Replica;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

pub(crate) async fn exchange_cards(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let (mut job, mut rest) = (Job::default(), TICK_INTERVAL);
    while pause(&mut stopping, rest).await {
        let turn = tokio::select! {
            biased;
            () = stopped(stopping.clone()) => return,
            turn = Box::pin(job.turn(&context)) => turn,
        };
        rest = turn.unwrap_or_else(|problem| {
            // The status of the link shows why home does not answer. A home of an earlier release does not know this call.
            tracing::debug!(problem.text, "no HSM cards were exchanged");
            HSM_CARD_INTERVAL
        });
    }
}

#[derive(Default)]
struct Job {
    /// A node says this once. Otherwise nodes with different devices would contradict each other for ever.
    said: Option<HsmReceiver>,
    connection: Option<Connection>,
    connections_opened: usize,
    /// The KEKs for which this node has logged a warning.
    failed_trials: BTreeSet<Fingerprint>,
}

impl Job {
    /// Returns how long to rest.
    async fn turn(&mut self, context: &NodeContext) -> Result<Duration, Problem> {
        let replica = context.replica.get()?;
        let look = |state: &State| {
            let regions = state.regions();
            let is_alone = regions.home().is_none() && regions.links().is_empty();
            let followed = regions.home().filter(|it| !it.has_taken_over);
            let keks = state.custodians().hsm_keks();
            let is_needed =
                (!is_alone || keks.own.is_some()) && state.has(Feature::HsmKeysInRegions);
            is_needed.then(|| (keks.clone(), followed.cloned()))
        };
        let (Some((keks, home)), Ok(unsealed)) = (replica.with_state(look), context.unsealed())
        else {
            self.connection = None;
            return Ok(TICK_INTERVAL);
        };
        unsealed.name_own_hsm_kek(keks.own_fingerprint());
        let receiver = unsealed.hsm_receiver();
        drop(unsealed);
        if let Some(own) = receiver.filter(|it| self.said.as_ref() != Some(it)) {
            if keks.own.as_ref() != Some(&own) {
                tell(context, &replica, HsmNews::Own(own.clone())).await?;
            }
            self.said = Some(own);
            return Ok(Duration::ZERO);
        }
        // Before the exchange, so that home hears of a taken KEK and of its trial at once.
        if let Some(news) = self.next_trial(context, &keks, home.as_ref()).await {
            tell(context, &replica, news).await?;
            // A state that has refused the news must not make this job spin.
            if replica.with_state(|state| *state.custodians().hsm_keks() != keks) {
                return Ok(Duration::ZERO);
            }
        }
        let Some(home) = home.filter(|_| keks.own.is_some()) else {
            self.connection = None;
            return Ok(TICK_INTERVAL);
        };
        // A node that lags must not tell home that the region lacks a KEK.
        context
            .catch_up(&replica, Instant::now() + LINK_COMMIT_PATIENCE)
            .await?;
        let has_changed = |state: &State| *state.custodians().hsm_keks() != keks;
        if !replica.with_state(has_changed) {
            self.exchange(context, &replica, &home, &keks).await?;
        }
        // Home must hear at once that this region has taken a KEK.
        until(&replica, Instant::now() + HSM_CARD_INTERVAL, has_changed).await;
        Ok(Duration::ZERO)
    }

    /// Home makes a trial for each of its KEKs. A region repeats home's trials, and notes those with the same result.
    async fn next_trial(
        &mut self,
        context: &NodeContext,
        keks: &HsmKeks,
        home: Option<&Home>,
    ) -> Option<HsmNews> {
        let is_known = context.level().is_ok_and(|it| it.has(Feature::Merges));
        let unsealed = context.unsealed().ok().filter(|_| is_known)?;
        let usable: Vec<_> = keks.all().filter(|it| unsealed.has_hsm_kek(*it)).collect();
        for kek in usable {
            let ours = keks.later.trials.get(&kek);
            let theirs = home.and_then(|it| keks.sites.get(&it.cluster)?.later.trials.get(&kek));
            let is_due = match home {
                Some(_) => theirs.is_some() && theirs != ours,
                None => ours.is_none(),
            };
            if !is_due {
                continue;
            }
            let wrapped = theirs.map(|it| it.wrapped.clone());
            let problem = match unsealed.hsm_trial(kek, wrapped).await {
                Ok(Some(trial)) if theirs.is_none_or(|it| *it == trial) => {
                    return Some(HsmNews::Trial(kek, trial));
                }
                Ok(Some(_)) => "the result differs from home's".to_owned(),
                Ok(None) => return None,
                Err(error) => error.to_string(),
            };
            if self.failed_trials.insert(kek) {
                tracing::warn!(%kek, problem, "the HSM has failed with a trial key, so keys of protection HSM cannot be shared");
            }
        }
        None
    }

    async fn exchange(
        &mut self,
        context: &NodeContext,
        replica: &Replica,
        home: &Home,
        keks: &HsmKeks,
    ) -> Result<(), Problem> {
        let unsealed = context.unsealed()?;
        let (offer, signer) = replica.with_state(|state| context.offer(state, &unsealed))?;
        drop(unsealed);
        let (known, mut card) = (keks.sites.get(&home.cluster), keks.card_for(home.cluster));
        // A home that has sent no trial may be unable to read one.
        if let Some(card) = &mut card
            && known.is_none_or(|it| it.later.trials.is_empty())
        {
            card.later.trials.clear();
        }
        let request = HsmExchange {
            link: offer.fingerprint(),
            card,
            later: Later::default(),
        }
        .encode();
        let message = HsmExchange::signed_form(&request);
        let request = signed_request(&signer, home, request, &message)?;
        drop(signer);
        let mut connection = self.connect(context, home).await?;
        let patience = LINK_CONNECT_MAX + LINK_COMMIT_PATIENCE;
        let reply = timeout(patience, connection.exchange_hsm_cards(request)).await;
        let reply = reply.map_err(|_| "no answer in time".to_owned())??;
        self.connection = Some(connection);
        let Some(card) = reply.card.filter(|it| Some(it) != known) else {
            return Ok(());
        };
        let news = Some(HsmNews::Card(home.cluster, card)).filter(HsmNews::is_bounded);
        let news = news.ok_or_else(|| "home has sent too much".to_owned())?;
        Ok(tell(context, replica, news).await?)
    }

    /// After a failure, it takes the next address.
    async fn connect(&mut self, context: &NodeContext, home: &Home) -> Result<Connection, Problem> {
        let open = self.connection.take();
        if let Some(open) = open.filter(|it| it.leads_to(home.cluster, &home.web)) {
            return Ok(open);
        }
        self.connections_opened += 1;
        Connection::open_any(context, (home.cluster, &home.web), self.connections_opened).await
    }
}

async fn tell(context: &NodeContext, replica: &Replica, news: HsmNews) -> Result<(), ServiceError> {
    let event = LinkEvent::HsmKeks(news.into());
    let command = Command::new(context.config.node, Body::Link(event));
    let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
    commit(&context.replica, command, false, deadline).await?;
    context.catch_up(replica, deadline).await.map(drop)
}
