//! Audit: the newest records that match a filter. The log has no index, so a page examines a bounded part of it.

use crate::call::{Call, LOCAL, ask};
use crate::error::PageError;
use crate::frame;
use crate::frame::link;
use crate::limits::{API_PAGE_MAX, RECORDS_EXAMINED_MAX, ROWS_MAX};
use conclave_door_kit::Answer;
use conclave_evidence::Scope;
use conclave_evidence::words::{self, count, number};
use conclave_proto::store::v1::{AuditRecord, Outcome};
use conclave_proto::v1;
use maud::{Markup, html};
use prost::Message as _;
use std::ops::Range;
use tonic::Code;

const FIELDS: [&str; 5] = ["key", "principal", "from", "to", "outcome"];
const OUTCOMES: [(&str, &str); 4] = [
    ("", "any"),
    ("done", "done"),
    ("denied", "denied"),
    ("failed", "failed"),
];
/// No log is this long, so a list from here returns only the size.
const BEYOND: u64 = 1 << 62;

/// The audit log, as far as this person may read it.
pub(super) struct Log<'a> {
    call: &'a Call<'a>,
    /// Empty for the whole log.
    keyring: &'a str,
    pub(super) size: u64,
}

struct Filter<'a> {
    /// A key, an alias or a keyring.
    key: &'a str,
    principal: &'a str,
    times_ms: Range<u64>,
    outcome: &'a str,
}

impl Call<'_> {
    /// If the person may not read the whole log, opens the part about the keyring of `key`.
    pub(super) async fn log<'a>(&'a self, key: &'a str) -> Result<Log<'a>, PageError> {
        let (mut log, keyring) = (
            Log {
                call: self,
                keyring: "",
                size: 0,
            },
            key.split('/').next().unwrap_or_default(),
        );
        let mut found = log.page(BEYOND..BEYOND + 1).await;
        if found
            .as_ref()
            .is_err_and(|it| it.code() == Code::PermissionDenied)
            && !keyring.is_empty()
        {
            log.keyring = keyring;
            found = log.page(BEYOND..BEYOND + 1).await;
        }
        Ok(Log {
            size: found?.size,
            ..log
        })
    }

    pub(crate) async fn audit_page(&self) -> Result<Answer, PageError> {
        let [key, principal, from, to, outcome] = FIELDS.map(|it| self.fields.get(it));
        let (from_ms, until_ms) = (
            self.fields.parse("from", Scope::parse_from)?,
            self.fields.parse("to", Scope::parse_to)?,
        );
        let filter = Filter {
            key,
            principal,
            times_ms: from_ms.unwrap_or(0)..until_ms.unwrap_or(u64::MAX),
            outcome,
        };
        let before = self.fields.parse("before", |it| {
            it.parse::<u64>()
                .map_err(|_| "it must be the number of a record")
        })?;
        let form = html! {
            form.fields role="search" {
                (frame::input("Key or keyring", "key", key, ""))
                (frame::input("Principal", "principal", principal, ""))
                (frame::input("From (UTC)", "from", from, "2030-01-31"))
                (frame::input("To", "to", to, "2030-01-31T09:00:00Z"))
                (frame::select("Outcome", "outcome", outcome, OUTCOMES))
                button { "Filter" }
            }
        };
        let log = match self.log(key).await {
            Err(PageError::Refused(status))
                if status.code() == Code::PermissionDenied && key.is_empty() =>
            {
                let main = html! { h1 { "You may not read the whole log. " em { "Name a keyring that you audit." } } (form) };
                return self.page("Audit", "/audit", &main);
            }
            log => log?,
        };
        let end = match (before, until_ms) {
            (Some(before), _) => before.min(log.size),
            (None, Some(until_ms)) if log.keyring.is_empty() => log.first_since(until_ms).await?,
            (None, _) => log.size,
        };
        let (records, start) = log.search(&filter, end).await?;
        let (is_live, older) = (before.is_none() && until_ms.is_none(), start.to_string());
        let older = link(
            "/audit",
            FIELDS
                .into_iter()
                .map(|it| (it, self.fields.get(it)))
                .chain([("before", older.as_str())]),
        );
        let others = self.other_logs(&self.regions().await?);
        let main = html! {
            div #headline data-live[is_live] { h1 { "The log has " (count(log.size, "record")) ". " em { "Each can be proved." } } (others) }
            (form)
            @if is_live { (frame::live_switch()) }
            div #records data-live[is_live] {
                @if records.is_empty() {
                    p.lead { "No record matches" @if start > 0 { " among the records " (number(start)) " to " (number(end - 1)) } "." }
                } @else {
                    table { (frame::heads(&["Record", "Time (UTC)", "Who", "What", "Key", "Outcome"])) tbody { @for it in &records { (row(it)) } } }
                }
                @if start > 0 { p { a rel="next" href=(older) { "Look before record " (number(start)) } } }
            }
        };
        self.page("Audit", "/audit", &main)
    }
}

