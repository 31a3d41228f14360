//! What a node has observed, until the audit log has it: reloads, trust, certificates and failed logins. All of it is bounded, and
//! only in memory.

mod failures;
mod files;

pub(crate) use files::{delivered_events, trusted};

use crate::limits::{REPORTS_WAITING_MAX, SIGHTS_RECORDED_MAX, SIGHTS_WAITING_MAX};
use conclave_core::observations::{
    CertificateEvent, EventKind, LoginKind, Observation, ReportId, Trusted,
};
use conclave_core::{Authentication, Change, Write};
use conclave_env::{Clock, Remote};
use conclave_tls::TlsNetwork;
use failures::Failures;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::mem::{discriminant, take};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Observer {
    /// Held while reports are sent, so that they stay in order.
    pub(crate) turn: tokio::sync::Mutex<()>,
    reports: Mutex<Reports>,
    /// At the last look.
    trust: Mutex<Option<BTreeSet<Trusted>>>,
    certificates: Mutex<Certificates>,
    failures: Mutex<Option<Failures>>,
}

#[derive(Default)]
struct Reports {
    waiting: VecDeque<Write>,
    last: Option<ReportId>,
}

#[derive(Default)]
struct Certificates {
    has_new_files: bool,
    /// The event that is being recorded.
    current: Option<CertificateEvent>,
    /// From the authority, and from revocation lists. They come first, so a certificate that the authority knows is no new sight.
    delivered: VecDeque<CertificateEvent>,
    /// In DER.
    seen: BTreeSet<Vec<u8>>,
    sights_left: usize,
}

impl Observer {
    /// Numbers the report, and queues it. With `replaces`, or if too many of its kind wait, it takes the place of the last of them.
    pub(crate) fn queue(&self, mut write: Write, replaces: bool, process: impl FnOnce() -> u64) {
        let Reports { waiting, last } = &mut *self.reports.lock();
        let id = last.get_or_insert_with(|| ReportId {
            process: process(),
            number: 0,
        });
        id.number += 1;
        if let Change::Observed(report) = &mut write.change {
            report.id = *id;
        }
        let kind = observation(&write).map(discriminant);
        let is_alike = |it: &Write| observation(it).map(discriminant) == kind;
        let is_full = waiting.iter().filter(|it| is_alike(it)).count() >= REPORTS_WAITING_MAX;
        if is_full {
            tracing::warn!("too many audit records wait for a quorum: one of them is lost");
        }
        if let Some(at) = waiting
            .iter()
            .rposition(is_alike)
            .filter(|_| replaces || is_full)
        {
            waiting.remove(at);
        }
        waiting.push_back(write);
    }

    pub(crate) fn has_reports(&self) -> bool {
        !self.reports.lock().waiting.is_empty()
    }

    pub(crate) fn next_report(&self) -> Option<Write> {
        self.reports.lock().waiting.front().cloned()
    }

    pub(crate) fn end_report(&self, sent: &Write) {
        self.reports.lock().waiting.retain(|it| it != sent);
    }

    /// Calls both functions under one lock, so that no older look is reported after a newer one.
    pub(crate) fn compare_trust(
        &self,
        look: impl FnOnce() -> BTreeSet<Trusted>,
        report: impl FnOnce(Observation),
    ) {
        let mut trust = self.trust.lock();
        let all = look();
        let before = trust.replace(all.clone());
        if before.as_ref() != Some(&all) {
            let at_start = before.is_none();
            report(Observation::Trust { all, at_start });
        }
        self.certificates.lock().has_new_files = true;
    }

    /// The certificates of logins are left out: each has the record `Login`.
    pub(crate) fn note_connection(&self, remote: &Remote) {
        if let Some(Authentication::Certificate(_) | Authentication::HomeCertificate(_)) =
            remote.authentication
            && let Some(own) = remote.chain.first()
        {
            self.note_certificate(own);
        }
    }

    pub(crate) fn note_certificate(&self, der: &[u8]) {
        let seen = &mut self.certificates.lock().seen;
        if seen.len() < SIGHTS_WAITING_MAX && !seen.contains(der) {
            seen.insert(der.to_vec());
        }
    }

    /// Lets the certificates that were seen so far have their records.
    pub(crate) fn allow_sights(&self) {
        self.certificates.lock().sights_left = SIGHTS_RECORDED_MAX;
    }

    pub(crate) fn take_new_files(&self) -> bool {
        take(&mut self.certificates.lock().has_new_files)
    }

    pub(crate) fn set_delivered(&self, events: VecDeque<CertificateEvent>) {
        self.certificates.lock().delivered = events;
    }

    /// Returns the same event until [`Self::end_certificate`].
    pub(crate) fn next_certificate(&self, network: &TlsNetwork) -> Option<CertificateEvent> {
        loop {
            let der = {
                let all = &mut *self.certificates.lock();
                all.current = all.current.take().or_else(|| all.delivered.pop_front());
                if all.current.is_some() || all.sights_left == 0 {
                    return all.current.clone();
                }
                let Some(der) = all.seen.pop_first() else {
                    all.sights_left = 0;
                    return None;
                };
                der
            };
            let sight = files::sight(&der, network);
            self.certificates.lock().current = sight;
        }
    }

    pub(crate) fn count_record(&self, event: &CertificateEvent) {
        let left = &mut self.certificates.lock().sights_left;
        *left = left.saturating_sub(usize::from(event.kind == EventKind::Seen));
    }

    pub(crate) fn end_certificate(&self) {
        self.certificates.lock().current = None;
    }

    pub(crate) fn note_failure(&self, kind: LoginKind, address: &str, clock: &dyn Clock) {
        let mut failures = self.failures.lock();
        failures
            .get_or_insert_with(|| Failures::new(clock.now()))
            .add(kind, address);
    }

    /// `None` also while the previous summary waits for a quorum. The node then goes on counting.
    pub(crate) fn take_failures(&self, age: Duration) -> Option<Observation> {
        let is_summary =
            |it: &Write| matches!(observation(it), Some(Observation::FailedLogins { .. }));
        if self.reports.lock().waiting.iter().any(is_summary) {
            return None;
        }
        let due = self.failures.lock().take_if(|it| it.age() >= age);
        due.map(Failures::into_summary)
    }
}

fn observation(write: &Write) -> Option<&Observation> {
    let Change::Observed(report) = &write.change else {
        return None;
    };
    Some(&report.observation)
}
