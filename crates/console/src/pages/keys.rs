//! Keys: a search, and one page of what it finds.

use super::algorithms::algorithm_of;
use super::key::{last_use, state_of};
use crate::call::{Call, LOCAL, ask};
use crate::error::PageError;
use crate::frame;
use crate::frame::link;
use crate::limits::{KEY_CALLS_MAX, ROWS_MAX};
use conclave_door_kit::Answer;
use conclave_evidence::words::count;
use conclave_proto::v1;
use maud::html;

impl Call<'_> {
    pub(crate) async fn keys_page(&self) -> Result<Answer, PageError> {
        let (wanted, mut token, mut keys) =
            (self.fields.get("find"), self.field("after"), Vec::new());
        let is_first = token.is_empty();
        let mut request = v1::ListKeysRequest {
            page_size: ROWS_MAX,
            consistency: LOCAL,
            ..Default::default()
        };
        // No name has an equals sign.
        match wanted.split_once('=') {
            Some((name, value)) => request.labels.push(v1::LabelFilter {
                name: name.trim().to_owned(),
                value: Some(value.trim().to_owned()),
            }),
            None => wanted.clone_into(&mut request.name_part),
        }
        for _ in 0..KEY_CALLS_MAX {
            let page = ask!(self.keys.list_keys(v1::ListKeysRequest {
                page_token: token,
                ..request.clone()
            }))?;
            request.page_size = request
                .page_size
                .saturating_sub(u32::try_from(page.keys.len()).unwrap_or(u32::MAX));
            keys.extend(page.keys);
            token = page.next_page_token;
            if token.is_empty() || request.page_size == 0 {
                break;
            }
        }
        let main = html! {
            h1 {
                @match (keys.len(), is_first) {
                    (0, _) if !token.is_empty() => "No key found so far.",
                    (0, true) => "No key found.",
                    (0, false) => "No more keys.",
                    (found, _) => { (count(found, if is_first { "key" } else { "more key" })) "." },
                }
                @if !token.is_empty() { " " em { "The search continues on the next page." } }
            }
            form.fields role="search" {
                label.wide { "A part of the name, or a label as in team=cards" input type="search" name="find" value=(wanted) autocapitalize="none"; }
                button { "Find" }
            }
            @if keys.is_empty() && token.is_empty() { p { "You see only the keys that a rule lets you read." } }
            @if !keys.is_empty() {
                table {
                    (frame::heads(&["Key", "State", "Algorithm", "Last use"]))
                    tbody {
                        @for it in &keys {
                            tr {
                                th scope="row" { (frame::key_link(&it.name)) }
                                td { (state_of(it.state())) }
                                td { (algorithm_of(it)) }
                                td { (last_use(it).map_or_else(|| "never used".to_owned(), |it| self.ago(&it))) }
                            }
                        }
                    }
                }
            }
            @if !token.is_empty() { p { a rel="next" href=(link("/keys", [("find", wanted), ("after", &token)])) { "Next page" } } }
            p.actions { a.button href="/keys/new" { "Create a key" } a href="/inventory" { "Which keys does a quantum computer break?" } }
        };
        self.page("Keys", "/keys", &main)
    }
}
