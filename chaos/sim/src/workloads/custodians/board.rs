//! The monitoring that calls the custodians. It shows the last answer of each member, which may be stale.

use super::NAMES;
use super::careless::Careless;
use crate::workloads::person::{Employer, PATIENCE, Person};
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_admin::custody::status::is_unsealed;
use conclave_client::v1::{self, CustodyStatus, SealState};
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// Pauses are so many times longer in a quiet cluster, where the looks would take most of a run's time.
const QUIET_PAUSES: u32 = 4;

pub(super) struct Board<'a> {
    pub(super) shared: &'a Shared,
    /// By machine.
    statuses: RefCell<BTreeMap<u64, CustodyStatus>>,
    /// Whether all custodians have confirmed their first shares.
    pub(super) is_settled: Cell<bool>,
    /// Whether the administrator leads the ceremony with `custody ceremony`. Otherwise it is `custody init`.
    pub(super) is_led: Cell<bool>,
}

impl<'a> Board<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            statuses: RefCell::default(),
            is_settled: Cell::new(false),
            is_led: Cell::new(false),
        }
    }

    /// Shows the node of this machine, as long as it is a member. Also seals it when a fault asks for this.
    pub(super) async fn watch(&self, machine: u64, mut rng: ChaCha8Rng) {
        loop {
            if let Some(status) = Box::pin(self.look(machine, &mut rng)).await {
                let custodians = &status.custodians;
                if !custodians.is_empty() && custodians.iter().all(|custodian| custodian.confirmed)
                {
                    self.is_settled.set(true);
                }
                let is_open = is_unsealed(&status);
                let before = self.statuses.borrow_mut().insert(machine, status);
                if is_open && before.is_some_and(|before| self.needs_shares(&before)) {
                    self.shared.count("unseal");
                }
            } else {
                self.statuses.borrow_mut().remove(&machine);
            }
            self.pause(&mut rng).await;
        }
    }

    /// Returns the last answer of any node.
    pub(super) fn any_status(&self, rng: &mut ChaCha8Rng) -> Option<CustodyStatus> {
        self.statuses.borrow().values().choose(rng).cloned()
    }

    /// Returns the machines whose nodes wait for shares, with their answers.
    pub(super) fn in_need(&self) -> Vec<(u64, CustodyStatus)> {
        let statuses = self.statuses.borrow();
        let in_need = statuses
            .iter()
            .filter(|(_, status)| self.needs_shares(status));
        in_need
            .map(|(machine, status)| (*machine, status.clone()))
            .collect()
    }

    pub(super) fn has_unsealed_node(&self) -> bool {
        self.statuses.borrow().values().any(is_unsealed)
    }

    /// Returns the names of the first custodians.
    pub(super) fn founders(&self) -> &'static [&'static str] {
        &NAMES[..self.shared.plan.custodians.0]
    }

    pub(super) fn is_hurried(&self) -> bool {
        self.shared.custody.lock().is_hurried
    }

    /// Seats a person at a terminal. Most name all members as endpoints, and some only one that has just answered.
    pub(super) fn person(&self, name: &str, rng: &mut ChaCha8Rng) -> Person<'a> {
        let answering = self.statuses.borrow().keys().copied().choose(rng);
        let only = answering.filter(|_| rng.random_ratio(1, 3));
        let machines = self.shared.machines.iter().filter(|machine| {
            only.map_or_else(|| self.is_watched(machine.id), |only| only == machine.id)
        });
        let mut machines: Vec<_> = machines.cloned().collect();
        let first = rng.random_range(0..machines.len());
        machines.rotate_left(first);
        Person::new(
            Employer::Cluster(self.shared),
            name,
            machines,
            rng.next_u64(),
        )
    }

    pub(super) async fn pause(&self, rng: &mut ChaCha8Rng) {
        let is_urgent = self.is_hurried() || !self.is_settled.get();
        let pause_ms = if is_urgent {
            200
        } else {
            rng.random_range(200..=1_000)
        };
        let (pause, plan) = (Duration::from_millis(pause_ms), &self.shared.plan);
        if is_urgent || !plan.is_quiet() {
            return sleep(pause).await;
        }
        let until_hurry = plan.healing_from().saturating_sub(elapsed());
        sleep((pause * QUIET_PAUSES).min(until_hurry).max(pause)).await;
    }

    fn is_watched(&self, machine: u64) -> bool {
        self.shared.seated().contains_key(&machine)
            && !self.shared.custody.lock().switched_off.contains(&machine)
    }

    fn needs_shares(&self, status: &CustodyStatus) -> bool {
        let is_sealed = status.state() == SealState::Sealed;
        status.needs_new_shares
            || (is_sealed && !self.shared.plan.unseals_itself(&status.seal_reason))
    }

    async fn look(&self, machine: u64, rng: &mut ChaCha8Rng) -> Option<CustodyStatus> {
        let shared = self.shared;
        if !self.is_watched(machine) {
            return None;
        }
        let is_to_be_sealed = {
            let seals = &mut shared.custody.lock().seals;
            let index = seals.iter().position(|node| *node == machine);
            index.map(|index| seals.remove(index)).is_some()
        };
        let client = shared.client_at("admin", machine, rng.next_u64(), PATIENCE);
        let status = client
            .custody_status(v1::CustodyStatusRequest {})
            .await
            .ok()?;
        let mut careless = Careless {
            shared,
            machine,
            rng,
        };
        match status.state() {
            SealState::Unsealed if is_to_be_sealed => {
                let name = status
                    .custodians
                    .first()
                    .map_or(NAMES[0], |custodian| &custodian.name);
                if self.person(name, rng).seal(status.node_id).await.is_some() {
                    shared.count("sealed on request");
                }
            }
            SealState::Sealed if !self.needs_shares(&status) => {
                shared.count("node left to find its HSM");
            }
            SealState::Keyless => careless.try_tiebreaker(&status).await,
            SealState::Sealed | SealState::Unsealed if self.needs_shares(&status) => {
                careless.come_first(&status).await;
            }
            SealState::Sealed
            | SealState::Unsealed
            | SealState::Uninitialized
            | SealState::Unspecified => {}
        }
        Some(status)
    }
}