impl Log<'_> {
    /// The records of this range that the person may see.
    pub(super) async fn read(&self, range: Range<u64>) -> Result<Vec<AuditRecord>, PageError> {
        let (mut records, mut next) = (Vec::new(), range.start);
        while next < range.end {
            let page = self.page(next..range.end).await?;
            let entries = page.entries.iter().filter(|it| it.sequence < range.end);
            records.extend(
                entries.map(|it| AuditRecord::decode(it.leaf.as_slice()).unwrap_or_default()),
            );
            next = if page.next > next {
                page.next
            } else {
                range.end
            };
        }
        Ok(records)
    }

    /// The newest records before `end` that match. Also returns where the next search must end, or 0 if nothing is left.
    async fn search(
        &self,
        filter: &Filter<'_>,
        end: u64,
    ) -> Result<(Vec<AuditRecord>, u64), PageError> {
        let (mut found, mut start, mut step) = (Vec::new(), end, ROWS_MAX);
        while start > end.saturating_sub(RECORDS_EXAMINED_MAX) {
            let range = start.saturating_sub(step.into())..start;
            (start, step) = (range.start, API_PAGE_MAX);
            for record in self.read(range).await?.into_iter().rev() {
                let (number, time_ms) = (record.sequence, record.time_ms);
                // Before a correction, times can be later again.
                let is_over = time_ms < filter.times_ms.start && record.operation != "CorrectTime";
                found.extend(filter.takes(&record).then_some(record));
                if is_over || found.len() == ROWS_MAX as usize {
                    return Ok((found, if is_over { 0 } else { number }));
                }
            }
        }
        Ok((found, start))
    }

    /// The number of the first record at this time or later.
    async fn first_since(&self, time_ms: u64) -> Result<u64, PageError> {
        let mut range = 0..self.size;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            if self
                .read(middle..middle + 1)
                .await?
                .first()
                .is_some_and(|it| it.time_ms < time_ms)
            {
                range.start = middle + 1;
            } else {
                range.end = middle;
            }
        }
        Ok(range.start)
    }

    async fn page(&self, range: Range<u64>) -> Result<v1::ListAuditResponse, tonic::Status> {
        let (call, wanted) = (
            self.call,
            u32::try_from(range.end - range.start).unwrap_or(u32::MAX),
        );
        ask!(call.audit.list(v1::ListAuditRequest {
            start: range.start,
            page_size: wanted.min(API_PAGE_MAX),
            consistency: LOCAL,
            keyring: self.keyring.to_owned(),
            only_leaves: self.keyring.is_empty(),
            newest: false,
        }))
    }
}

impl Filter<'_> {
    fn takes(&self, it: &AuditRecord) -> bool {
        let is_wanted =
            |name: &&String| *name == self.key || name.split('/').next() == Some(self.key);
        (self.key.is_empty()
            || [&it.key, &it.alias, &it.destination_key, &it.keyring]
                .iter()
                .any(is_wanted))
            && (self.principal.is_empty() || it.principal == self.principal)
            && self.times_ms.contains(&it.time_ms)
            && (self.outcome.is_empty() || words::outcome(&it.into()).starts_with(self.outcome))
    }
}

pub(super) fn outcome_of(it: &AuditRecord) -> Markup {
    match it.outcome() {
        Outcome::Allowed => frame::state("good", "done"),
        Outcome::Denied => html! { (frame::state("bad", "denied")) " " small { (it.reason) } },
        Outcome::Failed | Outcome::Unspecified => {
            html! { (frame::state("warn", "failed")) " " small { (it.reason) } }
        }
    }
}

fn row(it: &AuditRecord) -> Markup {
    html! {
        tr {
            th scope="row" { a href={ "/audit/" (it.sequence) } { (number(it.sequence)) } }
            td.time { (words::moment(it.time_ms)) }
            td { @if it.principal.is_empty() { "node " (it.node_id) } @else { (it.principal) } }
            td.ink { (it.operation) @if it.count > 1 { " × " (it.count) } }
            td.name { (words::key(&it.into())) }
            td { (outcome_of(it)) }
        }
    }
}
