//! Handovers: other custodians, another root key or another KEK, while the cluster serves (docs/adr/0027).
//!
//! An administrator proposes a handover. A quorum of the custodians approves it with their shares, and a node draws the new
//! custody. When all new custodians have confirmed their shares, one log entry replaces the old custody with the new one.

use super::handover_kind::HandoverKind;
use super::set::Custody;
use crate::codec::{Later, later_fields};
use crate::descriptor::{About, By, Descriptor};
use crate::ids::{Generation, KekNumber, KeyId, NodeId, Revision, SetId, TimeMs, VersionNumber};
use crate::level::Feature;
use crate::limits::{CUSTODIANS_MAX, OVERLAP_MAX_MS, SHARE_PROVED_WITHIN_MS};
use crate::material::Wrapped;
use crate::names::PrincipalName;
use crate::places::Backup;
use crate::refusal::Missing;
use crate::rules::{Permission, Scope};
use conclave_record::AuditOperation as Op;
use conclave_record::details::LostCustodian;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The kind of a handover that replaces the secrets, in its digest and its audit record.
pub fn replace_secrets_kind(kind: &str, overlap_ms: u64) -> String {
    format!("{kind} --replace-secrets --overlap {}s", overlap_ms / 1_000)
}

/// A handover that has not taken effect yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// Also the id of the new set of shares.
    pub id: SetId,
    pub kind: HandoverKind,
    pub threshold: u8,
    /// The new custodians and their recipients. `None` until the custodian has joined.
    pub custodians: BTreeMap<PrincipalName, Option<String>>,
    pub approved_by: BTreeSet<PrincipalName>,
    pub drawn: Option<Drawn>,
    pub proposed: Revision,
    pub later: Later<HandoverFields>,
}

/// The fields that came with the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverFields {
    pub replaces_secrets: bool,
    /// How long the credentials of the old service key last after the handover.
    pub overlap_ms: u64,
    /// The statement and its signatures, as lines of the succession. Empty until a signed handover is drawn.
    pub signed: String,
    pub later: Later<()>,
}

/// What custodians approve: a digest of everything that they have read about the handover. An id would not do, because an attacker
/// with the identity of a node can propose something else under the same id.
pub fn handover_digest<'a>(
    id: &[u8],
    kind: &str,
    threshold: u32,
    recipients: impl Iterator<Item = (&'a str, &'a str)>,
) -> [u8; 32] {
    let lines = recipients.flat_map(<[&str; 2]>::from).map(str::as_bytes);
    let (threshold, mut hash) = (threshold.to_be_bytes(), Sha256::new());
    let mut add = |part: &[u8]| hash.update(Sha256::digest(part));
    for part in [b"conclave/1/handover", id, kind.as_bytes(), &threshold] {
        add(part);
    }
    lines.for_each(add);
    hash.finalize().into()
}

impl Handover {
    /// Whether this rotation of the root key also replaces the audit signing key and the service key.
    pub fn replaces_secrets(&self) -> bool {
        self.later.replaces_secrets
    }

    pub fn overlap_ms(&self) -> u64 {
        self.later.overlap_ms
    }

    pub(super) fn kind_text(&self) -> String {
        if self.replaces_secrets() {
            replace_secrets_kind(self.kind.as_str(), self.overlap_ms())
        } else {
            self.kind.as_str().to_owned()
        }
    }

    pub fn digest(&self) -> [u8; 32] {
        let recipients = self
            .custodians
            .iter()
            .map(|(name, it)| (name.as_str(), it.as_deref().unwrap_or_default()));
        handover_digest(
            &self.id.0,
            &self.kind_text(),
            self.threshold.into(),
            recipients,
        )
    }

    /// The new custodians with their recipients, in the order of their shares.
    pub fn recipients(&self) -> Result<Vec<(PrincipalName, String)>, Missing> {
        let late = self
            .custodians
            .iter()
            .filter(|(_, recipient)| recipient.is_none());
        let joined = self
            .custodians
            .iter()
            .filter_map(|(name, it)| Some((name.clone(), it.clone()?)));
        Missing::of(late.map(|(name, _)| name)).map_or_else(|| Ok(joined.collect()), Err)
    }
}

/// The custody that a handover leads to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drawn {
    pub custody: Custody,
    /// Each is encrypted to its custodian. They wait here, so that no lost answer loses a share.
    pub shares: Vec<Vec<u8>>,
}

/// The move from the old software KEK to the new one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// Nodes that have the new KEK, or no keys at all. Their HSMs have nothing of an older root key.
    pub nodes: BTreeSet<NodeId>,
    /// Set once all members were among these nodes. From then on, the new KEK wraps.
    pub is_rewrapping: bool,
    pub rewrapped_versions: u64,

    pub later: Later<()>,
}

/// Shares that the cluster no longer takes. They still open copies of a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldSet {
    pub set: SetId,
    pub generation: Generation,
    pub threshold: u8,
    /// Whether each custodian has said that their share is destroyed.
    pub discarded: BTreeMap<PrincipalName, bool>,
    /// Old copies of a disk have the encrypted shares. So these identities are destroyed, too, and never used again.
    pub recipients: BTreeSet<String>,
    /// These shares never took effect.
    pub is_abandoned: bool,
    /// If this was the last set of its root key: when the next root key was proposed.
    pub root_replaced: Option<Revision>,
    /// When the next renewal ended.
    pub kek_dropped: Option<Revision>,
    pub later: Later<()>,
}

