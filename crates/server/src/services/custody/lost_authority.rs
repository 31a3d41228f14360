//! `ProposeAuthority`: a threshold of custodians installs the successor of a lost authority (docs/adr/0075). A request without a
//! revocation list withdraws the proposal (docs/adr/0090).

use crate::callers::{Caller, parallel};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{AUTHORITY_PROPOSAL_MS, SHORT_RECORD_MAX};
use conclave_core::custody::{CustodianSignature, authority_decision};
use conclave_core::{Custody, Permission, Target, TimeMs};
use conclave_crypto::approval;
use conclave_pki::Certificate;
use conclave_pki::limits::REQUEST_BYTES_MAX;
use conclave_proto::v1::{AuthorityApproval, AuthorityProposal, ProposeAuthorityRequest};
use std::collections::BTreeMap;
use tokio::task::block_in_place;

const UNSIGNED: &str = "only custodians who sign can install an authority: have them run `conclave custody require-signatures`";

impl NodeContext {
    pub(crate) async fn propose_authority(
        &self,
        caller: &Caller,
        asked: ProposeAuthorityRequest,
    ) -> Result<AuthorityProposal, ServiceError> {
        let custody = self.replica.get()?.with_state(|state| {
            if !caller.is_custodian(state) {
                caller.may(state, Permission::ManageMembers, Target::CLUSTER)?;
            }
            Ok::<_, ServiceError>(state.custody().cloned())
        })?;
        let custody = custody.filter(|it| it.signers().is_some());
        let custody = custody.ok_or_else(|| ServiceError::Settings(UNSIGNED.to_owned()))?;
        let (store, now) = (self.host()?.certificates(), self.env.clock.now());
        if asked.revocation_list.is_empty() && Certificate::parse(&asked.authority).is_some() {
            return Ok(store.withdraw(asked.authority));
        }
        let (cluster, decision) = (self.config.cluster, authority_decision(&asked.authority));
        // By the custodian who has really signed, whatever the approval says.
        let verified = |all: &[AuthorityApproval]| -> BTreeMap<_, _> {
            let recent = all
                .iter()
                .filter(|it| it.signed_at_ms.abs_diff(now.0) < AUTHORITY_PROPOSAL_MS);
            let named = recent.take(custody.custodians.len()).filter_map(|it| {
                let signature = CustodianSignature {
                    signed_at: TimeMs(it.signed_at_ms),
                    ssh: it.signature.clone(),
                };
                let custodian = custody
                    .signed_by((cluster, approval::verify), &decision, &signature)?
                    .to_string();
                Some((
                    custodian.clone(),
                    AuthorityApproval {
                        custodian,
                        ..it.clone()
                    },
                ))
            });
            named.collect()
        };
        let checked = parallel::long(&caller.asker(), || {
            check(&asked).map(|()| verified(&asked.approvals))
        })
        .await??;
        let new = AuthorityProposal {
            authority: asked.authority.clone(),
            revocation_list: asked.revocation_list.clone(),
            proposed_by: caller.principal.to_string(),
            approvals: checked.into_values().collect(),
            is_trusted: false,
        };
        let mut proposal = store.propose(new, now)?;
        // Again, because earlier approvals may be too old by now, or of earlier shares.
        let counted = parallel::long(&caller.asker(), || verified(&proposal.approvals)).await?;
        proposal.approvals = counted.into_values().collect();
        proposal.is_trusted = store.network().authorities().contains(&proposal.authority);
        if !proposal.is_trusted && proposal.approvals.len() >= custody.threshold.into() {
            self.check_signers(&custody).await?;
            block_in_place(|| store.trust_successor(&proposal))?;
            self.record_visit(SHORT_RECORD_MAX).await;
            proposal.is_trusted = true;
        }
        Ok(proposal)
    }

    /// Only the keys of an unsealed node prove who the custodians are. A node that never gets keys has only the replicated state.
    async fn check_signers(&self, custody: &Custody) -> Result<(), ServiceError> {
        if self.why_keyless().is_some() {
            return Ok(());
        }
        let keys = self.unsealed()?;
        if keys.generation() != custody.generation {
            // The node is about to get the keys of a rekey.
            return Err(ServiceError::Contended);
        }
        keys.check_signers(custody).await?;
        Ok(())
    }
}

fn check(asked: &ProposeAuthorityRequest) -> Result<(), ServiceError> {
    let is_short = asked.authority.len().max(asked.revocation_list.len()) <= REQUEST_BYTES_MAX;
    let authority = Certificate::parse(&asked.authority)
        .filter(|it| is_short && it.is_authority() && it.is_signed_by(it));
    if authority.is_some_and(|it| it.has_signed_list(&asked.revocation_list)) {
        return Ok(());
    }
    Err(ServiceError::invalid(
        "authority",
        "must be an authority's own certificate, with its revocation list, each of at most 2 KiB",
    ))
}
