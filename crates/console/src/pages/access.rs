//! Access: the rules, and who may do something with a key.

use crate::call::{Call, LOCAL, ask};
use crate::error::PageError;
use crate::frame;
use crate::frame::link;
use crate::limits::{API_PAGE_MAX, ROWS_MAX};
use conclave_door_kit::Answer;
use conclave_proto::v1::{self, TestAccessResponse};
use futures::future::try_join_all;
use maud::{Markup, html};
use std::collections::BTreeSet;

/// The browser offers these. A person can type any other act.
const ACTS: &str =
    "encrypt decrypt sign verify mac agree read create rotate state export destroy access audit";

impl Call<'_> {
    pub(crate) async fn access_page(&self) -> Result<Answer, PageError> {
        let [key, principal, act] = ["key", "principal", "act"].map(|it| self.fields.get(it));
        let act = if act.is_empty() { "decrypt" } else { act };
        let rules = self.rules(key, ROWS_MAX, self.field("after")).await?;
        let next = link(
            "/access",
            [
                ("key", key),
                ("principal", principal),
                ("act", act),
                ("after", &rules.next_page_token),
            ],
        );
        let (headline, verdicts) = if key.is_empty() {
            (
                html! { "The rules say who may do what. " em { "A denial always wins." } },
                html! {},
            )
        } else {
            self.verdicts(key, principal, act).await?
        };
        let main = html! {
            h1 { (headline) }
            form.fields {
                (frame::input("Who", "principal", principal, "anybody"))
                label { "Permission" input name="act" value=(act) list="acts" autocapitalize="none"; }
                datalist #acts { @for act in ACTS.split(' ') { option value=(act) {} } }
                label.wide { "Key or keyring" input name="key" value=(key) required autocapitalize="none" spellcheck="false"; }
                button { "Test" }
            }
            (verdicts)
            section {
                h2 { @if key.is_empty() { "The rules that you may see" } @else { "The rules that reach this keyring, as far as you may see them" } }
                ul.rules { @for rule in &rules.rules { li { code { (frame::visible(&rule.text)) } } } }
                @if rules.rules.is_empty() { p { "There are none." } }
                @if !rules.next_page_token.is_empty() { p { a rel="next" href=(next) { "Next page" } } }
            }
            section {
                h2 { "Change" }
                form.fields action="/access/edit" {
                    label.wide { "The rules on this keyring, or on *" input name="keyring" value=[key.split('/').next()] required autocapitalize="none" spellcheck="false"; }
                    button { "Edit the rules" }
                }
                p { a href="/access/credentials" { "Credentials of programs" } }
            }
        };
        self.page("Access", "/access", &main)
    }

    pub(super) async fn rules(
        &self,
        key: &str,
        page_size: u32,
        page_token: String,
    ) -> Result<v1::ListRulesResponse, PageError> {
        let keyring = key.split('/').next().unwrap_or_default().to_owned();
        Ok(ask!(self.access.list_rules(v1::ListRulesRequest {
            keyring,
            principal: String::new(),
            page_size,
            page_token,
            consistency: LOCAL,
            wait_for_regions: false
        }))?)
    }

    /// Tests one principal, or all that an `allow` rule names. Returns the headline, and a table.
    async fn verdicts(
        &self,
        key: &str,
        principal: &str,
        act: &str,
    ) -> Result<(Markup, Markup), PageError> {
        let listed = self.rules(key, API_PAGE_MAX, String::new()).await?;
        let allowed = listed
            .rules
            .iter()
            .filter_map(|it| it.text.strip_prefix("allow ")?.split(' ').next());
        let mut names: BTreeSet<_> = if principal.is_empty() {
            allowed.chain([self.me]).collect()
        } else {
            [principal].into()
        };
        let is_for_everybody = principal.is_empty() && names.remove("*");
        // The revision is 0 if this person sees only a part of the rules.
        let is_partial = principal.is_empty()
            && (listed.revision == 0
                || names.len() > ROWS_MAX as usize
                || !listed.next_page_token.is_empty());
        let test = async |name: &str| {
            let request = v1::TestAccessRequest {
                principal: name.to_owned(),
                act: act.to_owned(),
                key: key.to_owned(),
                ..Default::default()
            };
            ask!(self.access.test_access(request))
        };
        let tests: Vec<_> = names
            .iter()
            .take(ROWS_MAX as usize)
            .map(|it| test(it))
            .collect();
        let mut verdicts: Vec<(&str, TestAccessResponse)> = names
            .iter()
            .copied()
            .zip(try_join_all(tests).await?)
            .collect();
        verdicts.sort_by_key(|(_, it)| !it.allowed);
        let may = verdicts.iter().filter(|(_, it)| it.allowed).count();
        let headline = html! {
            @match (principal, may) {
                ("", _) => { "Who has the permission " code { (act) } " on " (key) "? " em { "Allowed: " (may) ". Tested: " (verdicts.len()) "." } },
                (_, 0) => { "No. " em { (principal) " lacks the permission " code { (act) } " on " (key) "." } },
                _ => { "Yes. " em { (principal) " has the permission " code { (act) } " on " (key) "." } },
            }
        };
        let table = html! {
            table {
                (frame::heads(&["Principal", "Allowed", "Why"]))
                tbody {
                    @for (name, it) in &verdicts {
                        tr {
                            th scope="row" { (name) }
                            td { (if it.allowed { frame::state("good", "Yes") } else { frame::state("none", "No") }) }
                            td.name {
                                (frame::with_code(&it.explanation))
                                @for rule in &it.restrictions { div { "limited by " code { (frame::foreign(rule)) } } }
                            }
                        }
                    }
                }
            }
            @if is_for_everybody { p.problem { "A rule for " code { "*" } " reaches this keyring. It also counts for principals that are not in this table." } }
            @if is_partial { p.problem { "This table may lack principals: you see only a part of the rules, or there are too many. Test a name." } }
            p { "The test uses your address, the present time and no context. It does not check that the key exists, or look at its state." }
        };
        Ok((headline, table))
    }
}
