//! What nodes observe outside the log, and report to the audit log: reloads, trust, certificates and failed logins. The
//! state keeps only enough to record each of them once. No decision depends on it.

mod certificate;
mod report;

pub use certificate::{CertificateEvent, EventId, EventKind, Holder};
pub use report::{
    LoginKind, Observation, Report, ReportId, Trusted, TrustedKind, plain, plain_within,
};

use crate::audit::Note;
use crate::codec::Later;
use crate::ids::NodeId;
use crate::limits::RECORDED_CERTIFICATES_MAX;
use crate::members::Members;
use crate::refusal::Refusal;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use crate::shared::Shared;
use conclave_record::details::TrustChange;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The names of the rows in [`Table::Meta`] begin like this, and end with a number.
const CERTIFICATE_ROW: &[u8] = b"observed/certificate/";
const NODE_ROW: &[u8] = b"observed/node/";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observations {
    nodes: BTreeMap<NodeId, Reporter>,
    recorded: BTreeSet<EventId>,
    /// The same ids, by the numbers of their audit records.
    by_age: BTreeMap<u64, EventId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Reporter {
    last: ReportId,
    trust: BTreeSet<Trusted>,
    later: Later<()>,
}

impl Observations {
    /// Whether the event needs no record. The sight of a certificate needs none if the authority has reported the certificate.
    pub fn has(&self, event: &CertificateEvent) -> bool {
        let issued = event.holder.as_ref().map(|it| EventId::issued(&it.sha256));
        let issued = issued.filter(|_| event.kind == EventKind::Seen);
        self.recorded.contains(&event.id()) || issued.is_some_and(|it| self.recorded.contains(&it))
    }

    /// The issuances and revocations that have a record.
    pub fn reported(&self) -> impl Iterator<Item = &EventId> {
        self.recorded.iter().filter(|it| !it.is_sight())
    }

    /// The outcome is a conflict, and has no record, if the report says nothing new.
    pub(crate) fn record(
        &mut self,
        shared: &mut Shared,
        members: &Members,
        sender: NodeId,
        report: &Report,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let mut known = self.nodes.get(&sender).cloned().unwrap_or_default();
        match &report.observation {
            Observation::Certificate(event) => return self.add(shared, event),
            _ if !report.id.follows(known.last) => return Err(Refusal::Conflict),
            Observation::Reload { .. } => {}
            Observation::FailedLogins { sources, .. } => note.personal = sources.clone(),
            Observation::Trust { all, .. } if *all == known.trust => {
                return Err(Refusal::Conflict);
            }
            Observation::Trust { all, at_start } => {
                let before = std::mem::replace(&mut known.trust, all.clone());
                let change = TrustChange {
                    added: all.difference(&before).map(Trusted::details).collect(),
                    removed: before.difference(all).map(Trusted::details).collect(),
                    at_ms: report.at.0,
                    at_start: *at_start,
                };
                note.detail = change.into();
            }
        }
        known.last = report.id;
        self.forget_removed(&mut shared.rows, members);
        shared
            .rows
            .save(Table::Meta, row(NODE_ROW, sender.0), &known);
        self.nodes.insert(sender, known);
        Ok(())
    }

    pub(crate) fn is_row(name: &[u8]) -> bool {
        name.starts_with(CERTIFICATE_ROW) || name.starts_with(NODE_ROW)
    }

    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        let number = |prefix: &[u8]| {
            row.name(|name| {
                Some(u64::from_be_bytes(
                    name.strip_prefix(prefix)?.try_into().ok()?,
                ))
            })
        };
        if row.key.starts_with(NODE_ROW) {
            self.nodes.insert(NodeId(number(NODE_ROW)?), row.value()?);
        } else {
            let id = row.only_field()?;
            self.by_age.insert(number(CERTIFICATE_ROW)?, id);
            self.recorded.insert(id);
        }
        Ok(())
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (record, id) in &self.by_age {
            sink.add(
                Table::Meta,
                &row(CERTIFICATE_ROW, *record),
                &(id, Later(())),
            );
        }
        for (node, known) in &self.nodes {
            sink.add(Table::Meta, &row(NODE_ROW, node.0), known);
        }
    }

    fn add(&mut self, shared: &mut Shared, event: &CertificateEvent) -> Result<(), Refusal> {
        if self.has(event) {
            return Err(Refusal::Conflict);
        }
        if self.by_age.len() >= RECORDED_CERTIFICATES_MAX
            && let Some((record, oldest)) = self.by_age.pop_first()
        {
            self.recorded.remove(&oldest);
            shared
                .rows
                .remove(Table::Meta, row(CERTIFICATE_ROW, record));
        }
        let (record, id) = (shared.audit.tree.size(), event.id());
        self.recorded.insert(id);
        self.by_age.insert(record, id);
        shared
            .rows
            .save(Table::Meta, row(CERTIFICATE_ROW, record), &(id, Later(())));
        Ok(())
    }

    fn forget_removed(&mut self, rows: &mut Rows, members: &Members) {
        self.nodes.retain(|node, _| {
            let is_removed = members.is_removed(*node);
            if is_removed {
                rows.remove(Table::Meta, row(NODE_ROW, node.0));
            }
            !is_removed
        });
    }
}

fn row(prefix: &[u8], number: u64) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}
