//! What only a threshold of custodians decides in a protected cluster, and the words that they sign.

use super::ending::Ending;
use crate::descriptor::{About, Descriptor};
use crate::ids::{DataKeyId, KeyId, Revision, TimeMs};
use crate::level::Feature;
use crate::limits::SELECTED_MAX;
use crate::names::{KeyName, KeyringName, PrincipalName, RegionName};
use crate::regions::Proof;
use crate::rules::{Permission, Scope};
use conclave_record::{AuditOperation as Op, DurationMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProtectionStep {
    /// Puts a decision to the custodians. Until the ceremony is over, a period is set at once.
    Ask(Decision),
    /// A custodian's vote on the request with this id.
    Approve { id: Revision, proof: Proof },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "ProtectionDecision")]
pub enum Decision {
    /// Counts for later endings. Without a period, the keyring follows the cluster again.
    SetPeriod {
        keyring: Option<KeyringName>,
        period_ms: Option<u64>,
    },
    Recover(Selection),
    /// Allows a change for a day. The refusal of the change makes this request, and its caller then repeats the change.
    Permit(Guarded),
}

/// The endings that a recovery takes back. Without keys, keyrings and data keys, it takes those of all things.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub by: Option<PrincipalName>,
    pub since: Option<TimeMs>,
    /// With their versions and data keys. The names are only for people.
    pub keys: BTreeMap<KeyId, KeyName>,
    pub keyrings: BTreeSet<KeyringName>,
    pub data_keys: BTreeSet<DataKeyId>,
}

/// A change that no period could take back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Guarded {
    /// A version that somebody knows, in a key that the cluster has generated.
    Import {
        name: KeyName,
        id: KeyId,
        fingerprint: [u8; 32],
    },
    /// An ending could then be dated back.
    CorrectTime,
    /// The other site cannot take back what has ended here.
    SwitchOver(RegionName),
}

impl ProtectionStep {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let of = |operation, act| {
            Descriptor::new(operation, act, About::Scope(Scope::All))
                .needs(Feature::ProtectionPeriod)
        };
        match self {
            Self::Ask(_) => of(Op::AskCustodians, Permission::ChangeCustody),
            Self::Approve { id, .. } => {
                of(Op::ApproveDecision, Permission::Unseal).detail(format!("request {id}"))
            }
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        match self {
            Self::Ask(Decision::Recover(selection)) => selection.named() <= SELECTED_MAX,
            Self::Ask(Decision::SetPeriod { .. }) => true,
            Self::Ask(Decision::Permit(_)) => false,
            Self::Approve { proof, .. } => proof.is_bounded(),
        }
    }
}

impl Decision {
    /// The line that custodians sign. The id keeps a signature from counting for a later request.
    pub fn line(&self, id: Revision) -> String {
        format!("request {id}: {self}")
    }
}

impl Selection {
    pub fn covers(&self, ending: &Ending) -> bool {
        let has_key = |(id, name): &(KeyId, KeyName)| {
            self.keys.contains_key(id) || self.keyrings.contains(&name.keyring())
        };
        let is_named = ending.key.as_ref().is_some_and(has_key)
            || (ending.id.data_key()).is_some_and(|id| self.data_keys.contains(&id));
        // Erasures are routine, so a time alone does not choose them.
        let is_by_time = self.by.is_none() && self.since.is_some();
        (is_named || (self.named() == 0 && !(is_by_time && ending.is_erasure())))
            && (self.by.is_none() || self.by == ending.by)
            && self.since.is_none_or(|since| ending.at >= since)
    }

    fn named(&self) -> usize {
        let counts = [self.keys.len(), self.keyrings.len(), self.data_keys.len()];
        counts.into_iter().fold(0, usize::saturating_add)
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetPeriod { keyring, period_ms } => {
                match keyring {
                    None => f.write_str("set the protection period of the cluster to ")?,
                    Some(name) => write!(f, "set the protection period of keyring {name} to ")?,
                }
                match period_ms {
                    None => f.write_str("that of the cluster"),
                    Some(0) => f.write_str("0, so that one person can end keys for good"),
                    Some(ms) => DurationMs(*ms).fmt(f),
                }
            }
            Self::Recover(selection) => selection.fmt(f),
            Self::Permit(guarded) => write!(f, "allow {guarded}"),
        }
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.by {
            Some(by) => write!(f, "bring back all that {by} has ended")?,
            None => f.write_str("bring back all that anybody has ended")?,
        }
        if let Some(since) = self.since {
            write!(f, " since {since} ms")?;
        }
        let keys = (self.keys.iter()).map(|(id, name)| format!("key {name} with the id {id}"));
        let keyrings = self.keyrings.iter().map(|name| format!("keyring {name}"));
        let data_keys = self.data_keys.iter().map(|id| format!("data key {id}"));
        let named: Vec<_> = keys.chain(keyrings).chain(data_keys).collect();
        if named.is_empty() && self.by.is_none() && self.since.is_some() {
            return f.write_str(", except the erasures of people");
        } else if named.is_empty() {
            return Ok(());
        }
        write!(f, " of {}", named.join(", "))
    }
}

impl fmt::Display for Guarded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Import {
                name,
                id,
                fingerprint,
            } => write!(
                f,
                "an imported version of key {name} with the id {id}, whose importer can then read all that the version protects \
                 (fingerprint of the material: {})",
                hex::encode(fingerprint)
            ),
            Self::CorrectTime => f.write_str("a correction of recorded time"),
            Self::SwitchOver(site) => write!(
                f,
                "a switchover to site {site}, which cannot bring back all that has ended here"
            ),
        }
    }
}
