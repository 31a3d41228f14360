//! [`Voter`]: what one voter says of a handover, and the checks before a custodian acts on it.

use super::progress;
use super::sender::Sender;
use super::share::{Dealt, Mismatch};
use super::status::answered;
use crate::error::Error;
use crate::fleet::{Answer, Node};
use conclave_client::v1::{CustodyStatus, Handover};
use conclave_crypto::ShareFile;

#[derive(Clone, Copy)]
pub(super) struct Voter<'a> {
    pub(super) node: &'a Node,
    pub(super) status: &'a CustodyStatus,
    pub(super) handover: &'a Handover,
}

/// An approval that has passed the checks. Only this sends a share for a handover.
pub(super) struct Approval<'a> {
    node: &'a Node,
    digest: &'a [u8],
}

/// Returns the voters that know of a handover, in the order of the answers.
pub(super) fn voters(answers: &[Answer<CustodyStatus>]) -> impl Iterator<Item = Voter<'_>> {
    answered(answers)
        .filter(|(node, _)| node.votes)
        .filter_map(|(node, status)| {
            let handover = status.handover.as_ref()?;
            Some(Voter {
                node,
                status,
                handover,
            })
        })
}

/// Returns the new share of `custodian`, as most voters have it. One voter could lie.
pub(super) fn dealt_share<'a>(
    voters: impl Iterator<Item = Voter<'a>>,
    custodian: &'a str,
) -> Result<Dealt<'a>, Error> {
    let dealt = voters.map(|voter| Dealt {
        encrypted: &voter.handover.encrypted_share,
        custodian,
        cluster: &voter.status.cluster_id,
        set: &voter.handover.handover_id,
    });
    let shares: Vec<_> = dealt.filter(|share| !share.encrypted.is_empty()).collect();
    let has_majority =
        |share: &&Dealt| 2 * shares.iter().filter(|other| other == share).count() > shares.len();
    let (problem, remedy) = match shares.iter().find(has_majority) {
        Some(share) => return Ok(*share),
        None if shares.is_empty() => (
            "there is no new share for you",
            "see in `conclave custody status` whether the handover names you, and whether it is approved",
        ),
        None => (
            "the voters have different shares for you",
            "repeat the command when all voters answer. If this goes on, call the security officer",
        ),
    };
    Err(Error::NothingDone {
        problem: problem.to_owned(),
        remedy,
    })
}

impl<'a> Voter<'a> {
    /// Prepares the approval of the handover with this digest. `None` if the voter does not need it. Fails if the voter has another set
    /// of shares, or another handover.
    pub(super) fn approval(
        self,
        share: &ShareFile,
        digest: &'a [u8],
    ) -> Result<Option<Approval<'a>>, Error> {
        Mismatch::check(share, self.status)?;
        if progress::digest(self.handover) != digest {
            return Err(Error::NothingDone {
                problem: "the handover under way has another digest".to_owned(),
                remedy: "read in `conclave custody status` what is proposed now",
            });
        }
        // A voter forgets approvals after ten minutes, and then needs this one again.
        let is_counted = progress::approvers(self.handover).contains(&share.custodian.to_string());
        let node = self.node;
        Ok((!self.handover.drawn && !is_counted).then_some(Approval { node, digest }))
    }
}

impl Approval<'_> {
    /// Sends the share. Fails if the custodian does not know the voter. Otherwise it shows the `note`, also if the voter then refuses.
    pub(super) async fn send(
        self,
        sender: &mut Sender<'_>,
        note: Option<&str>,
    ) -> Result<CustodyStatus, Error> {
        let dialog = sender.context.dialog;
        let recipient = sender.recipient(self.node).await?;
        if let Some(note) = note {
            dialog.note(note);
        }
        Ok(recipient.submit(Some(self.digest)).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::custody::testing::share;
    use conclave_client::v1::UnsealAttempt;

    fn answer(change: impl FnOnce(&mut CustodyStatus, &mut Handover)) -> Answer<CustodyStatus> {
        let mut handover = Handover {
            handover_id: vec![7; 16],
            encrypted_share: b"true".to_vec(),
            ..Handover::default()
        };
        let mut status = CustodyStatus {
            cluster_id: vec![1; 16],
            set_id: vec![2; 16],
            ..CustodyStatus::default()
        };
        change(&mut status, &mut handover);
        status.handover = Some(handover);
        (Node::unknown("a:1"), Ok(status))
    }

    /// Returns whether the share would go to a voter that differs from the others by this change.
    fn is_sent(change: impl FnOnce(&mut CustodyStatus, &mut Handover)) -> Result<bool, String> {
        let answers = [answer(|_, _| {}), answer(change)];
        let [agreed, voter] = [0, 1].map(|index| voters(&answers).nth(index).unwrap());
        let digest = progress::digest(agreed.handover);
        let approval = voter.approval(&share(), &digest);
        approval
            .map(|approval| approval.is_some())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_voter_with_another_set_or_handover_gets_no_share() {
        assert_eq!(is_sent(|_, _| {}), Ok(true));
        let other_set = is_sent(|status, _| status.set_id = vec![9; 16]);
        assert!(
            other_set
                .unwrap_err()
                .contains("does not belong to the set")
        );
        let other_terms = is_sent(|_, handover| handover.threshold = 9);
        assert!(other_terms.unwrap_err().contains("another digest"));
    }

    #[test]
    fn a_voter_that_has_enough_gets_no_share() {
        assert_eq!(is_sent(|_, handover| handover.drawn = true), Ok(false));
        for (name, is_due) in [("alice", false), ("bob", true)] {
            let approvals = Some(UnsealAttempt {
                submitted_by: vec![name.to_owned()],
                ..UnsealAttempt::default()
            });
            assert_eq!(
                is_sent(|_, handover| handover.approvals = approvals),
                Ok(is_due)
            );
        }
    }

    #[test]
    fn no_single_voter_chooses_the_new_share() {
        let lie = || answer(|_, handover| handover.encrypted_share = b"lie".to_vec());
        let answers = [lie(), answer(|_, _| {}), answer(|_, _| {})];
        assert_eq!(
            dealt_share(voters(&answers), "alice").unwrap().encrypted,
            b"true"
        );
        assert!(dealt_share(voters(&answers[..2]), "alice").is_err());
    }
}
