//! Approvals: the changes that wait, and the page on which a person signs one.

use crate::call::{Call, ask};
use crate::entrance::passkey_button;
use crate::error::PageError;
use crate::limits::{API_PAGE_MAX, ROWS_MAX};
use crate::{frame, reply, rule_text};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::{Answer, has_reason};
use conclave_evidence::words;
use conclave_proto::Reason;
use conclave_proto::store::v1::ApprovalSignature;
use conclave_proto::v1::{self, Proposal};
use maud::{Markup, html};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// The lines of a statement before its acts.
const HEADING_LINES: usize = 3;

impl Call<'_> {
    /// Those that are not void.
    pub(super) async fn proposals(&self) -> Result<Vec<Proposal>, PageError> {
        let mut all: Vec<Proposal> = Vec::new();
        loop {
            let start = all.last().map_or(0, |it| it.proposal_id.saturating_add(1));
            let page = ask!(self.access.list_proposals(v1::ListProposalsRequest {
                start,
                page_size: API_PAGE_MAX
            }))?
            .proposals;
            if page.is_empty() {
                all.retain(|it| it.void_because.is_empty());
                return Ok(all);
            }
            // Lists need only the first act, and statements can be long.
            all.extend(page.into_iter().map(|it| Proposal {
                statement: act_of(&it),
                ..it
            }));
        }
    }

    pub(super) fn waits_for_me(&self, it: &Proposal) -> bool {
        it.requester != self.me
            && !it.waits_for.is_empty()
            && (it.needs_another_node || !self.has_signed(it))
    }

    fn has_signed(&self, it: &Proposal) -> bool {
        it.approved_by.iter().any(|it| it == self.me)
    }

    /// Leads to the page that `next` names, or to the proposal if the change waits for approvals.
    pub(super) async fn after_change<T>(
        &self,
        changed: Result<T, tonic::Status>,
        next: impl FnOnce(T) -> String,
    ) -> Result<Answer, PageError> {
        let page = match changed {
            Err(status) if has_reason(&status, Reason::ApprovalNeeded) => {
                self.own_proposal(&status).await?
            }
            changed => next(changed?),
        };
        Ok(reply::see_other(&page))
    }

    /// The page of the proposal that this refusal is about. A repeated change gets an earlier one, so the list alone cannot tell.
    pub(super) async fn own_proposal(&self, refusal: &tonic::Status) -> Result<String, PageError> {
        let is_named = |id: u64| {
            refusal
                .message()
                .split(|it: char| !it.is_ascii_digit())
                .any(|it| it.parse() == Ok(id))
        };
        let own = self
            .proposals()
            .await?
            .into_iter()
            .rfind(|it| it.requester == self.me && is_named(it.proposal_id));
        Ok(own.map_or_else(
            || "/approvals".to_owned(),
            |it| format!("/approvals/{}", it.proposal_id),
        ))
    }

    /// Takes one of [`Self::proposals`].
    pub(super) fn proposal_item(&self, it: &Proposal) -> Markup {
        html! {
            li {
                div {
                    strong.act { (frame::foreign(&it.statement)) }
                    p { "asked for by " (it.requester) " · " (signers(it)) @if it.needs_another_node { ", but somebody must sign at a second node" } " · expires " (self.within(&it.expires_at.unwrap_or_default())) }
                }
                a.button href={ "/approvals/" (it.proposal_id) } aria-label={ "Review proposal " (it.proposal_id) } { "Review" }
            }
        }
    }

    pub(crate) async fn approvals_page(&self) -> Result<Answer, PageError> {
        let (mine, others): (Vec<_>, Vec<_>) = self
            .proposals()
            .await?
            .into_iter()
            .partition(|it| self.waits_for_me(it));
        let list = |all: &[Proposal]| html! { ul.items { @for it in all.iter().take(ROWS_MAX as usize) { (self.proposal_item(it)) } } };
        let main = html! {
            h1 {
                @match mine.len() {
                    0 => "No change waits for your signature.",
                    1 => "One change waits for your signature.",
                    all => { (all) " changes wait for your signature." },
                }
            }
            (list(&mine))
            @if !others.is_empty() { section { h2 { "You have asked for these, or have signed them" } (list(&others)) } }
        };
        self.page("Approvals", "/approvals", &main)
    }

    pub(crate) async fn proposal_page(&self, id: u64) -> Result<Answer, PageError> {
        let it = self.proposal(id).await?;
        // Without the permission `read`, an approver sees only the use of the key.
        let key = if it.key.is_empty() {
            None
        } else {
            self.key_named(&it.key).await.ok()
        };
        let main = html! {
            h1 { (it.requester) " asks to " (frame::foreign(&act_of(&it))) "." }
            section {
                h2 { "The exact text that you sign" }
                pre.command #statement { (it.statement) }
                p { "Its SHA-256 is " code { (hex::encode(Sha256::digest(&it.statement))) } "." }
            }
            @if let Some(used) = &it.key_use {
                section {
                    h2 { "What " @if key.is_some() { (frame::key_link(&it.key)) } @else { (it.key) } " protects" }
                    (self.facts(used, key.as_ref()))
                }
            }
            section {
                h2 { "Signatures" }
                p.lead { "So far, " (signers(&it)) ". The proposal expires " (self.within(&it.expires_at.unwrap_or_default())) "." }
                @for rule in &it.waits_for { p { "It waits for the rule " code { (frame::visible(rule)) } "." } }
                (self.next_step(&it).await?)
            }
        };
        self.page(&format!("Proposal {id}"), "/approvals", &main)
    }

    pub(crate) async fn answer_proposal(&self, proposal_id: u64) -> Result<Answer, PageError> {
        let request_id = self.request_id();
        if self.fields.get("act") == "withdraw" {
            ask!(self.access.withdraw_proposal(v1::WithdrawProposalRequest {
                request_id,
                proposal_id
            }))?;
            return Ok(reply::see_other("/approvals"));
        }
        let id = self.fields.bytes("id")?;
        let passkey = self
            .passkeys()
            .await?
            .into_iter()
            .find(|it| it.credential_id == id);
        let passkey = passkey
            .ok_or_else(|| {
                PageError::Input("this passkey is not yours: sign with your own".to_owned())
            })?
            .public_key;
        let signature = Some(ApprovalSignature {
            passkey,
            ..self.fields.signature()?
        });
        if !ask!(self.access.approve(v1::ApproveRequest {
            request_id,
            proposal_id,
            signature
        }))?
        .done
        {
            return Ok(reply::see_other(&format!("/approvals/{proposal_id}")));
        }
        let main = html! { h1 { "Approved. " em { "Yours was the last signature." } } p { a href="/" { "Go to the first page" } } };
        self.page("Approved", "/approvals", &main)
    }

    async fn proposal(&self, id: u64) -> Result<Proposal, PageError> {
        let mut page = ask!(self.access.list_proposals(v1::ListProposalsRequest {
            start: id,
            page_size: 1
        }))?
        .proposals;
        page.pop()
            .filter(|it| it.proposal_id == id)
            .ok_or(PageError::Missing(
                "this proposal was carried out or withdrawn, or does not ask for your approval",
            ))
    }

    async fn next_step(&self, it: &Proposal) -> Result<Markup, PageError> {
        let id = it.proposal_id;
        let by_command = frame::command(&format!("conclave approve {id} --ssh-key FILE"));
        if !it.void_because.is_empty() {
            return Ok(
                html! { p.problem { "Nobody can approve it any more: " (it.void_because) "." } },
            );
        }
        if it.requester == self.me {
            return Ok(html! {
                @if it.waits_for.is_empty() { p { "It is approved. Repeat your command." } }
                @if it.waits_for.iter().any(|rule| rule_text::requires_touch(rule)) { p { "Touch your own key on the command line:" } (by_command) }
                form method="post" { (self.once()) button.danger name="act" value="withdraw" { "Withdraw the proposal" } }
            });
        }
        let mut others = self.custody().await?;
        others
            .members
            .retain(|it| it.node_id != others.status.node_id && !it.console_url.is_empty());
        let ids = self.enrolled_for(it).await?;
        // One more signature at this node would add nothing.
        let can_sign = self.waits_for_me(it) && !(it.needs_another_node && it.only_signed_here);
        Ok(html! {
            @if it.only_signed_here && !it.waits_for.is_empty() {
                p.lead {
                    "All signatures so far come from the pages of this node, and one node could show a false text. So somebody must sign "
                    @for other in &others.members { a href={ (other.console_url) "/approvals/" (id) } { "at " (other.name) } ", or " }
                    "on the command line."
                }
            }
            @if can_sign && ids.is_empty() {
                p.problem { "No rule enrols your passkey on this keyring, so you cannot sign here. " a href="/account" { "See which rule to ask for" } "." }
            } @else if can_sign {
                form method="post" data-passkey="approve" data-domain=(self.door.site.domain) data-ids=(ids.join(" ")) {
                    (self.once())
                    (passkey_button(if self.has_signed(it) { "Sign again at this node" } else { "Sign with my passkey" }, None))
                }
            }
            @if self.waits_for_me(it) { p { "With an enrolled SSH key, type:" } (by_command) }
        })
    }

    /// The ids of this person's passkeys that count for one of the proposal's rules.
    async fn enrolled_for(&self, it: &Proposal) -> Result<Vec<String>, PageError> {
        let keyrings: BTreeSet<_> = it
            .waits_for
            .iter()
            .filter_map(|rule| rule_text::keyring(rule))
            .collect();
        let mut enrolled = Vec::new();
        for keyring in keyrings {
            let request = v1::ListRulesRequest {
                keyring: keyring.to_owned(),
                principal: self.me.to_owned(),
                page_size: API_PAGE_MAX,
                ..Default::default()
            };
            let rules = ask!(self.access.list_rules(request))?
                .rules
                .into_iter()
                .map(|it| it.text);
            enrolled.extend(rules.filter(|rule| rule_text::enrols_on(rule, keyring)));
        }
        let passkeys = self.passkeys().await?.into_iter();
        let counting =
            passkeys.filter(|key| enrolled.iter().any(|it| it.contains(&key.fingerprint)));
        Ok(counting
            .map(|it| STANDARD.encode(it.credential_id))
            .collect())
    }
}

/// The first act of a statement, and an ellipsis if it has more lines.
fn act_of(it: &Proposal) -> String {
    let mut acts = it.statement.lines().skip(HEADING_LINES);
    format!(
        "{}{}",
        acts.next().unwrap_or_default().trim(),
        if acts.next().is_some() { " …" } else { "" }
    )
}

fn signers(it: &Proposal) -> String {
    match &it.approved_by[..] {
        [] => "nobody has signed".to_owned(),
        [one] => format!("{one} has signed"),
        all => format!("{} have signed", words::list(all)),
    }
}
