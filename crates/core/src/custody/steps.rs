//! The steps of a handover, up to the entry at which it takes effect.

use super::Custodians;
use super::chain::signed_lines;
use super::handover::{Drawn, Handover, HandoverStep, OldSet, Renewal, Succession};
use super::handover_kind::HandoverKind;
use super::renewal::UnderKek;
use super::service::service_fits;
use super::set::Custody;
use crate::audit::Note;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{Revision, SetId};
use crate::level::Feature;
use crate::limits::{CUSTODIAN_CHAIN_BYTES_MAX, ENCRYPTED_SHARE_BYTES_MAX, OLD_SETS_MAX};
use crate::members::Members;
use crate::names::PrincipalName;
use crate::refusal::{HandoverRefusal, Malformation, Refusal};
use crate::rules::Actor;
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use conclave_record::details::ShareSet;
use std::collections::{BTreeMap, BTreeSet};

impl Custodians {
    pub(crate) fn step_handover(
        &mut self,
        shared: &mut Shared,
        members: &Members,
        entry: Entry,
        (actor, step): (&Actor, &HandoverStep),
        wrapped: &mut impl UnderKek,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let now = self.custody.clone().ok_or(Refusal::NoCustody)?;
        match step {
            HandoverStep::Propose {
                id,
                kind,
                threshold,
                custodians,
            } => {
                let new =
                    self.propose(&now, (*id, entry.revision), *kind, *threshold, custodians)?;
                self.begin_handover(new, note);
            }
            HandoverStep::ProposeNewSecrets {
                id,
                overlap_ms,
                threshold,
                custodians,
            } => {
                let (id, kind) = ((*id, entry.revision), HandoverKind::RotateRoot);
                let mut new = self.propose(&now, id, kind, *threshold, custodians)?;
                now.signers()
                    .ok_or(HandoverRefusal::SecretsNeedSignatures)?;
                (new.later.replaces_secrets, new.later.overlap_ms) = (true, *overlap_ms);
                self.begin_handover(new, note);
            }
            HandoverStep::Abandon { id } => {
                self.handover(*id)?;
                self.abandon_handover(shared, entry);
            }
            HandoverStep::Approve { id } => {
                let (name, handover) = (actor.principal()?, self.handover(*id)?);
                handover.recipients().map_err(Refusal::NotJoined)?;
                handover.approved_by.insert(name.clone());
                self.note_proved(shared, entry, name);
            }
            HandoverStep::Draw { id, drawn } => self.draw(entry, &now, *id, drawn, &[])?,
            HandoverStep::DrawSigned {
                id,
                drawn,
                signatures,
            } => self.draw(entry, &now, *id, drawn, signatures)?,
            HandoverStep::NodeRenewed { kek } => {
                self.renew_node(shared, members, entry.node, *kek)?;
            }
            HandoverStep::Rewrap(versions) => {
                self.rewrap_versions(shared, entry, versions, wrapped)?;
            }
            HandoverStep::DropOldKek { kek } => {
                self.drop_old_kek(shared, entry, *kek, wrapped, note)?;
            }
            HandoverStep::DeclareLost { custodian } => {
                now.custodian(custodian)
                    .ok_or_else(|| HandoverRefusal::NoCustodian(custodian.clone()))?;
                self.succession.lost.insert(custodian.clone());
            }
            HandoverStep::Discard { set } => self.discard(shared, actor.principal()?, *set)?,
        }
        self.save_succession(shared);
        Ok(())
    }

    fn begin_handover(&mut self, new: Handover, note: &mut Note) {
        let names: Vec<_> = new.custodians.keys().map(PrincipalName::as_str).collect();
        let (kind, id, threshold) = (new.kind_text(), new.id, new.threshold);
        note.detail = format!("{kind}, handover {id}, {threshold} of {}", names.join(" ")).into();
        self.succession.handover = Some(new);
    }

    fn draw(
        &mut self,
        entry: Entry,
        now: &Custody,
        id: SetId,
        drawn: &Drawn,
        signatures: &[String],
    ) -> Result<(), Refusal> {
        // The signatures of an abandoned handover are still in the log.
        let is_replayed =
            now.signers().is_some() && self.succession.old_sets.iter().any(|it| it.set == id);
        let handover = self.handover(id)?;
        if handover.drawn.is_some() || handover.approved_by.len() < now.threshold.into() {
            return Err(Refusal::Conflict);
        }
        if is_replayed || !fits(drawn, handover, now) {
            return Err(Refusal::Malformed(Malformation::Custody));
        }
        handover.later.signed = signed_lines(entry, (handover, now), drawn, signatures)?;
        handover.drawn = Some(drawn.clone());
        Ok(())
    }

