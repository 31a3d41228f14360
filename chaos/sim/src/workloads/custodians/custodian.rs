//! One custodian, who comes when the board shows a duty, and sometimes without one. Most run `custody attend`. The others take each step
//! with its own command, and keep their files in order themselves (docs/operate/rekey-by-hand.md).

use super::board::Board;
use crate::workloads::commands::{IDENTITY, SHARE, naming};
use crate::workloads::person::{PATIENCE, Person};
use conclave_admin::custody::progress;
use conclave_admin::custody::sender::SendOptions;
use conclave_client::v1::{ClusterStatusRequest, CustodyStatus, Handover, HandoverKind, OldSet};
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::fs;

pub(super) struct Custodian<'a> {
    board: &'a Board<'a>,
    name: &'static str,
    attends: bool,
    rng: ChaCha8Rng,
}

impl<'a> Custodian<'a> {
    pub(super) fn new(board: &'a Board<'a>, name: &'static str, mut rng: ChaCha8Rng) -> Self {
        // `attend` would also unseal a node that must unseal itself.
        let attends = rng.random_ratio(2, 3) && !board.shared.plan.has_auto_unseal();
        Self {
            board,
            name,
            attends,
            rng,
        }
    }

    pub(super) async fn run(mut self) {
        let board = self.board;
        let is_founder = board.founders().contains(&self.name);
        // Some lose their first identity, and join again with another.
        if is_founder && self.rng.random_ratio(1, 6) {
            let person = self.person();
            person.join(&person.file(IDENTITY)).await;
            drop(fs::remove_file(person.file(IDENTITY)));
        }
        loop {
            board.pause(&mut self.rng).await;
            let Some(status) = board.any_status(&mut self.rng) else {
                continue;
            };
            if !board.is_settled.get() {
                if is_founder {
                    Box::pin(self.take_part_in_ceremony(&status)).await;
                }
            } else if self.attends {
                Box::pin(self.attend(&status)).await;
            } else {
                Box::pin(self.work_by_hand(&status)).await;
            }
        }
    }