/// What has happened to the custody since the ceremony.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Succession {
    pub handover: Option<Handover>,
    pub renewal: Option<Renewal>,
    /// Software KEKs with lower numbers are gone.
    pub kek_min: KekNumber,
    /// The oldest first.
    pub old_sets: Vec<OldSet>,
    /// When each custodian last proved their share.
    pub proved: BTreeMap<PrincipalName, TimeMs>,
    pub lost: BTreeSet<PrincipalName>,
    /// The newest backup that somebody has confirmed.
    pub backup: Option<Backup>,
    pub later: Later<SuccessionFields>,
}

later_fields! {
    /// The fields that the succession has gained since the second level.
    pub struct SuccessionFields {
        SuccessionFields {
            /// The certificates with which custodians last proved their shares, each with its intermediate ones, in DER.
            certificates: BTreeMap<PrincipalName, Vec<Vec<u8>>>,
        }
        Chain {
            /// See [`super::Custodians::audit_succession`]. Empty until a signed handover has replaced the shares.
            text: String,
        }
    }
}

impl Succession {
    /// Whether a custodian has proved their share in the last year, and was not declared lost since.
    pub fn can_count_on(&self, name: &PrincipalName, now: TimeMs) -> bool {
        let is_recent = |at: &TimeMs| now.0.saturating_sub(at.0) <= SHARE_PROVED_WITHIN_MS;
        self.proved.get(name).is_some_and(is_recent) && !self.lost.contains(name)
    }

    /// Whether the handover under way gives the principal a share of this set.
    pub fn will_hold(&self, name: &PrincipalName, set: SetId) -> bool {
        self.handover
            .as_ref()
            .is_some_and(|it| it.id == set && it.custodians.contains_key(name))
    }

    /// `None` if the principal had no share of this old set.
    pub fn has_discarded(&self, name: &PrincipalName, set: SetId) -> Option<bool> {
        self.old_sets
            .iter()
            .find(|it| it.set == set)?
            .discarded
            .get(name)
            .copied()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverStep {
    /// No custodians, or a threshold of 0, stand for the present ones. The proposer draws the id.
    Propose {
        id: SetId,
        kind: HandoverKind,
        threshold: u8,
        custodians: BTreeSet<PrincipalName>,
    },
    Abandon {
        id: SetId,
    },
    /// The node has checked the custodian's share.
    Approve {
        id: SetId,
    },
    Draw {
        id: SetId,
        drawn: Box<Drawn>,
    },
    /// See [`Renewal::nodes`].
    NodeRenewed {
        kek: KekNumber,
    },
    /// At most [`crate::limits::REWRAPS_PER_COMMAND_MAX`] versions, under the new KEK.
    Rewrap(Vec<(KeyId, VersionNumber, Wrapped)>),
    /// Deletes the KEK before this one.
    DropOldKek {
        kek: KekNumber,
    },
    DeclareLost {
        custodian: PrincipalName,
    },
    /// A custodian says that they have destroyed their old share and its identity.
    Discard {
        set: SetId,
    },
    /// Proposes a rotation of the root key that [replaces the secrets](Handover::replaces_secrets).
    ProposeNewSecrets {
        id: SetId,
        overlap_ms: u64,
        threshold: u8,
        custodians: BTreeSet<PrincipalName>,
    },
    /// For a cluster that requires signatures. A threshold of the present custodians has signed [`Drawn::statement`].
    DrawSigned {
        id: SetId,
        drawn: Box<Drawn>,
        signatures: Vec<String>,
    },
}

impl HandoverStep {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let of = |operation, act, detail: String| {
            Descriptor::new(operation, act, About::Scope(Scope::All)).detail(detail)
        };
        let by_node =
            |operation, detail| of(operation, Permission::ChangeCustody, detail).by(By::Node);
        match self {
            Self::Propose { kind, .. } => of(
                Op::ProposeHandover,
                Permission::ChangeCustody,
                kind.as_str().to_owned(),
            ),
            Self::ProposeNewSecrets { overlap_ms, .. } => of(
                Op::ProposeHandover,
                Permission::ChangeCustody,
                replace_secrets_kind(HandoverKind::RotateRoot.as_str(), *overlap_ms),
            )
            .needs(Feature::ServiceKeyRotation),
            Self::DrawSigned { id, .. } => by_node(Op::DrawHandover, format!("handover {id}"))
                .needs(Feature::CustodianSignatures),
            Self::Abandon { id } => of(
                Op::AbandonHandover,
                Permission::ChangeCustody,
                format!("handover {id}"),
            ),
            Self::Approve { id } => of(
                Op::ApproveHandover,
                Permission::Unseal,
                format!("handover {id}"),
            ),
            Self::Draw { id, drawn } => {
                by_node(Op::DrawHandover, format!("handover {id}")).since(drawn.custody.since())
            }
            Self::NodeRenewed { kek } => by_node(
                Op::RenewNode,
                format!("ready for KEK {kek}, and has nothing of an older root key"),
            ),
            Self::Rewrap(versions) => {
                by_node(Op::RewrapVersions, format!("{} versions", versions.len()))
            }
            Self::DropOldKek { kek } => by_node(Op::DropOldKek, format!("only KEK {kek} is left")),
            Self::DeclareLost { custodian } => of(
                Op::DeclareCustodianLost,
                Permission::ChangeCustody,
                String::new(),
            )
            .detail(LostCustodian {
                name: custodian.to_string(),
            }),
            Self::Discard { set } => of(Op::DiscardShare, Permission::Unseal, format!("set {set}")),
        }
    }

    pub fn is_bounded(&self) -> bool {
        !matches!(self, Self::Propose { custodians, .. } | Self::ProposeNewSecrets { custodians, .. } if custodians.len() > CUSTODIANS_MAX)
            && !matches!(self, Self::ProposeNewSecrets { overlap_ms, .. } if *overlap_ms > OVERLAP_MAX_MS)
    }
}