    fn discard(
        &mut self,
        shared: &Shared,
        name: &PrincipalName,
        set: SetId,
    ) -> Result<(), HandoverRefusal> {
        let mut sets = self.succession.old_sets.iter_mut();
        let own = sets
            .find(|it| it.set == set)
            .and_then(|it| it.discarded.get_mut(name));
        let own = own.ok_or(HandoverRefusal::NoOldShare(set))?;
        let planned = shared.places.jobs().planned().values();
        let newest = planned.map(|repository| repository.look.newest);
        let mut newest = newest.chain([self.succession.backup]).flatten();
        if newest.any(|backup| backup.set == set) {
            return Err(HandoverRefusal::BackupNeedsSet);
        }
        *own = true;
        Ok(())
    }

    pub(crate) fn abandon_handover(&mut self, shared: &mut Shared, entry: Entry) {
        // Custodians may have fetched these shares, and they open the same keys as the present ones.
        if let Some(drawn) = self.succession.handover.take().and_then(|it| it.drawn) {
            self.retire(shared, entry, &drawn.custody).is_abandoned = true;
        }
    }

    pub(super) fn handover(&mut self, id: SetId) -> Result<&mut Handover, HandoverRefusal> {
        let found = self.succession.handover.as_mut().filter(|it| it.id == id);
        found.ok_or(HandoverRefusal::NotFound)
    }

    fn propose(
        &self,
        now: &Custody,
        (id, proposed): (SetId, Revision),
        kind: HandoverKind,
        threshold: u8,
        names: &BTreeSet<PrincipalName>,
    ) -> Result<Handover, Refusal> {
        let Succession {
            handover,
            renewal,
            old_sets,
            ..
        } = &self.succession;
        self.check_root_key(now.first_set())?;
        if let Some(other) = handover {
            return Err(HandoverRefusal::UnderWay(other.id).into());
        }
        // A node that is down delays a renewal. A custodian must be replaceable meanwhile.
        if renewal.is_some() && kind != HandoverKind::Reshare {
            return Err(HandoverRefusal::Renewing.into());
        }
        if old_sets.len() >= OLD_SETS_MAX && kind != HandoverKind::RotateKek {
            return Err(HandoverRefusal::TooMany.into());
        }
        if kind != HandoverKind::RotateKek {
            self.check_room_in_succession()?;
        }
        let present = now
            .custodians
            .iter()
            .map(|it| &it.name)
            .filter(|_| names.is_empty());
        let recipient = |name| {
            let (_, known) = now.custodian(name)?;
            (kind == HandoverKind::RotateKek).then(|| known.recipient.clone())
        };
        let custodians: BTreeMap<_, _> = present
            .chain(names)
            .map(|name| (name.clone(), recipient(name)))
            .collect();
        let changes_shares = threshold != 0 || !names.is_empty();
        let threshold = if threshold == 0 {
            now.threshold
        } else {
            threshold
        };
        if !(2..=custodians.len()).contains(&threshold.into())
            || (changes_shares && kind == HandoverKind::RotateKek)
        {
            return Err(Refusal::Malformed(Malformation::Custody));
        }
        Ok(Handover {
            id,
            kind,
            threshold,
            custodians,
            approved_by: BTreeSet::new(),
            drawn: None,
            proposed,
            later: Later::default(),
        })
    }

    /// Like [`State::check_join`]. `None` if no handover will give this principal a share.
    pub(super) fn check_join_handover(
        &self,
        name: &PrincipalName,
        recipient: &str,
    ) -> Option<Result<bool, Refusal>> {
        let handover = self
            .succession
            .handover
            .as_ref()
            .filter(|it| it.kind != HandoverKind::RotateKek)?;
        let is_used = self
            .custody
            .as_ref()?
            .custodians
            .iter()
            .any(|it| it.recipient == recipient)
            || self
                .succession
                .old_sets
                .iter()
                .any(|it| it.recipients.contains(recipient));
        Some(
            if handover.custodians.get(name)?.as_deref() == Some(recipient) {
                Ok(false)
            } else if !handover.approved_by.is_empty() {
                Err(HandoverRefusal::Approved.into())
            } else if is_used {
                Err(HandoverRefusal::SameRecipient.into())
            } else {
                Ok(true)
            },
        )
    }

    pub(super) fn note_proved(&mut self, shared: &mut Shared, entry: Entry, name: &PrincipalName) {
        self.succession.proved.insert(name.clone(), entry.time);
        self.succession.lost.remove(name);
        self.save_succession(shared);
    }

