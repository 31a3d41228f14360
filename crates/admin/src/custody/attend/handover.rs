//! A custodian's three steps in a rekey: join with a new identity, approve with the old share, and accept the new one.

use super::questions::not_approved;
use super::{Attendee, View, shares};
use crate::custody::handover::keep_and_confirm;
use crate::custody::identity::{
    Identity, Lock, is_post_quantum, read_identity, read_recipient, wrong,
};
use crate::custody::share::SharePaths;
use crate::custody::status::named;
use crate::custody::voter::{dealt_share, voters};
use crate::custody::{progress, recipients};
use crate::dialog::Topic;
use crate::error::Error;
use crate::files;
use conclave_client::v1::{self, Handover, HandoverKind};
use conclave_crypto::{ShareFile, recipient_of};
use conclave_pki::{fingerprint, fingerprint_of_digest};
use std::path::PathBuf;

const QUESTION: &str =
    "Does each of these custodians see the same fingerprint, and do you approve?";
const BY_HAND: &str = "a rekey names you, but this command does not have your new identity, or cannot keep your files in order: follow the \
    manual (Rekey by hand)";

#[derive(Default)]
pub(super) struct Rekey {
    /// Whether this command has taken part in one. It then waits for its end.
    pub(super) is_attended: bool,
    identity: Option<NewIdentity>,
    pub(super) accepted: Option<ShareFile>,
    shown: String,
}

/// The identity that a custodian has made for a handover.
struct NewIdentity {
    handover_id: Vec<u8>,
    text: Identity,
    recipient: String,
}

