//! A run with one cluster, from the seed to the report.
//!
//! It has two phases, as in openraft's `tests-turmoil`. In the first phase, clients work under faults. In the second phase the faults
//! end, and the cluster must elect a leader, serve, and become equal.

use super::report::Report;
use crate::faults::CLOCK_JUMP;
use crate::faults::nemesis::Nemesis;
use crate::invariants::endings_wait_for_their_period::Protection;
use crate::invariants::needed_shares_are_kept::NeededShares;
use crate::invariants::repository::Repository;
use crate::invariants::watch::Watch;
use crate::invariants::{nodes_go_on, peers_speak_for_themselves, time_is_of_most_clocks};
use crate::plan::{A_DAY, HEALING_WORK, Plan, Wish};
use crate::world::fast_forward::knows;
use crate::world::hosts::{CLIENT_HOSTS, build, client_host, host, set_distance};
use crate::world::machine::Machine;
use crate::world::scratch::Scratch;
use crate::world::shared::Shared;
use crate::world::store::Shelf;
use crate::world::time::right_time;
use crate::world::trace::Trace;
use crate::{faults, workloads};
use conclave_checker::invariants::Violation;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use turmoil::Sim;

/// If something must still be destroyed or rewrapped at the end, the run goes on for this long. In this time every node
/// must also erase what was destroyed.
const EPILOGUE: Duration = Duration::from_secs(25);
/// How long after the regular end all clocks leap to the date of the destructions. By then no client waits for an
/// answer.
const LEAP_AT: Duration = Duration::from_secs(3);
/// A key's schedule can make the leader commit an entry just before the end. All members must apply it in this time.
const LAST_ENTRY_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Run {
    pub(super) plan: Arc<Plan>,
    pub(super) shared: Shared,
    pub(super) watch: Watch,
    pub(super) shares: NeededShares,
    pub(super) protection: Protection,
    pub(super) repository: Repository,
    pub(super) nemesis: Nemesis,
    pub(super) healing_since: Option<Duration>,
    pub(super) has_epilogue: bool,
    pub(super) operations: BTreeSet<String>,
    /// The last field, so that it is dropped last.
    pub(super) scratch: Scratch,
}

pub(super) fn simulate(wish: &Wish, trace: &Trace, freeze: fn(Duration)) -> Report {
    let plan = Arc::new(Plan::draw(wish, &faults::pool()));
    trace.line(Duration::ZERO, &format!("{plan:?}"));
    let mut sim = build(&plan);
    let mut run = Run::new(wish, &plan, trace);
    run.add_hosts(wish, &mut sim);
    set_distance(&sim, &plan);
    let mut violations = Vec::new();
    while sim.elapsed() < run.end(sim.elapsed()) {
        freeze(sim.elapsed());
        if let Err(violation) = run.step(&mut sim) {
            violations.push(violation);
            break;
        }
    }
    let at = sim.elapsed();
    if violations.is_empty() {
        violations.extend(run.settle(at));
    }
    if violations.is_empty() && plan.has_disaster {
        violations.extend(run.lose_and_restore(&mut sim, freeze).err());
    }
    // The report comes before the hosts end, so that nothing holds a node when its runtime ends.
    let report = run.report(at, violations);
    for machine in run.shared.machines.iter().chain(&run.shared.rehearsal) {
        machine.forget_node();
        sim.crash(host(machine.id).as_str());
    }
    trace.flush();
    report
}

impl Run {
    fn new(wish: &Wish, plan: &Arc<Plan>, trace: &Trace) -> Self {
        let scratch = Scratch::make().expect("a directory for the files of the run");
        let shared = Shared::new(plan, trace, &scratch);
        Self {
            watch: Watch::new(&shared.machines, trace.clone()),
            shares: NeededShares::default(),
            protection: Protection::default(),
            repository: Repository::new(Shelf::new(&scratch.store("shelf"))),
            nemesis: Nemesis::new(wish, &shared),
            plan: Arc::clone(plan),
            shared,
            healing_since: None,
            has_epilogue: false,
            operations: BTreeSet::new(),
            scratch,
        }
    }

    fn add_hosts(&self, wish: &Wish, sim: &mut Sim<'_>) {
        for machine in &self.shared.machines {
            let machine = machine.clone();
            sim.host(host(machine.id), move || {
                let machine = machine.clone();
                async move {
                    machine.live().await;
                    Ok(())
                }
            });
        }
        if let Some(machine) = self.shared.rehearsal.clone() {
            sim.host(host(machine.id), move || {
                let machine = machine.clone();
                async move {
                    machine.live_when_used().await;
                    Ok(())
                }
            });
        }
        for number in 0..CLIENT_HOSTS {
            let (shared, wish) = (self.shared.clone(), wish.clone());
            sim.host(client_host(number), move || {
                let (shared, wish) = (shared.clone(), wish.clone());
                async move {
                    join_all(workloads::on_host(number, &shared, &wish)).await;
                    Ok(())
                }
            });
        }
    }

