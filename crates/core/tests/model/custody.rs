//! The reference model's rules for custody.

use crate::model::reference::Model;
use conclave_core::{Custody, CustodyEvent, SetId};
use std::collections::BTreeSet;

impl Model {
    pub(crate) fn custody_event(&mut self, event: &CustodyEvent) -> Result<String, &'static str> {
        let custody = self.custody.as_ref().ok_or("CUSTODY_NOT_INITIALIZED")?;
        if let CustodyEvent::ShareAccepted { set, .. } | CustodyEvent::Unsealed { set, .. } = event
            && *set != custody.set
        {
            return Err("SHARE_SET_REPLACED");
        }
        Ok("done".to_owned())
    }

    pub(crate) fn is_settled(&self) -> bool {
        let custody = self.custody.as_ref();
        custody.is_some_and(|it| it.custodians.iter().all(|one| one.confirmed))
    }

    pub(crate) fn join_custody(
        &mut self,
        principal: Option<&str>,
        recipient: &str,
    ) -> Result<String, &'static str> {
        let principal = principal.ok_or("PERMISSION_DENIED")?;
        if self.is_settled() {
            return Err("CUSTODY_SETTLED");
        }
        self.joined
            .insert(principal.to_owned(), recipient.to_owned());
        Ok("done".to_owned())
    }

    /// In this model, the proof of a share repeats the byte of its set.
    pub(crate) fn confirm_share(
        &mut self,
        principal: Option<&str>,
        set: SetId,
        proof: &[u8; 32],
    ) -> Result<String, &'static str> {
        let custody = self.custody.as_mut().expect("a custodian asks");
        if custody.set != set {
            return Err("SHARE_SET_REPLACED");
        }
        if proof[..16] != set.0 {
            return Err("SHARE_MANGLED");
        }
        let mut all = custody.custodians.iter_mut();
        let own = all.find(|it| Some(it.name.as_str()) == principal);
        own.expect("a custodian asks").confirmed = true;
        Ok("done".to_owned())
    }

    pub(crate) fn init_custody(&mut self, custody: &Custody) -> Result<String, &'static str> {
        let names: BTreeSet<&str> = custody.custodians.iter().map(|c| c.name.as_str()).collect();
        let count = custody.custodians.len();
        let well = !custody.custodians.iter().any(|it| it.confirmed)
            && (2..=255).contains(&count)
            && (2..=count).contains(&usize::from(custody.threshold))
            && names.len() == count
            && custody
                .custodians
                .iter()
                .all(|c| (1..=4096).contains(&c.recipient.len()));
        if !well {
            return Err("MALFORMED");
        }
        if self.is_settled() {
            return Err("CUSTODY_SETTLED");
        }
        for it in &custody.custodians {
            if !self.joined.contains_key(it.name.as_str()) {
                return Err("CUSTODIAN_NOT_JOINED");
            }
        }
        for it in &custody.custodians {
            if self.joined[it.name.as_str()] != it.recipient {
                return Err("CONFLICT");
            }
        }
        self.custody = Some(custody.clone());
        Ok("done".to_owned())
    }
}
