//! Inventory: how much use falls on keys that a quantum computer breaks, and whose use it is.

use crate::call::{Call, LOCAL, ask};
use crate::error::PageError;
use crate::frame;
use crate::limits::{API_PAGE_MAX, KEY_CALLS_MAX, RECORDS_EXAMINED_MAX, ROWS_MAX};
use conclave_door_kit::Answer;
use conclave_evidence::words::count;
use conclave_proto::inventory::{Totals, is_use};
use conclave_proto::v1;
use maud::html;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The names of keys, by their ids.
type Names = BTreeMap<Vec<u8>, String>;

impl Call<'_> {
    pub(crate) async fn inventory_page(&self) -> Result<Answer, PageError> {
        let (mut totals, mut classical, mut token) =
            (Totals::default(), Names::new(), String::new());
        for _ in 0..KEY_CALLS_MAX {
            let page = ask!(self.keys.list_keys(v1::ListKeysRequest {
                page_size: API_PAGE_MAX,
                page_token: token,
                consistency: LOCAL,
                ..Default::default()
            }))?;
            classical.extend(
                page.keys
                    .into_iter()
                    .filter(|it| totals.add(it))
                    .map(|it| (it.key_id, it.name)),
            );
            token = page.next_page_token;
            if token.is_empty() {
                break;
            }
        }
        let (callers, percent) = (
            self.callers_of(&classical).await.ok(),
            totals.classical_percent(),
        );
        let main = html! {
            h1 { (percent) " % of all uses are of keys that a quantum computer breaks." }
            svg.share viewBox="0 0 100 1" preserveAspectRatio="none" aria-hidden="true" { rect width=(percent) height="1" {} }
            p {
                "These are " (totals.classical_keys) " of the " (count(totals.keys, "key")) " that you may read."
                @if !token.is_empty() { " There are more keys than this page counts: run " code { "conclave inventory" } "." }
            }
            h2 { "Callers who must move" }
            @match callers.as_deref() {
                None => p { "This needs the permission " code { "audit" } " on all keyrings." },
                Some([]) => p { "The latest " (count(RECORDS_EXAMINED_MAX, "audit record")) " show none." },
                Some(callers) => table {
                    (frame::heads(&["Caller", "Key", "Recent uses"]))
                    tbody {
                        @for ((caller, key), uses) in callers.iter().take(ROWS_MAX as usize) {
                            tr { th scope="row" { (caller) } td { (frame::key_link(key)) } td { (uses) } }
                        }
                    }
                },
            }
        };
        self.page("Inventory", "/keys", &main)
    }

    /// The uses of each principal and key in the latest records, the most first.
    async fn callers_of<'a>(
        &self,
        keys: &'a Names,
    ) -> Result<Vec<((String, &'a str), u64)>, PageError> {
        let page = async |start| {
            ask!(self.audit.list(v1::ListAuditRequest {
                start,
                page_size: API_PAGE_MAX,
                consistency: LOCAL,
                ..Default::default()
            }))
        };
        let end = page(u64::MAX).await?.size;
        let (mut start, mut uses) = (
            end.saturating_sub(RECORDS_EXAMINED_MAX),
            BTreeMap::<_, u64>::new(),
        );
        while start < end {
            let found = page(start).await?;
            for record in found
                .entries
                .into_iter()
                .filter_map(|it| it.record)
                .filter(is_use)
            {
                if let Some(key) = keys.get(&record.key_id) {
                    *uses.entry((record.principal, key.as_str())).or_default() +=
                        u64::from(record.count);
                }
            }
            start = found.next.max(start + 1);
        }
        let mut uses = Vec::from_iter(uses);
        uses.sort_by_key(|it| Reverse(it.1));
        Ok(uses)
    }
}
