//! Carries out what the custodians decide about regions, and makes a cluster require their signatures.

use super::State;
use crate::audit::Note;
use crate::custody::{Handover, HandoverKind, RequireSignatures, Signatures};
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::Fingerprint;
use crate::level::Feature;
use crate::names::{KeyringName, PrincipalName, RegionName};
use crate::refusal::{HandoverRefusal, PairRefusal, Refusal, RegionRefusal};
use crate::regions::{Ballot, Decision, Decisions, Home, Proof, Votes};
use conclave_record::AuditOperation as Op;
use conclave_types::sha256;

impl State {
    /// As the replicated state says it. Before material leaves a node, the node checks the anchor.
    pub fn requires_signatures(&self) -> bool {
        self.custody().is_some_and(|it| it.signers().is_some())
    }

    pub(super) fn approve_link(
        &mut self,
        entry: Entry,
        link: (&RegionName, Fingerprint),
        vote: (&PrincipalName, &Proof),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        self.check_no_new_shares(vote.1)?;
        let mut ballot = Ballot::new(entry, self.cluster, &self.custodians, vote, note);
        self.regions.approve(&mut self.shared, link, &mut ballot)
    }

    /// The new custodians inherit the links that exist when their shares are made.
    pub(super) fn check_no_new_shares(&self, proof: &Proof) -> Result<(), HandoverRefusal> {
        match (self.handover_of_shares(), proof) {
            (Some(handover), Proof::Signed(..)) => Err(HandoverRefusal::UnderWay(handover.id)),
            _ => Ok(()),
        }
    }

    pub(super) fn handover_of_shares(&self) -> Option<&Handover> {
        let handover = self.custodians.succession().handover.as_ref();
        handover.filter(|it| it.kind != HandoverKind::RotateKek && !it.approved_by.is_empty())
    }

    pub(super) fn decide_in_region(
        &mut self,
        entry: Entry,
        decision: &Decision,
        vote: (&PrincipalName, &Proof),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        if let (Some(fence), Decision::TakeOver) = (self.regions.fence(), decision) {
            return self.vote_to_take_back(entry, fence.clone(), vote, note);
        }
        if *decision == Decision::GiveUp {
            return self.vote_to_give_up(entry, vote, note);
        }
        let mut home = self.followed()?.clone();
        let is_between_copies = home.keyrings.is_empty() && !home.later.reserved.is_empty();
        if *decision == Decision::TakeOver && is_between_copies && self.has(Feature::Merges) {
            return Err(PairRefusal::BetweenCopies.into());
        }
        let mut ballot = Ballot::new(entry, self.cluster, &self.custodians, vote, note);
        if !count(&mut home, decision, &mut ballot)? {
            self.put_home(home);
            return Ok(());
        }
        let (operation, words) = match decision {
            Decision::HandBack(_) => {
                home.later.decisions.may_hand_back = true;
                self.put_home(home);
                return Ok(());
            }
            Decision::TakeOver => {
                let names: Vec<_> = home.keyrings.keys().map(KeyringName::as_str).collect();
                let words = format!("from cluster {}: {}", home.cluster, names.join(", "));
                self.shared
                    .record_event(entry, Op::TakeOver, Note::of(words));
                self.take_over(entry, home);
                return Ok(());
            }
            Decision::GiveUp => return Ok(()),
            Decision::Erase(named) => {
                self.leave(entry, Cause::Vote)?;
                (Op::LeaveHome, format!("leave cluster {named}"))
            }
            Decision::Follow { home, web, trust } => {
                self.follow_with_custodians(entry, (*home, web, trust))?;
                (Op::FollowHome, decision.to_string())
            }
        };
        self.shared.record_event(entry, operation, Note::of(words));
        Ok(())
    }

    /// The votes so far have no signatures, so they end.
    pub(super) fn require_signatures(&mut self, new: &RequireSignatures) -> Result<(), Refusal> {
        let linked = self.regions.linked().map(|(it, _)| sha256(it.as_bytes()));
        if new.signers.inherited != linked.collect() {
            return Err(Refusal::Conflict);
        }
        self.custodians.require_signatures(&mut self.shared, new)?;
        self.regions.end_votes(&mut self.shared);
        self.regions.put_giving_up(&mut self.shared.rows, None);
        self.put_proposal(None);
        if let Some(mut fence) = self.regions.fence().cloned() {
            fence.votes = Votes::default();
            self.put_fence(Some(fence));
        }
        if let Some(mut home) = self.regions.home().cloned() {
            (home.takeover, home.later.decisions) = (Votes::default(), Decisions::default());
            self.put_home(home);
        }
        Ok(())
    }
}

/// Returns whether the decision is made. A vote for another receiver or authority ends the earlier votes.
fn count(home: &mut Home, decision: &Decision, ballot: &mut Ballot<'_>) -> Result<bool, Refusal> {
    let (text, it) = (
        decision.text(home.cluster, home.since),
        &mut home.later.decisions,
    );
    // Only a hand-back lets material out, so no node needs the other signatures again.
    let unkept = &mut Signatures::new();
    match decision {
        Decision::TakeOver => home.takeover.add(ballot, &text, unkept),
        Decision::HandBack(receiver) => {
            if it.receiver != *receiver {
                (it.receiver, it.hand_back, it.may_hand_back) =
                    (*receiver, Votes::default(), false);
            }
            it.hand_back.add(ballot, &text, &mut it.signatures)
        }
        Decision::Erase(named) if *named == home.cluster => it.erasure.add(ballot, &text, unkept),
        Decision::Erase(_) => Err(RegionRefusal::HasHome(home.cluster).into()),
        Decision::GiveUp => Ok(false),
        Decision::Follow { .. } => {
            let digest = sha256(text.as_bytes());
            if it.to_follow != digest {
                (it.to_follow, it.follow) = (digest, Votes::default());
            }
            it.follow.add(ballot, &text, unkept)
        }
    }
}