    fn person(&mut self) -> Person<'a> {
        self.board.person(self.name, &mut self.rng)
    }

    async fn take_part_in_ceremony(&mut self, status: &CustodyStatus) {
        let (person, is_led) = (self.person(), self.board.is_led.get());
        let identity = person.file(IDENTITY);
        let joined = status.joined.iter().find(|joined| joined.name == self.name);
        let must_join = match joined {
            Some(joined) => person
                .folders()
                .identity_of(self.name, &joined.recipient)
                .is_none(),
            None => !(is_led && identity.exists()),
        };
        let has_confirmed = status
            .custodians
            .iter()
            .any(|own| own.name == self.name && own.confirmed);
        if must_join {
            person.join(&identity).await;
        } else if is_led {
            person.attend().await;
        } else if person.file(SHARE).exists() && (!has_confirmed || self.rng.random_ratio(1, 4)) {
            person.confirm().await;
        } else {
            self.unseal(status).await;
        }
    }

    async fn attend(&mut self, status: &CustodyStatus) {
        let (shared, in_need) = (self.board.shared, self.in_need(status));
        let has_duty = status
            .handover
            .as_ref()
            .is_some_and(|handover| self.has_duty(handover, status))
            || (self.old_set(status).is_some() && self.has_leisure(10));
        if in_need.is_empty() && !has_duty && !self.has_leisure(100) {
            return;
        }
        let person = self.person();
        let kept = shared.folders.share_of(self.name, &status.set_id);
        // In `attend`, each look at a machine that is switched off takes seconds.
        let names_nodes =
            !shared.custody.lock().switched_off.is_empty() || self.rng.random_ratio(1, 4);
        if names_nodes
            && !in_need.is_empty()
            && kept.is_some_and(|kept| kept.share == person.file(SHARE))
        {
            return self.unseal(status).await;
        }
        let _busy = shared.custody.work_on(
            in_need
                .first()
                .map_or(person.first_machine(), |node| node.machine),
        );
        person.attend().await;
    }

    async fn work_by_hand(&mut self, status: &CustodyStatus) {
        self.unseal(status).await;
        if let Some(handover) = &status.handover {
            if self.has_duty(handover, status) || self.rng.random_ratio(1, 10) {
                self.take_part_in_handover(handover, status).await;
            }
        } else if let Some(old) = self.old_set(status)
            && self.has_leisure(10)
            && self.are_repositories_current(status).await
        {
            if let Some(kept) = self.board.shared.folders.share_of(self.name, &old.set_id) {
                fs::remove_file(kept.share)
                    .and_then(|()| fs::remove_file(kept.identity))
                    .expect("they were just read");
            }
            self.person().discard(&old.set_id).await;
        }
    }

    /// Whether `conclave status` shows a backup for the present shares in each planned repository.
    async fn are_repositories_current(&mut self, status: &CustodyStatus) -> bool {
        let shared = self.board.shared;
        if !shared.plan.has_disaster {
            return true;
        }
        let client = shared.client(self.name, 0, self.rng.next_u64(), PATIENCE);
        let answer = client.cluster_status(ClusterStatusRequest::default()).await;
        let recovery = answer.ok().and_then(|answer| answer.recovery);
        recovery.is_some_and(|recovery| {
            let mut planned = recovery.repositories.iter();
            planned.all(|repository| repository.backup_set_id == status.set_id)
        })
    }

    /// Runs `custody unseal`, if a node needs this custodian's share.
    async fn unseal(&mut self, status: &CustodyStatus) {
        let (shared, in_need) = (self.board.shared, self.in_need(status));
        let Some(first) = in_need.first() else { return };
        let Some(send) = self.naming_share(status) else {
            return;
        };
        let _busy = shared.custody.work_on(first.machine);
        let names_nodes =
            shared.plan.has_auto_unseal() || self.board.is_hurried() || self.rng.random();
        let named = in_need.iter().filter(|_| names_nodes).map(|node| node.id);
        self.person()
            .unseal(&send, &named.collect::<Vec<_>>())
            .await;
    }

    async fn take_part_in_handover(&mut self, handover: &Handover, status: &CustodyStatus) {
        let (person, id) = (self.person(), hex::encode(&handover.handover_id));
        let named = handover
            .custodians
            .iter()
            .find(|named| named.name == self.name);
        let named = named.filter(|_| handover.kind() != HandoverKind::RotateKek);
        let identity = named.map(|named| {
            let known = person.folders().identity_of(self.name, &named.recipient);
            known.unwrap_or_else(|| person.file(&format!("identity-{id}.txt")))
        });
        match identity {
            Some(identity) if handover.drawn => {
                person
                    .accept(&identity, &person.file(&format!("share-{id}.age")))
                    .await;
            }
            Some(identity) if named.is_some_and(|named| named.recipient.is_empty()) => {
                person.join(&identity).await;
            }
            _ => {
                let Some(send) = self.naming_share(status) else {
                    return;
                };
                let _busy = self.board.shared.custody.work_on(person.first_machine());
                person.approve(&progress::digest(handover), &send).await;
            }
        }
    }

    /// Whether the handover waits for this custodian to join, to approve or to accept.
    fn has_duty(&self, handover: &Handover, status: &CustodyStatus) -> bool {
        let named = handover
            .custodians
            .iter()
            .find(|named| named.name == self.name);
        if handover.drawn {
            return named.is_some_and(|named| !named.confirmed);
        }
        if handover
            .custodians
            .iter()
            .any(|named| named.recipient.is_empty())
        {
            return named.is_some_and(|named| named.recipient.is_empty());
        }
        self.is_custodian(status)
            && !progress::approvers(handover)
                .iter()
                .any(|name| name == self.name)
    }

    /// Returns the nodes that wait for this custodian's share. Some custodians forget that they have given it.
    fn in_need(&mut self, status: &CustodyStatus) -> Vec<Node> {
        let forgets = self.rng.random_ratio(1, 8);
        let lacks = |status: &CustodyStatus| {
            let mut given = status
                .attempt
                .iter()
                .flat_map(|attempt| &attempt.submitted_by);
            forgets || given.all(|name| name != self.name)
        };
        let all = self
            .board
            .in_need()
            .into_iter()
            .filter(|(_, own)| self.is_custodian(status) && lacks(own));
        all.map(|(machine, own)| Node {
            machine,
            id: own.node_id,
        })
        .collect()
    }

    /// Returns a set whose share this custodian is told to destroy.
    fn old_set<'s>(&self, status: &'s CustodyStatus) -> Option<&'s OldSet> {
        let is_free = |old: &&OldSet| old.set_id != status.backup_set_id;
        status
            .old_sets
            .iter()
            .filter(is_free)
            .find(|old| old.kept_by.iter().any(|name| name == self.name))
    }

    /// Returns true at one look in `looks`, for what can wait. After the last fault the nodes must become equal, so nobody does it then.
    fn has_leisure(&mut self, looks: u32) -> bool {
        !self.board.is_hurried() && self.rng.random_ratio(1, looks)
    }

    fn is_custodian(&self, status: &CustodyStatus) -> bool {
        status
            .custodians
            .iter()
            .any(|custodian| custodian.name == self.name)
    }

    fn naming_share(&self, status: &CustodyStatus) -> Option<SendOptions> {
        self.board
            .shared
            .folders
            .share_of(self.name, &status.set_id)
            .map(naming)
    }
}

struct Node {
    machine: u64,
    id: u64,
}
