//! Proposals: a change that a `require` rule covers waits here, until enough people have signed its statement (docs/adr/0031).

mod repetition;
mod statement;

pub(crate) use repetition::{asks_the_same, must_be_repeated, without_material};
pub use statement::heading;
pub(crate) use statement::{indented, statement};

use crate::access::LostPasskeys;
use crate::codec::Later;
use crate::command::Write;
use crate::descriptor::About;
use crate::ids::{ProposalId, Revision, TimeMs};
use crate::limits::{
    PROPOSAL_KEPT_MS, PROPOSALS_MAX, PROPOSALS_PER_KEYRING_MAX, PROPOSALS_PER_PRINCIPAL_MAX,
};
use crate::names::{KeyName, PrincipalName};
use crate::refusal::{LimitedThing, Refusal};
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use crate::rules::{Actor, Authentication};
use crate::shared::Shared;
use conclave_types::Signed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub requester: PrincipalName,
    /// The keyring of the change, or `*`.
    pub keyring: String,
    pub write: Write,
    /// The text that approvers sign.
    pub statement: String,
    /// The revision of the key or the rules. If it changes, the proposal is void.
    pub revision: Revision,
    pub expires_at: TimeMs,
    pub approvals: Vec<(PrincipalName, Signed)>,

    pub later: Later<()>,
}

impl Proposal {
    /// The key that the change is about.
    pub fn key(&self) -> Option<&KeyName> {
        match self.write.change.describe().about {
            About::Key(name, _) => Some(name),
            About::Alias(..) | About::DataKey(_) | About::Scope(_) => None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proposals(BTreeMap<ProposalId, Proposal>);

impl std::ops::Deref for Proposals {
    type Target = BTreeMap<ProposalId, Proposal>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Proposals {
    pub(crate) fn put(&mut self, shared: &mut Shared, id: ProposalId, proposal: Proposal) {
        shared
            .rows
            .save(Table::Proposals, id.0.to_be_bytes(), &proposal);
        self.0.insert(id, proposal);
    }

    pub(crate) fn remove(&mut self, shared: &mut Shared, id: ProposalId) {
        shared.rows.remove(Table::Proposals, id.0.to_be_bytes());
        self.0.remove(&id);
    }

    /// Expired proposals stay for a while, so that a late approver learns the reason.
    pub(crate) fn old(&self, now: TimeMs) -> Vec<ProposalId> {
        let old = self
            .iter()
            .take_while(|(_, it)| it.expires_at.0.saturating_add(PROPOSAL_KEPT_MS) <= now.0);
        old.map(|(id, _)| *id).collect()
    }

    pub(crate) fn forget_old(&mut self, shared: &mut Shared, now: TimeMs) {
        for id in self.old(now) {
            self.remove(shared, id);
        }
    }

    pub(crate) fn end_if(
        &mut self,
        shared: &mut Shared,
        ends: impl Fn(ProposalId, &Proposal) -> bool,
    ) {
        let ended = self.iter().filter(|(id, proposal)| ends(**id, proposal));
        for id in ended.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.remove(shared, id);
        }
    }

    /// Takes back what a thief may have begun or approved with passkeys.
    pub(crate) fn take_back(&mut self, shared: &mut Shared, lost: &LostPasskeys) {
        // A proposal outlives its session, so nobody knows its passkey any more.
        self.end_if(shared, |_, it| matches!(&it.write.actor, Actor::Principal(by, Authentication::Console(_)) if *by == lost.principal));
        let is_void = |(by, signed): &(PrincipalName, Signed)| {
            *by == lost.principal && lost.fingerprints.contains(&signed.fingerprint)
        };
        for (id, proposal) in &mut self.0 {
            if proposal.approvals.iter().any(is_void) {
                proposal.approvals.retain(|approval| !is_void(approval));
                shared
                    .rows
                    .save(Table::Proposals, id.0.to_be_bytes(), proposal);
            }
        }
    }

    /// A keyring never holds more than is left for the others. Proposals on `*` have their own room, so tenants cannot block them.
    pub(crate) fn check_room_for(&self, new: &Proposal) -> Result<(), Refusal> {
        let all = || self.values();
        let free = PROPOSALS_MAX.saturating_sub(if new.keyring == "*" { 0 } else { all().len() });
        let share = free.min(PROPOSALS_PER_KEYRING_MAX);
        if all().filter(|it| it.requester == new.requester).count() >= PROPOSALS_PER_PRINCIPAL_MAX {
            return Err(Refusal::limit(
                LimitedThing::ProposalsOfPrincipal,
                PROPOSALS_PER_PRINCIPAL_MAX,
            ));
        }
        if all().filter(|it| it.keyring == new.keyring).count() >= share {
            return Err(Refusal::limit(LimitedThing::Proposals, share));
        }
        Ok(())
    }

    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        let [id] = row.numbers()?;
        self.0.insert(ProposalId(id), row.value()?);
        Ok(())
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (id, proposal) in &self.0 {
            sink.add(Table::Proposals, &id.0.to_be_bytes(), proposal);
        }
    }
}
