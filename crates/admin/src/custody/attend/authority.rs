//! Approves the successor of a lost certificate authority.

use super::questions::not_approved;
use super::{Attendee, View};
use crate::custody::status::{answered, statuses};
use crate::dialog::Topic;
use crate::error::Error;
use crate::renew::keep_current;
use crate::{fleet, text};
use conclave_client::{Client, v1};
use conclave_core::custody::{authority_decision, custodian_statement};
use conclave_crypto::custodian::CustodianKey;

use conclave_pki::fingerprint;

const QUESTION: &str =
    "Is the old authority lost, and has the holder of the new one read this fingerprint to you?";
const SIGNED: &str =
    "you have approved the new authority. When its holder asks you, run `conclave renew`";

impl Attendee<'_> {
    /// Asks about each proposed authority, and signs. Returns what is missing.
    pub(super) async fn approve_authority(&mut self, view: &View) -> Result<Option<String>, Error> {
        let waiting: Vec<_> = statuses(&view.answers)
            .flat_map(|status| &status.authority_proposals)
            .collect();
        let mut missing = None;
        for proposal in &waiting {
            let print = fingerprint(&proposal.authority);
            let terms = format!(
                "{} proposes a new certificate authority, with the fingerprint {print}.\nIts holder can make anybody's certificate, and \
                 the present authority can no longer change the nodes.",
                text::one_line(&proposal.proposed_by)
            );
            let approved_by: Vec<_> = proposal
                .approvals
                .iter()
                .map(|approval| approval.custodian.as_str())
                .collect();
            if !approved_by.contains(&self.name.as_str()) {
                if !self
                    .questions
                    .ask(Topic::Fingerprint, &print, &terms, QUESTION)
                    .await?
                {
                    self.fail_later(not_approved("the authority", &print));
                    continue;
                }
                self.sign(proposal, view).await?;
            }
            missing = Some(format!(
                "{} custodians to approve the authority",
                view.status.threshold
            ));
        }
        if waiting.is_empty() && self.has_approved_authority {
            keep_current(self.context).await;
        }
        Ok(missing)
    }

    async fn sign(&mut self, proposal: &v1::AuthorityProposal, view: &View) -> Result<(), Error> {
        let (share, now) = (
            &self.sender.as_ref().expect("the caller has a share").share,
            self.context.clock.now(),
        );
        let statement = custodian_statement(
            (share.cluster, share.set.set_id),
            now,
            &authority_decision(&proposal.authority),
        );
        let request = &v1::ProposeAuthorityRequest {
            authority: proposal.authority.clone(),
            revocation_list: proposal.revocation_list.clone(),
            approvals: vec![v1::AuthorityApproval {
                custodian: self.name.clone(),
                signature: CustodianKey::of(&share.share).sign(&statement),
                signed_at_ms: now.0,
            }],
        };
        let nodes = answered(&view.answers).map(|(node, _)| node.clone());
        let send = |node: Client| async move { node.propose_authority(request.clone()).await };
        let answers = fleet::ask_each(&self.client, nodes.collect(), send).await;
        // The proposer passes the approval on to the nodes that lack it.
        let counts = |proposal: &v1::AuthorityProposal| {
            proposal.is_trusted
                || proposal
                    .approvals
                    .iter()
                    .any(|approval| approval.custodian == self.name)
        };
        if !answers
            .iter()
            .any(|(_, answer)| answer.as_ref().is_ok_and(counts))
        {
            let refusal = answers.into_iter().find_map(|(_, answer)| answer.err());
            return Err(refusal.map_or_else(
                || Error::Nodes {
                    problem: "no node has counted your approval".to_owned(),
                    remedy: "set the clock of this machine right",
                },
                Error::from,
            ));
        }
        self.has_approved_authority = true;
        self.report(SIGNED.to_owned());
        Ok(())
    }
}