impl Attendee<'_> {
    /// Takes the custodian's next step. Returns what is missing.
    pub(super) async fn take_part_in_handover(
        &mut self,
        view: &View,
    ) -> Result<Option<String>, Error> {
        let Some(handover) = &view.status.handover else {
            return Ok(None);
        };
        let own = named(&handover.custodians, &self.name);
        let own = own.filter(|_| handover.kind() != HandoverKind::RotateKek);
        let (can_approve, print) = (
            self.has_share_of(&view.status),
            fingerprint_of_digest(&progress::digest(handover)),
        );
        if (own.is_none() && !can_approve) || self.questions.answer(&print) == Some(false) {
            return Ok(None);
        }
        if let Some(own) = own
            && !self.join(handover, own, &view.status).await?
        {
            self.left.insert(BY_HAND.to_owned());
            return Ok(None);
        }
        self.rekey.is_attended = true;
        match progress::terms(handover) {
            Some(terms) if can_approve && !handover.drawn => {
                if self.questions.answer(&print).is_some() {
                    if let Some(missing) = self.approve(handover, view).await? {
                        return Ok(Some(missing));
                    }
                } else if !self
                    .questions
                    .ask(Topic::Fingerprint, &print, &terms, QUESTION)
                    .await?
                {
                    self.fail_later(not_approved("the rekey", &print));
                    return Ok(None);
                }
                self.rekey.shown = print;
            }
            Some(terms) if self.rekey.shown != print => {
                self.context.dialog.note(&format!(
                    "\n{terms}\n\nRead the first fingerprint to the other custodians."
                ));
                self.rekey.shown = print;
            }
            Some(_) | None => {}
        }
        if handover.drawn && own.is_some_and(|own| !own.confirmed) {
            self.accept(handover, view).await?;
        }
        Ok(progress::missing(&view.status))
    }

    /// Joins with a new identity. `false` if the custodian must go on by hand. Fails if somebody else has joined in their name.
    async fn join(
        &mut self,
        handover: &Handover,
        own: &v1::Custodian,
        status: &v1::CustodyStatus,
    ) -> Result<bool, Error> {
        let (id, paths) = (
            &handover.handover_id,
            self.shares.paths_of(&handover.handover_id),
        );
        if self
            .rekey
            .identity
            .as_ref()
            .is_none_or(|new| new.handover_id != *id)
        {
            if !(paths.identity.exists()
                || self.shares.are_plain() && self.make_identity(&paths, own, status).await?)
            {
                return if own.recipient.is_empty() {
                    Ok(false)
                } else {
                    recipients::check_own(self.context, own).map(|()| false)
                };
            }
            let identity = read_identity(self.context.dialog, &paths.identity).await?;
            let recipient = recipient_of(&identity).map_err(wrong(&paths.identity))?;
            self.report(format!(
                "your new fingerprint as a custodian is {}",
                fingerprint(recipient.as_bytes())
            ));
            self.rekey.identity = Some(NewIdentity {
                handover_id: id.clone(),
                text: identity,
                recipient,
            });
        }
        let NewIdentity { recipient, .. } = self.rekey.identity.as_ref().expect("it was just set");
        if own.recipient.is_empty() {
            recipients::join(self.context, recipient).await?;
        } else if own.recipient != *recipient {
            return recipients::check_own(self.context, own).map(|()| false);
        }
        Ok(true)
    }

    /// Makes the new identity, of the same kind as the usual one and with its protection. `false` if another one has joined.
    async fn make_identity(
        &self,
        paths: &SharePaths,
        own: &v1::Custodian,
        status: &v1::CustodyStatus,
    ) -> Result<bool, Error> {
        let usual = &self.shares.0.identity;
        let present = named(&status.custodians, &self.name);
        let recipient = match present {
            Some(present) => present.recipient.clone(),
            None if usual.exists() => read_recipient(self.context.dialog, usual).await?,
            None => String::new(),
        };
        let file = if own.recipient.is_empty() {
            Lock::like(usual)
                .generate(self.context.dialog, is_post_quantum(&recipient))
                .await?
                .0
        } else if own.recipient == recipient {
            // `conclave enrol` has joined with it.
            shares::read(usual)?
        } else if let Some(earlier) = self.unused_identity_of(&own.recipient).await {
            // A join names no rekey. If another one has taken the place of that for which it was meant, it counts there.
            shares::read(&earlier)?
        } else {
            return Ok(false);
        };
        files::replace(&paths.identity, &file).map(|()| true)
    }

    async fn unused_identity_of(&self, recipient: &str) -> Option<PathBuf> {
        for path in self.shares.unused_identities() {
            let found = read_recipient(self.context.dialog, &path).await;
            if found.is_ok_and(|found| found == recipient) {
                return Some(path);
            }
        }
        None
    }

    /// Gives the share to the voter with the lowest id, which collects all approvals. Returns what is missing for that.
    async fn approve(&mut self, handover: &Handover, view: &View) -> Result<Option<String>, Error> {
        let (Some(voter), Some(sender)) = (voters(&view.answers).next(), &mut self.sender) else {
            return Ok(None);
        };
        let digest = progress::digest(handover);
        match voter.approval(&sender.share, &digest) {
            Ok(Some(approval)) => {
                approval.send(sender, None).await?;
                self.report("you have approved the rekey".to_owned());
            }
            Ok(None) => {}
            // It may only lag behind the others.
            Err(_) => {
                return Ok(Some(format!(
                    "{} to agree with the other nodes on the rekey",
                    voter.node.name
                )));
            }
        }
        Ok(None)
    }

    async fn accept(&mut self, handover: &Handover, view: &View) -> Result<(), Error> {
        let new = self
            .rekey
            .identity
            .as_ref()
            .expect("the custodian has joined");
        let paths = self.shares.paths_of(&handover.handover_id);
        let voters = voters(&view.answers)
            .filter(|voter| voter.handover.handover_id == handover.handover_id);
        let dealt = dealt_share(voters, &self.name)?;
        let mut sender = self.sender_of(dealt.open(&new.text, &paths.identity)?)?;
        shares::set_aside_other(&paths.share, dealt.encrypted)?;
        keep_and_confirm(&mut sender, dealt.encrypted, &paths.share).await?;
        self.rekey.accepted = Some(sender.share);
        self.report("you have accepted your new share".to_owned());
        Ok(())
    }
}
