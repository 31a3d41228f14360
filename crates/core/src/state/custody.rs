//! Changes of the root key's custody.

use super::writes::{Answer, limit};
use super::{Place, State};
use crate::access::Act;
use crate::command::Actor;
use crate::custody::{Custodian, Custody, CustodyEvent, Missing};
use crate::ids::SetId;
use crate::limits::{JOINED_MAX, RECIPIENT_BYTES_MAX};
use crate::names::PrincipalName;
use crate::outcome::{LimitedThing, Malformation, Refusal, Written};

impl State {
    pub fn is_custodian(&self, principal: &PrincipalName) -> bool {
        self.custody
            .as_ref()
            .is_some_and(|custody| custody.custodian(principal).is_some())
    }

    /// The principals who have joined, with their recipients, sorted by name.
    pub fn joined(&self) -> impl Iterator<Item = (&PrincipalName, &str)> {
        let recipients = self.joined.iter();
        recipients.map(|(name, recipient)| (name, recipient.as_str()))
    }

    /// The recipients of the named custodians. Refuses if one of them has not joined, or if there can be no other
    /// ceremony.
    pub fn recipients(&self, custodians: &[PrincipalName]) -> Result<Vec<String>, Refusal> {
        self.check_unsettled()?;
        let is_missing = |name: &&PrincipalName| !self.joined.contains_key(*name);
        if let Some(missing) = Missing::of(custodians.iter().filter(is_missing)) {
            return Err(Refusal::NotJoined(missing));
        }
        let recipients = custodians.iter().filter_map(|name| self.joined.get(name));
        Ok(recipients.cloned().collect())
    }

    /// Refuses another ceremony once every custodian has confirmed, because keys may depend on the root key.
    fn check_unsettled(&self) -> Result<(), Refusal> {
        let is_settled = |custody: &Custody| custody.unconfirmed().is_none();
        if self.custody.as_ref().is_some_and(is_settled) {
            return Err(Refusal::CustodySettled);
        }
        Ok(())
    }

    /// Refuses keys under an earlier root key, because nobody could ever unwrap them. Refuses all keys until every
    /// custodian has confirmed.
    pub(super) fn check_root_key(&self, set: SetId) -> Result<(), Refusal> {
        let custody = self.custody.as_ref().ok_or(Refusal::NoCustody)?;
        match custody.unconfirmed() {
            Some(missing) => Err(Refusal::Unconfirmed(missing)),
            None if custody.first_set() != set => Err(Refusal::Conflict),
            None => Ok(()),
        }
    }

    /// Checks a request to join before a node proposes it. Everybody may join, so without this check anybody could fill
    /// the log. Returns whether the request changes anything.
    pub fn check_join(&self, name: &PrincipalName, recipient: &str) -> Result<bool, Refusal> {
        if let Some(checked) = self.check_join_handover(name, recipient) {
            return checked;
        }
        self.check_unsettled()?;
        Ok(self.joined.get(name).is_none_or(|known| known != recipient))
    }

    pub(super) fn join_custody(&mut self, actor: &Actor, recipient: &str) -> Answer {
        let name = principal_of(actor)?;
        if !(1..=RECIPIENT_BYTES_MAX).contains(&recipient.len()) {
            return Err(Refusal::Malformed(Malformation::Custody));
        }
        self.check_join(name, recipient)?;
        if let Some(handover) = &mut self.succession.handover {
            handover
                .custodians
                .insert(name.clone(), Some(recipient.to_owned()));
            self.save_succession();
            return Ok(Written::Done);
        }
        if self.joined.len() >= JOINED_MAX && !self.joined.contains_key(name) {
            return Err(limit(LimitedThing::Joined, JOINED_MAX));
        }
        self.joined.insert(name.clone(), recipient.to_owned());
        self.save_joined(name, recipient);
        Ok(Written::Done)
    }

    pub(super) fn init_custody(&mut self, custody: &Custody) -> Answer {
        let is_new = |it: &Custodian| !it.confirmed;
        if !custody.is_well_formed() || !custody.custodians.iter().all(is_new) {
            return Err(Refusal::Malformed(Malformation::Custody));
        }
        let names: Vec<_> = custody
            .custodians
            .iter()
            .map(|it| it.name.clone())
            .collect();
        let recipients = self.recipients(&names)?;
        // A custodian has joined again with another recipient since the shares were encrypted, and could not open their
        // share.
        if !custody
            .custodians
            .iter()
            .map(|it| &it.recipient)
            .eq(&recipients)
        {
            return Err(Refusal::Conflict);
        }
        self.custody = Some(custody.clone());
        self.save_custody();
        Ok(Written::Done)
    }

    pub(super) fn confirm_share(
        &mut self,
        place: Place,
        actor: &Actor,
        set: SetId,
        proof: &[u8; 32],
    ) -> Answer {
        let name = principal_of(actor)?;
        let present = self.custody.as_mut().ok_or(Refusal::NoCustody)?;
        let is_present = present.set == set;
        let next = self
            .succession
            .handover
            .as_mut()
            .and_then(|it| Some(&mut it.drawn.as_mut()?.custody));
        let custody = std::iter::once(present)
            .chain(next)
            .find(|it| it.set == set)
            .ok_or(Refusal::StaleSet)?;
        let mut custodians = custody.custodians.iter_mut();
        let proved = custodians.find(|it| &it.name == name && it.is_proved_by(proof));
        proved.ok_or(Refusal::ShareUnproved)?.confirmed = true;
        if is_present {
            self.save_custody();
            self.note_proved(place, name);
        } else {
            self.save_succession();
        }
        Ok(Written::Done)
    }

    pub(super) fn custody_event(
        &mut self,
        place: Place,
        actor: &Actor,
        event: &CustodyEvent,
    ) -> Answer {
        let custody = self.custody.as_ref().ok_or(Refusal::NoCustody)?;
        match event {
            CustodyEvent::ShareAccepted { set, .. } | CustodyEvent::Unsealed { set, .. }
                if *set != custody.set =>
            {
                Err(Refusal::StaleSet)
            }
            CustodyEvent::ShareAccepted { .. } => {
                self.note_proved(place, principal_of(actor)?);
                Ok(Written::Done)
            }
            CustodyEvent::Unsealed { .. }
            | CustodyEvent::ShareRefused { .. }
            | CustodyEvent::Sealed { .. }
            | CustodyEvent::Resumed
            | CustodyEvent::Cancelled { .. } => Ok(Written::Done),
        }
    }
}

/// Refuses nodes, because only principals have shares.
pub(super) fn principal_of(actor: &Actor) -> Result<&PrincipalName, Refusal> {
    match actor {
        Actor::Principal(name, _) => Ok(name),
        Actor::Node => Err(Refusal::PermissionDenied(Act::Unseal.into())),
    }
}
