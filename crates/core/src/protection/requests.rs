//! [`CustodianRequest`]: a decision that waits for the custodians' votes, or that they have just made.

use super::REQUEST_ROW;
use super::decision::Decision;
use super::ending::Ending;
use crate::codec::Later;
use crate::custody::Signatures;
use crate::ids::{AuditSequence, Revision, TimeMs};
use crate::limits::{CUSTODIAN_REQUESTS_MAX, PROPOSAL_LIFE_MS, PROPOSALS_PER_PRINCIPAL_MAX};
use crate::names::PrincipalName;
use crate::refusal::ProtectionRefusal;
use crate::regions::Votes;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustodianRequest {
    pub decision: Decision,
    pub asked_by: PrincipalName,
    /// When it was asked, or decided. It counts for a day from then.
    pub at: TimeMs,
    pub votes: Votes,
    pub signatures: Signatures,
    pub is_decided: bool,
    /// The size of the audit log at the first signature. A recovery leaves later endings alone, which nobody may have seen.
    pub signed_before: Option<AuditSequence>,
    /// For a recovery: how many of its endings have become final while it waited.
    pub missed: u64,
    pub later: Later<()>,
}

impl CustodianRequest {
    pub fn counts_at(&self, now: TimeMs) -> bool {
        self.at.0.abs_diff(now.0) < PROPOSAL_LIFE_MS
    }
}

/// By the revision that has made them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests(BTreeMap<Revision, CustodianRequest>);

impl Requests {
    pub(crate) fn current(
        &self,
        now: TimeMs,
    ) -> impl DoubleEndedIterator<Item = (Revision, &CustodianRequest)> {
        let all = self.0.iter().map(|(id, request)| (*id, request));
        all.filter(move |(_, request)| request.counts_at(now))
    }

    /// Returns the id of the open request for this decision, which it makes if there is none.
    ///
    /// A principal's new request replaces their oldest without a vote. Custodians always have room, so nobody can keep them from asking.
    pub(crate) fn open(
        &mut self,
        rows: &mut Rows,
        (id, now): (Revision, TimeMs),
        (by, is_custodian): (&PrincipalName, bool),
        decision: &Decision,
    ) -> Result<Revision, ProtectionRefusal> {
        self.remove_if(rows, |_, request| !request.counts_at(now));
        let mut open = self.0.iter().filter(|(_, request)| !request.is_decided);
        if let Some((id, _)) = open.find(|(_, request)| request.decision == *decision) {
            return Ok(*id);
        }
        let own = self.0.iter().rev();
        let mut own =
            own.filter(|(_, request)| request.asked_by == *by && request.signatures.is_empty());
        if let Some((&oldest, _)) = own.nth(PROPOSALS_PER_PRINCIPAL_MAX.saturating_sub(1)) {
            self.remove_if(rows, |id, _| id == oldest);
        }
        if self.0.len() >= CUSTODIAN_REQUESTS_MAX && !is_custodian {
            return Err(ProtectionRefusal::TooManyRequests);
        }
        let request = CustodianRequest {
            decision: decision.clone(),
            asked_by: by.clone(),
            at: now,
            votes: Votes::default(),
            signatures: Signatures::new(),
            is_decided: false,
            signed_before: None,
            missed: 0,
            later: Later::default(),
        };
        self.put(rows, id, request);
        Ok(id)
    }

    pub(crate) fn put(&mut self, rows: &mut Rows, id: Revision, request: CustodianRequest) {
        rows.save(Table::Proposals, row(id), &request);
        self.0.insert(id, request);
    }

    /// Takes endings that have just become final.
    pub(crate) fn count_missed(&mut self, rows: &mut Rows, endings: &[Ending]) {
        for (id, request) in self.0.iter_mut().filter(|(_, request)| !request.is_decided) {
            let Decision::Recover(selection) = &request.decision else {
                continue;
            };
            let is_missed = |ending: &&Ending| ending.id.kind.is_told() && selection.covers(ending);
            if let count @ 1.. = endings.iter().filter(is_missed).count() {
                request.missed = request.missed.saturating_add(count as u64);
                rows.save(Table::Proposals, row(*id), &*request);
            }
        }
    }

    pub(crate) fn remove_if(
        &mut self,
        rows: &mut Rows,
        goes: impl Fn(Revision, &CustodianRequest) -> bool,
    ) {
        self.0.retain(|id, request| {
            let goes = goes(*id, request);
            if goes {
                rows.remove(Table::Proposals, row(*id));
            }
            !goes
        });
    }

    pub(super) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        let id = row.name(|name| name.strip_prefix(&REQUEST_ROW)?.try_into().ok())?;
        self.0
            .insert(Revision(u64::from_be_bytes(id)), row.value()?);
        Ok(())
    }

    pub(super) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (id, request) in &self.0 {
            sink.add(Table::Proposals, &row(*id), request);
        }
    }
}

fn row(id: Revision) -> Vec<u8> {
    [REQUEST_ROW.as_slice(), &id.0.to_be_bytes()].concat()
}
