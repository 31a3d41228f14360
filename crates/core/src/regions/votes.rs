//! A decision of the custodians. Each of them proves to have a share, so a certificate with a custodian's name is not enough.

use crate::custody::{Custodians, Custody};
use crate::entry::Entry;
use crate::ids::{SetId, TimeMs};
use crate::limits::PROPOSAL_LIFE_MS;
use crate::names::PrincipalName;
use crate::refusal::Refusal;
use crate::rules::Actor;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A custodian's proof, as in [`crate::Change::ConfirmShare`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    pub set: SetId,
    pub proof: [u8; 32],
}

/// A vote counts for a day, and only while its set of shares is the present one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Votes(BTreeMap<PrincipalName, (SetId, TimeMs)>);

impl Votes {
    /// Whether as many custodians have voted as unseal a node.
    pub(crate) fn add(
        &mut self,
        custodians: &Custodians,
        entry: Entry,
        (actor, vote): (&Actor, &Vote),
    ) -> Result<bool, Refusal> {
        let (name, custody) = (actor.principal()?, custodians.custody());
        let custody = custody.ok_or(Refusal::NoCustody)?;
        if vote.set != custody.set {
            return Err(Refusal::StaleSet);
        }
        let custodian = custody.custodian(name);
        if !custodian.is_some_and(|(_, it)| it.is_proved_by(&vote.proof)) {
            return Err(Refusal::ShareUnproved);
        }
        self.0.retain(|_, it| counts(*it, custody, entry.time));
        self.0.insert(name.clone(), (vote.set, entry.time));
        Ok(self.missing(custody, entry.time) == 0)
    }

    pub fn missing(&self, custody: &Custody, now: TimeMs) -> usize {
        let valid = self.0.values().filter(|it| counts(**it, custody, now));
        usize::from(custody.threshold).saturating_sub(valid.count())
    }
}

fn counts((set, at): (SetId, TimeMs), custody: &Custody, now: TimeMs) -> bool {
    set == custody.set && now.0.abs_diff(at.0) < PROPOSAL_LIFE_MS
}
