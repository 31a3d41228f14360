//! What the audit log learns of the seals of nodes.

use super::Custodians;
use super::hsm_keks::HsmKekEvent;
use crate::descriptor::{About, By, Descriptor};
use crate::entry::Entry;
use crate::ids::{AttemptId, SetId};
use crate::limits::TEXT_BYTES_MAX;
use crate::names::PrincipalName;
use crate::refusal::Refusal;
use crate::rules::{Actor, Permission, Scope};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use conclave_record::details::{Detail, UnsealAttempt};
use serde::{Deserialize, Serialize};

/// An event of a node's seal. Steps of an unseal are recorded before they take effect. Sealing and cancelling take effect
/// at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CustodyEvent {
    /// A custodian submitted their own share, and the share counts.
    ShareAccepted {
        set: SetId,
        attempt: AttemptId,
    },
    ShareRefused {
        /// The custodian that the share names, if the share could be read.
        custodian: Option<PrincipalName>,
        /// Stable, as in errors.
        reason: String,
    },
    /// The root key was rebuilt from shares of this set.
    Unsealed {
        set: SetId,
        attempt: AttemptId,
    },
    /// After a restart, the KEKs were still on the token.
    Resumed,
    Cancelled {
        /// All zero if no attempt was under way.
        attempt: AttemptId,
    },
    /// The KEKs were removed from the node's HSM.
    Sealed {
        reason: String,
    },
    HsmKek(Box<HsmKekEvent>),
}

impl CustodyEvent {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let unseal = |set: &SetId, attempt: &AttemptId| UnsealAttempt {
            set_id: set.0.into(),
            attempt_id: attempt.0.into(),
        };
        let of = |operation, act, detail: Detail| {
            Descriptor::new(operation, act, About::Scope(Scope::All)).detail(detail)
        };
        match self {
            Self::ShareAccepted { set, attempt } => {
                let detail = unseal(set, attempt).into();
                // A repeated share may count again, for another attempt or after a restart of the node, so it needs a
                // new audit record.
                of(Op::SubmitShare, Permission::Unseal, detail).not_remembered()
            }
            Self::ShareRefused { custodian, .. } => {
                let whose = custodian.as_ref().map_or("nobody known", |it| it.as_str());
                of(
                    Op::SubmitShare,
                    Permission::Unseal,
                    format!("share of {whose}").into(),
                )
            }
            Self::Unsealed { set, attempt } => {
                let detail = unseal(set, attempt).into();
                of(Op::Unseal, Permission::Unseal, detail)
            }
            Self::Resumed => {
                let detail = "KEKs found on the token".to_owned().into();
                of(Op::ResumeUnsealed, Permission::InitCustody, detail).by(By::PermittedOrNode)
            }
            Self::Cancelled { attempt } => {
                let is_known = *attempt != AttemptId::default();
                let detail = is_known.then(|| format!("attempt {attempt}"));
                of(
                    Op::CancelUnseal,
                    Permission::Seal,
                    detail.unwrap_or_default().into(),
                )
            }
            Self::Sealed { reason } => {
                of(Op::Seal, Permission::Seal, reason.clone().into()).by(By::PermittedOrNode)
            }
            Self::HsmKek(event) => event.describe(),
        }
    }

    /// Whether the texts are short enough for an audit record.
    pub fn is_bounded(&self) -> bool {
        match self {
            Self::ShareRefused { reason, .. } | Self::Sealed { reason } => {
                reason.len() <= TEXT_BYTES_MAX
            }
            Self::HsmKek(event) => event.is_bounded(),
            Self::ShareAccepted { .. }
            | Self::Unsealed { .. }
            | Self::Resumed
            | Self::Cancelled { .. } => true,
        }
    }
}

impl Custodians {
    pub(crate) fn custody_event(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        actor: &Actor,
        event: &CustodyEvent,
    ) -> Result<(), Refusal> {
        let custody = self.custody.as_ref().ok_or(Refusal::NoCustody)?;
        match event {
            CustodyEvent::ShareAccepted { set, .. } | CustodyEvent::Unsealed { set, .. }
                if *set != custody.set =>
            {
                Err(Refusal::StaleSet)
            }
            CustodyEvent::ShareAccepted { .. } => {
                self.note_proved(shared, entry, actor.principal()?);
                Ok(())
            }
            CustodyEvent::HsmKek(event) => self.step_hsm_kek(shared, event),
            CustodyEvent::Unsealed { .. }
            | CustodyEvent::ShareRefused { .. }
            | CustodyEvent::Sealed { .. }
            | CustodyEvent::Resumed
            | CustodyEvent::Cancelled { .. } => Ok(()),
        }
    }
}
