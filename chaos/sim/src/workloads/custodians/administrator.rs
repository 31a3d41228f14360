//! The administrator, who holds the ceremony, grants the first roles, and proposes and abandons handovers.

use super::NAMES;
use super::board::Board;
use crate::workloads::prober::until_answered;
use crate::world::machine::Machine;
use crate::world::time::elapsed;
use conclave_checker::history::Asked;
use conclave_client::v1::{self, CustodyStatus, HandoverKind};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// `custody ceremony` needs all nodes at once. Under faults, the administrator turns to `custody init` at this time.
const LEADS_UNTIL: Duration = Duration::from_secs(12);

pub(super) struct Administrator<'a> {
    board: &'a Board<'a>,
    rng: ChaCha8Rng,
}

impl<'a> Administrator<'a> {
    pub(super) fn new(board: &'a Board<'a>, rng: ChaCha8Rng) -> Self {
        Self { board, rng }
    }

    pub(super) async fn run(mut self) {
        let (board, plan) = (self.board, &self.board.shared.plan);
        while !board.is_settled.get() {
            self.hold_ceremony().await;
            board.pause(&mut self.rng).await;
        }
        let mut last = None;
        while plan.has_handovers && elapsed() < plan.healing_from() * 4 / 5 {
            board.pause(&mut self.rng).await;
            let status = board.any_status(&mut self.rng);
            let Some(status) = status.filter(|_| board.shared.is_founded.load(Ordering::Relaxed))
            else {
                continue;
            };
            let admin = board.person("admin", &mut self.rng);
            if status.handover.is_none() && self.rng.random_ratio(1, 8) {
                last = Some(self.draw_handover(&status));
            } else if status.handover.is_some() && self.rng.random_ratio(1, 20) {
                admin.abandon().await;
                continue;
            } else if status.handover.is_none() || !self.rng.random_ratio(1, 8) {
                continue;
            }
            // While a handover is under way, this repeats the last command.
            if let Some(request) = last.clone() {
                admin.rekey(request).await;
            }
        }
    }

    /// Does the administrator's part of the ceremony, if one is due.
    async fn hold_ceremony(&mut self) {
        let (board, shared) = (self.board, self.board.shared);
        let (plan, names) = (&shared.plan, board.founders());
        let requires_signatures = plan.requires_signatures();
        let is_late = !plan.faults.is_empty() && elapsed() > LEADS_UNTIL;
        let leads = requires_signatures && !(plan.seed / 8).is_multiple_of(4);
        board
            .is_led
            .set(leads && !is_late && !shared.machines.iter().any(Machine::is_damaged));
        let admin = board.person("admin", &mut self.rng);
        let threshold = u32::try_from(plan.custodians.1).expect("a small number");
        let _busy = shared.custody.work_on(admin.first_machine());
        if board.is_led.get() {
            admin.ceremony(names, threshold).await;
        } else if let Some(status) = board.any_status(&mut self.rng)
            && self.is_init_due(&status)
        {
            // Sometimes one custodian never gets their share, and the ceremony is held again.
            let is_void = self.rng.random_ratio(1, 4);
            let handed = &names[usize::from(is_void)..];
            if admin
                .init(names, threshold, requires_signatures, handed)
                .await
                .is_some()
            {
                shared.count(if is_void {
                    "ceremony held again"
                } else {
                    "ceremony"
                });
                // Until the board shows these shares, they would seem to be missing.
                for _ in 0..3 {
                    board.pause(&mut self.rng).await;
                }
            }
        }
    }

    /// Whether all have joined, and somebody cannot open a share of the present set.
    fn is_init_due(&self, status: &CustodyStatus) -> bool {
        let (names, folders) = (self.board.founders(), &self.board.shared.folders);
        let has_joined = |name: &&str| status.joined.iter().any(|joined| joined.name == *name);
        names.iter().all(has_joined)
            && names
                .iter()
                .any(|name| folders.share_of(name, &status.set_id).is_none())
    }

    fn draw_handover(&mut self, status: &CustodyStatus) -> v1::ProposeHandoverRequest {
        let kinds = [
            HandoverKind::Reshare,
            HandoverKind::RotateRoot,
            HandoverKind::RotateKek,
        ];
        let kind = *kinds.choose(&mut self.rng).expect("there are three");
        let mut request = v1::ProposeHandoverRequest {
            kind: kind.into(),
            ..Default::default()
        };
        if kind != HandoverKind::RotateKek {
            let count = self.rng.random_range(2..=4_u8);
            request.threshold = self.rng.random_range(2..=count).into();
            let names = NAMES.sample(&mut self.rng, count.into());
            request.custodians = names.map(|name| (*name).to_owned()).collect();
            request.replace_secrets =
                kind == HandoverKind::RotateRoot && status.requires_signatures && count != 3;
            let seconds = if count == 2 { 0 } else { 20 };
            let overlap = prost_types::Duration { seconds, nanos: 0 };
            request.overlap = request.replace_secrets.then_some(overlap);
        }
        request
    }
}

/// Waits for the end of the ceremony, and grants the roles that the other workloads need.
pub(super) async fn grant_roles(board: &Board<'_>, mut rng: ChaCha8Rng) {
    while !(board.is_settled.get() && board.has_unsealed_node()) {
        board.pause(&mut rng).await;
    }
    let shared = board.shared;
    let client = shared.client("admin", 1, rng.next_u64(), Duration::from_secs(5));
    let rules = [
        "allow ops operator on *",
        "allow app user on demo",
        "allow app user on pay",
    ];
    for rule in rules {
        until_answered(shared, "admin", &client, Asked::Grant(rule.to_owned())).await;
    }
    shared.is_founded.store(true, Ordering::Relaxed);
}