    /// Also forgets the certificates of former custodians.
    pub(crate) fn keep_certificate(
        &mut self,
        shared: &mut Shared,
        custodian: PrincipalName,
        chain: Vec<Vec<u8>>,
    ) {
        let bytes = chain
            .iter()
            .map(Vec::len)
            .fold(chain.len(), usize::saturating_add);
        if !shared.has(Feature::CustodianCertificates) || bytes > CUSTODIAN_CHAIN_BYTES_MAX {
            return;
        }
        let mut certificates = std::mem::take(&mut self.succession.later.certificates);
        certificates.insert(custodian, chain);
        let handover = self.succession.handover.as_ref();
        certificates.retain(|name, _| {
            self.is_custodian(name) || handover.is_some_and(|it| it.custodians.contains_key(name))
        });
        self.succession.later.certificates = certificates;
        self.save_succession(shared);
    }

    fn retire(&mut self, shared: &mut Shared, entry: Entry, custody: &Custody) -> &mut OldSet {
        // The nodes erase the encrypted shares of the handover from their disks.
        shared.erasures.destroyed = shared.erasures.destroyed.max(entry.revision);
        let custodians = custody.custodians.iter();
        self.succession.old_sets.push(OldSet {
            set: custody.set,
            generation: custody.generation,
            threshold: custody.threshold,
            discarded: custodians
                .clone()
                .map(|it| (it.name.clone(), false))
                .collect(),
            recipients: custodians.map(|it| it.recipient.clone()).collect(),
            is_abandoned: false,
            root_replaced: None,
            kek_dropped: None,
            later: Later::default(),
        });
        self.succession
            .old_sets
            .last_mut()
            .expect("it was just added")
    }

    /// Lets the handover take effect, if all its custodians have confirmed their shares.
    pub(crate) fn complete_handover(&mut self, shared: &mut Shared, entry: Entry) {
        let is_ready = |it: &mut Handover| {
            it.drawn
                .as_ref()
                .is_some_and(|it| it.custody.unconfirmed().is_none())
        };
        let Some(Handover {
            kind,
            proposed,
            later,
            drawn: Some(Drawn {
                custody: mut new, ..
            }),
            ..
        }) = self.succession.handover.take_if(is_ready)
        else {
            return;
        };
        let old = self
            .custody
            .take()
            .expect("there is no handover without custody");

        if kind == HandoverKind::Reshare {
            // A renewal may be under way. Its old KEK is only in the present custody.
            let signers = new.later.signers.take();
            (new.wrapped, new.later) = (old.wrapped.clone(), old.later.clone());
            new.later.signers = signers;
        } else {
            self.succession.renewal = Some(Renewal::default());
        }
        if kind != HandoverKind::RotateKek {
            self.retire(shared, entry, &old).root_replaced =
                (kind == HandoverKind::RotateRoot).then_some(proposed);
            self.succession.proved = new
                .custodians
                .iter()
                .map(|it| (it.name.clone(), entry.time))
                .collect();
            self.succession.lost.clear();
        }
        new.later.first_set = Some(old.first_set());
        let detail = ShareSet {
            generation: new.generation.0,
            kek: new.wrapped.software_kek.kek.0,
            ..new.share_set()
        };
        self.set_custody(shared, new);
        if kind != HandoverKind::RotateKek && !later.signed.is_empty() {
            self.extend_succession(&old, &later.signed, &shared.audit.tree);
        }
        self.save_succession(shared);
        shared.record_event(entry, Op::CompleteHandover, Note::of(detail));
    }
}

/// Whether a node has drawn what the custodians approved.
fn fits(
    Drawn {
        custody: new,
        shares,
    }: &Drawn,
    handover: &Handover,
    now: &Custody,
) -> bool {
    let shares_fit = if handover.kind == HandoverKind::RotateKek {
        shares.is_empty()
            && (new.set, &new.custodians, new.check_value)
                == (now.set, &now.custodians, now.check_value)
    } else {
        let named = new
            .custodians
            .iter()
            .map(|it| (it.name.clone(), it.recipient.clone()));
        new.set == handover.id
            && handover.recipients() == Ok(named.collect())
            && new.custodians.iter().all(|it| !it.confirmed)
            && shares.len() == new.custodians.len()
            && shares
                .iter()
                .all(|it| it.len() <= ENCRYPTED_SHARE_BYTES_MAX)
    };
    let kek = now.wrapped.software_kek.kek;
    let has_both_keks = new.wrapped.software_kek.kek > kek
        && new
            .old_kek()
            .is_some_and(|it| it.kek == kek && it.is_bounded());
    let generation = now
        .generation
        .0
        .checked_add((handover.kind == HandoverKind::RotateRoot).into());
    shares_fit
        && if handover.kind == HandoverKind::Reshare {
            new.old_kek().is_none()
        } else {
            has_both_keks
        }
        && new.is_well_formed()
        && new.threshold == handover.threshold
        && new.signers().is_some() == now.signers().is_some()
        && Some(new.generation.0) == generation
        && service_fits(new, handover, now)
        && (new.audit_verifier_key != now.audit_verifier_key) == handover.replaces_secrets()
}