    /// The end of the run, as far as it is known at `at`.
    fn end(&mut self, at: Duration) -> Duration {
        if at >= self.plan.length && !self.has_epilogue {
            self.has_epilogue = self.watch.ledger.awaits_something();
        }
        let end = if self.has_epilogue {
            self.plan.length + EPILOGUE
        } else {
            self.plan.length
        };
        let entries = self.watch.ledger.count();
        let lags = |machine: &Machine| {
            !machine.is_damaged() && machine.applied().is_some_and(|index| index.0 + 1 < entries)
        };
        if at >= end && self.members().any(lags) {
            end + LAST_ENTRY_WITHIN
        } else {
            end
        }
    }

    fn step(&mut self, sim: &mut Sim<'static>) -> Result<(), Violation> {
        let at = sim.elapsed();
        self.set_clocks(at);
        if self.healing_since.is_none() && at >= self.plan.healing_from() {
            self.healing_since = Some(at);
            let damaged = self.shared.machines.iter().filter(|it| it.is_damaged());
            self.shared.custody.hurry(damaged.map(|it| it.id).collect());
            self.nemesis.heal(sim, &mut self.watch);
        }
        self.nemesis.step(sim, &mut self.watch)?;
        #[cfg(feature = "next-level")]
        self.note_keys(at);
        sim.step().map_err(nodes_go_on::host_failed)?;
        if self
            .healing_since
            .is_some_and(|since| at >= since + HEALING_WORK)
        {
            self.shared.is_over.store(true, Ordering::Relaxed);
        }
        nodes_go_on::check(&self.shared.machines, at)?;
        peers_speak_for_themselves::check(&self.shared.forgeries)?;
        self.watch.look(sim.elapsed(), &self.shared.machines)?;
        let members = self.watch.ledger.committed().members();
        if *self.shared.members.lock() != *members {
            self.shared.members.lock().clone_from(members);
        }
        let is_new_second = sim.elapsed().as_secs() > at.as_secs();
        if self.plan.has_disaster {
            self.watch_store(at, is_new_second)?;
        }
        if is_new_second {
            self.shares
                .check(self.watch.ledger.committed(), &self.shared.folders)?;
        }
        let right = right_time(at + self.ahead(at));
        (self.protection).check(&self.shared.diary, &self.watch.ledger, right)?;
        let recorded = self.watch.ledger.committed().time();
        let most = self.plan.skew_max.max(CLOCK_JUMP);
        time_is_of_most_clocks::check(recorded, right, most)
    }

    fn watch_store(&mut self, at: Duration, is_new_second: bool) -> Result<(), Violation> {
        let shared = &self.shared;
        for (what, detail) in std::mem::take(&mut shared.store.lock().events) {
            shared.count(what);
            shared.trace.line(at, &format!("store: {what} {detail}"));
        }
        let replicas = shared.machines.iter().filter_map(Machine::replica);
        for time in replicas.filter_map(|replica| replica.time()) {
            shared.times.lock().note(at, time);
        }
        (self.repository).check(shared, &self.watch.ledger, is_new_second)
    }

    /// Orders one upgraded node after the other to use a command of the next level.
    #[cfg(feature = "next-level")]
    fn note_keys(&self, at: Duration) {
        let tick = self.plan.tick.as_millis().max(1);
        let number = at.as_millis() / tick;
        let upgraded = self.shared.machines.iter().filter(|it| it.is_upgraded());
        let upgraded: Vec<_> = upgraded.collect();
        let place = usize::try_from(number / 100).unwrap_or(0);
        if number.is_multiple_of(100)
            && let Some(machine) = upgraded.get(place % upgraded.len().max(1))
            && let Some(key) = self.watch.ledger.committed().keys().list("", None).next()
        {
            machine.order(crate::world::orders::Order::Note(key.info.name.clone()));
        }
    }

    fn set_clocks(&self, at: Duration) {
        let is_founded = self.shared.is_founded.load(Ordering::Relaxed);
        let may_leap =
            is_founded && at < self.plan.healing_from() && !self.shared.wires.is_any_late(at);
        let leaps = &self.shared.fast_forward;
        let is_known = || {
            // Clocks are wrong by much less than a leap.
            let last = leaps.done().last().map_or(Duration::ZERO, |leap| leap.by);
            let new_time = right_time(leaps.ahead().saturating_sub(last / 2));
            let mut replicas = self.members().filter_map(Machine::replica);
            replicas.all(|it| knows(&it, new_time))
        };
        if let Some(leap) = leaps.step(at, may_leap, is_known) {
            let text = format!("all clocks leap by {} s", leap.by.as_secs());
            self.shared.trace.line(at, &text);
        }
        let right = right_time(at + self.ahead(at));
        for machine in self.shared.machines.iter().chain(&self.shared.rehearsal) {
            machine.set_clock(right);
        }
        self.shared.store.step(at, right);
    }

    /// How far all clocks have leapt.
    pub(super) fn ahead(&self, at: Duration) -> Duration {
        let last = if at >= self.plan.length + LEAP_AT {
            A_DAY
        } else {
            Duration::ZERO
        };
        self.shared.fast_forward.ahead() + last
    }
}
