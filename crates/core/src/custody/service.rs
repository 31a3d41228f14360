//! The service secret, which gives the keys of credentials, logins and links, and the credentials of the secret before it
//! (docs/adr/0070).

use super::Custodians;
use super::handover::Handover;
use super::handover_kind::HandoverKind;
use super::set::{Custody, WrappedService};
use crate::codec::Later;
use crate::ids::{CredentialId, TimeMs};
use crate::refusal::LoginRefusal;
use crate::rows::Table;
use crate::rules::{Identity, Rule};
use crate::shared::Shared;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub(super) const OLD_CREDENTIALS_ROW: &[u8] = b"old-credentials";

/// The credentials that had a rule when the service secret was last replaced. The previous key proves these, and no others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldCredentials {
    /// The [`WrappedService::number`] that has replaced their key.
    pub replaced_by: u32,
    pub replaced_at: TimeMs,
    /// No rule of theirs lasts longer.
    pub until: TimeMs,
    pub ids: BTreeSet<CredentialId>,
    pub later: Later<()>,
}

impl Custody {
    pub fn service(&self) -> Option<&WrappedService> {
        self.later.service.as_ref()
    }

    /// How often the service secret was replaced.
    pub fn service_number(&self) -> u32 {
        self.service().map_or(0, |it| it.number)
    }
}

/// Whether a node has drawn the service secret that the custodians approved.
pub(super) fn service_fits(new: &Custody, handover: &Handover, now: &Custody) -> bool {
    let public = |custody: &Custody| {
        let service = custody.service()?;
        Some((service.number, service.login_authority))
    };
    if handover.replaces_secrets() {
        new.service().is_some_and(|it| {
            Some(it.number) == now.service_number().checked_add(1)
                && it.overlap_ms == handover.overlap_ms()
        })
    } else if handover.kind == HandoverKind::RotateRoot {
        public(new) == public(now)
    } else {
        new.service() == now.service()
    }
}

impl OldCredentials {
    /// The end of the rule, if it is that of an old credential.
    pub fn end_of(&self, rule: &Rule) -> Option<TimeMs> {
        let Some(Identity::Credential { id, until, .. }) = rule.identity() else {
            return None;
        };
        self.ids.contains(id).then_some(*until)
    }
}

impl Custodians {
    /// Empty until the first replacement.
    pub fn old_credentials(&self) -> &OldCredentials {
        &self.old_credentials
    }

    /// The number of the service secret that proves this credential.
    pub fn service_number_for(&self, id: CredentialId) -> u32 {
        let old = &self.old_credentials;
        old.replaced_by.saturating_sub(old.ids.contains(&id).into())
    }

    pub(crate) fn set_old_credentials(&mut self, shared: &mut Shared, old: OldCredentials) {
        shared.rows.save(Table::Custody, OLD_CREDENTIALS_ROW, &old);
        self.old_credentials = old;
    }

    /// Refuses a rule with which an old credential would outlast the overlap.
    pub(crate) fn check_overlap(&self, rule: &Rule) -> Result<(), LoginRefusal> {
        let old = &self.old_credentials;
        if old.end_of(rule).is_some_and(|end| end > old.until) {
            return Err(LoginRefusal::OldCredential(rule.clone().into()));
        }
        Ok(())
    }
}
