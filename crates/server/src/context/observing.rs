//! The ways in which a node notes reloads, trust, certificates and failed logins, and commits their audit records. Nothing waits for
//! these records for long: a reload may be what brings the quorum back.

use super::NodeContext;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::{RELOAD_RECORD_MAX, SHORT_RECORD_MAX};
use crate::observer::{delivered_events, trusted};
use conclave_core::members::Seat;
use conclave_core::observations::{CertificateEvent, LoginKind, Observation, Report, ReportId};
use conclave_core::{Actor, Change, Feature, Later, RequestId, State, Write};
use conclave_env::network::Port;
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{block_in_place, yield_now};
use tokio::time::{Instant, timeout};
use tonic::Code;

impl NodeContext {
    /// Records that this node has read its configuration again.
    pub async fn record_reload(&self, caller: Option<&Caller>, changed: &[&str]) {
        let changed = changed.iter().map(|it| (*it).to_owned()).collect();
        self.observe(caller, Observation::Reload { changed });
        self.look_at_trust();
        self.observer.allow_sights();
        if !self.send_reports_within(RELOAD_RECORD_MAX).await {
            tracing::warn!("the audit record of the reload waits for a quorum");
        }
    }

    /// Records what the authority has just installed and reported.
    pub(crate) async fn record_visit(&self, patience: Duration) {
        self.look_at_trust();
        self.observer.allow_sights();
        self.send_reports_within(patience.min(SHORT_RECORD_MAX))
            .await;
    }

    /// Queues a record. Below level 4 there is none, but the newest trust waits for this level.
    pub fn observe(&self, caller: Option<&Caller>, observation: Observation) {
        let is_early = self.level().is_ok_and(|it| !it.has(Feature::Observations));
        if is_early && !matches!(observation, Observation::Trust { .. }) {
            return;
        }
        let write = self.report(caller, observation);
        self.observer.queue(write, is_early, || {
            u64::from_be_bytes(self.env.entropy.draw())
        });
    }

    pub(crate) fn look_at_trust(&self) {
        let Ok(host) = self.host() else { return };
        let network = host.certificates().network();
        self.observer.note_certificate(&network.certificate());
        block_in_place(|| {
            self.observer.compare_trust(
                || trusted(network, &self.settings()),
                |change| self.observe(None, change),
            );
        });
    }

    /// Counts the error if it says that the caller's proof is wrong, has ended, or names nobody.
    pub(crate) fn note_login(&self, kind: LoginKind, address: &str, error: &ServiceError) {
        if error.code() == Code::Unauthenticated || matches!(error, ServiceError::Login(_)) {
            self.observer.note_failure(kind, address, &*self.env.clock);
        }
    }

    pub(crate) fn count_refused_certificates(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        let count = move |port, address: &str| {
            let kind = match port {
                Port::Peer => LoginKind::PeerCertificate,
                Port::Api => LoginKind::ApiCertificate,
                Port::Kmip => LoginKind::KmipCertificate,
                Port::Web | Port::Console => LoginKind::WebCertificate,
            };
            if let Some(context) = weak.upgrade() {
                context
                    .observer
                    .note_failure(kind, address, &*context.env.clock);
            }
        };
        self.env
            .network
            .report_refused_certificates(Arc::new(count));
    }

    /// Queues a summary, if the first failure is at least this old.
    pub(crate) fn sum_up_failures(&self, age: Duration) {
        if let Some(summary) = self.observer.take_failures(age) {
            self.observe(None, summary);
        }
    }

    /// `false` if some records still wait.
    pub(crate) async fn send_reports_within(&self, time: Duration) -> bool {
        matches!(timeout(time, self.send_reports()).await, Ok(Ok(())))
    }

    /// Commits all that waits, one record at a time. It can be cancelled, and begin again: `apply` recognises a repeated report.
    pub(crate) async fn send_reports(&self) -> Result<(), ServiceError> {
        let _turn = self.observer.turn.lock().await;
        let replica = self.replica.get()?;
        let takes_reports = |state: &State| {
            let seat = state.members().seats().get(&self.config.node);
            state.has(Feature::Observations) && seat.is_some_and(Seat::has_joined)
        };
        while replica.with_state(takes_reports) {
            if let Some(write) = self.observer.next_report() {
                self.send_report(write.clone()).await?;
                self.observer.end_report(&write);
            } else if let Some(event) = self.next_certificate() {
                if !replica.with_state(|state| state.observations().has(&event)) {
                    let write = self.report(None, Observation::Certificate(event.clone()));
                    self.send_report(write).await?;
                    self.observer.count_record(&event);
                }
                self.observer.end_certificate();
                yield_now().await;
            } else {
                break;
            }
        }
        Ok(())
    }

    fn next_certificate(&self) -> Option<CertificateEvent> {
        let store = self.host().ok()?.certificates();
        if self.observer.take_new_files() {
            let events = block_in_place(|| delivered_events(store));
            self.observer.set_delivered(events);
        }
        self.observer.next_certificate(store.network())
    }

    async fn send_report(&self, write: Write) -> Result<(), ServiceError> {
        let deadline = Instant::now() + RELOAD_RECORD_MAX;
        match self.propose_write(write, deadline).boxed().await {
            // The log has the record already, or a record of the refusal.
            Ok(_) | Err(ServiceError::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn report(&self, caller: Option<&Caller>, observation: Observation) -> Write {
        let change = Change::Observed(Box::new(Report {
            id: ReportId::default(),
            at: self.env.clock.now(),
            observation,
            later: Later::default(),
        }));
        match caller {
            Some(caller) => caller.write(change),
            None => Write {
                request: RequestId(self.env.entropy.draw()),
                attempt: 0,
                actor: Actor::Node,
                source: String::new(),
                change,
                later: Later::default(),
            },
        }
    }
}
