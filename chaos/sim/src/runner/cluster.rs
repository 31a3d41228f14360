//! One simulated run, from the seed to the report.

use super::custodians::Desk;
use super::leap::{A_DAY, Leaps, knows};
use super::liar::Lies;
use super::machine::{EPOCH_MS, Machine, host};
use super::nemesis::{CLOCK_JUMP, Field, Nemesis};
use super::network::Wires;
use super::plan::{Disks, HEALING_WORK, Plan, Stream, Wish, rng};
use super::report::Report;
use super::scratch::Scratch;
use super::shared::Shared;
use super::trace::Trace;
use super::watch::Watch;
use super::workload::people;
use crate::invariants::{broken, time_is_of_most_clocks};
use conclave_checker::history::{Answer, History, Recorder};
use conclave_checker::invariants::Violation;
use conclave_core::TimeMs;
use futures::future::join_all;
use rand::RngCore as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};
use turmoil::Sim;

/// If something must still be destroyed or rewrapped at the end, the run goes on for this long. In this time every node
/// must also erase what was destroyed.
const EPILOGUE: Duration = Duration::from_secs(25);
/// How long after the regular end all clocks leap to the date of the destructions. By then no client waits for an
/// answer.
const LEAP_AT: Duration = Duration::from_secs(3);

/// Hosts that run the clients.
pub(super) const CLIENT_HOSTS: u64 = 2;

/// The time that a right clock shows after `elapsed`.
pub(super) fn right_time(elapsed: Duration) -> TimeMs {
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    TimeMs(EPOCH_MS.saturating_add(elapsed_ms))
}

pub(super) struct Run {
    pub(super) plan: Arc<Plan>,
    pub(super) shared: Shared,
    pub(super) desk: Desk,
    pub(super) machines: Vec<Machine>,
    pub(super) watch: Watch,
    pub(super) nemesis: Nemesis,
    pub(super) trace: Trace,
    pub(super) healing_since: Option<Duration>,
    pub(super) has_epilogue: bool,
    pub(super) operations: BTreeSet<String>,
    /// The last field, so that it is dropped last.
    pub(super) scratch: Option<Scratch>,
}

pub(crate) fn simulate(wish: &Wish, trace: &Trace, freeze: fn(Duration)) -> Report {
    let plan = Arc::new(Plan::draw(wish));
    trace.line(Duration::ZERO, &format!("{plan:?}"));
    let mut sim = build(&plan);
    let mut run = Run::new(&plan, trace);
    run.add_hosts(&mut sim);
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
    for machine in &run.machines {
        machine.forget_node();
        sim.crash(host(machine.id).as_str());
    }
    trace.flush();
    report
}

pub(super) fn build<'a>(plan: &Plan) -> Sim<'a> {
    turmoil::Builder::new()
        .rng_seed(rng(plan.seed, Stream::Plan).next_u64() ^ plan.seed)
        .epoch(UNIX_EPOCH + Duration::from_millis(EPOCH_MS))
        .simulation_duration(Duration::MAX)
        .tick_duration(plan.tick)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(plan.latency_max)
        .repair_rate(0.5)
        .tcp_capacity(65_536)
        .build()
}

fn set_distance(sim: &Sim<'_>, plan: &Plan) {
    let Some(latency) = plan.distance else {
        return;
    };
    for one in 1..=plan.nodes {
        for other in 1..one {
            sim.set_link_latency(host(one), host(other), latency);
        }
    }
}

fn recorder(trace: &Trace) -> Recorder {
    let trace = trace.clone();
    Recorder::told_to(Arc::new(move |at, text| trace.line(at, text)))
}

pub(super) fn client_host(number: u64) -> String {
    format!("clients-{number}")
}

impl Run {
    fn new(plan: &Arc<Plan>, trace: &Trace) -> Self {
        let scratch = (plan.disks == Disks::RocksDb)
            .then(|| Scratch::make().expect("a directory for the real disks"));
        // RocksDB gives its databases random names, which are in the files of a checkpoint.
        let wires = Wires::new(plan, scratch.is_none());
        let desk = Desk::default();
        let machines: Vec<Machine> = (1..=plan.nodes)
            .map(|id| Machine::new(plan, id, &wires, scratch.as_ref()))
            .collect();
        let shared = Shared {
            plan: Arc::clone(plan),
            wires: wires.clone(),
            recorder: recorder(trace),
            is_founded: Arc::default(),
            is_over: Arc::default(),
            leaps: Arc::new(Leaps::new(plan.leaps.clone())),
            plaintexts: Arc::default(),
            clients: Arc::default(),
            lies: Lies::default(),
            members: Arc::default(),
            backups: Arc::default(),
            last_backup: Arc::default(),
            unserved: Arc::default(),
            disk_refusals: Arc::default(),
        };
        let clients: Vec<String> = (0..CLIENT_HOSTS).map(client_host).collect();
        Self {
            watch: Watch::new(&machines, trace.clone()),
            nemesis: Nemesis::new(
                Arc::clone(plan),
                &clients,
                wires,
                desk.clone(),
                trace.clone(),
            ),
            plan: Arc::clone(plan),
            shared,
            desk,
            machines,
            trace: trace.clone(),
            healing_since: None,
            has_epilogue: false,
            operations: BTreeSet::new(),
            scratch,
        }
    }

    fn add_hosts(&self, sim: &mut Sim<'_>) {
        for machine in &self.machines {
            let machine = machine.clone();
            sim.host(host(machine.id), move || {
                let machine = machine.clone();
                async move {
                    machine.live().await;
                    Ok(())
                }
            });
        }
        for number in 0..CLIENT_HOSTS {
            let (shared, desk) = (self.shared.clone(), self.desk.clone());
            let machines = self.machines.clone();
            sim.host(client_host(number), move || {
                let (shared, desk, machines) = (shared.clone(), desk.clone(), machines.clone());
                async move {
                    join_all(people(number, &shared, &desk, &machines)).await;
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
        if self.has_epilogue {
            self.plan.length + EPILOGUE
        } else {
            self.plan.length
        }
    }

    fn step(&mut self, sim: &mut Sim<'_>) -> Result<(), Violation> {
        let at = sim.elapsed();
        self.set_clocks(at);
        let mut field = Field {
            at,
            sim,
            machines: &self.machines,
            watch: &mut self.watch,
        };
        if self.healing_since.is_none() && at >= self.plan.healing_from() {
            self.healing_since = Some(at);
            let damaged = self.machines.iter().filter(|it| it.is_damaged());
            self.desk.hurry(damaged.map(|it| it.id).collect());
            self.nemesis.heal(&mut field);
        }
        self.nemesis.step(&mut field)?;
        #[cfg(feature = "next-level")]
        self.note_keys(at);
        if let Err(error) = sim.step() {
            return Err(broken(
                "nodes_go_on",
                "P2",
                format!("a host failed: {error}"),
            ));
        }
        if self
            .healing_since
            .is_some_and(|since| at >= since + HEALING_WORK)
        {
            self.shared.is_over.store(true, Ordering::Relaxed);
        }
        self.check_refusals(at)?;
        self.shared.lies.check()?;
        self.watch.look(sim.elapsed(), &self.machines)?;
        let members = self.watch.ledger.committed().members();
        if *self.shared.members.lock() != *members {
            self.shared.members.lock().clone_from(members);
        }
        let recorded = self.watch.ledger.committed().time();
        let most = self.plan.skew_max.max(CLOCK_JUMP);
        time_is_of_most_clocks::check(recorded, right_time(at + self.ahead(at)), most)
    }

    /// Orders one upgraded node after the other to use a command of the next level.
    #[cfg(feature = "next-level")]
    fn note_keys(&self, at: Duration) {
        let tick = self.plan.tick.as_millis().max(1);
        let number = at.as_millis() / tick;
        let upgraded = self.machines.iter().filter(|it| it.is_upgraded());
        let upgraded: Vec<_> = upgraded.collect();
        let place = usize::try_from(number / 100).unwrap_or(0);
        if number.is_multiple_of(100)
            && let Some(machine) = upgraded.get(place % upgraded.len().max(1))
            && let Some(key) = self.watch.ledger.committed().keys().list("", None).next()
        {
            machine.order(super::machine::Order::Note(key.info.name.clone()));
        }
    }

    fn set_clocks(&self, at: Duration) {
        let is_founded = self.shared.is_founded.load(Ordering::Relaxed);
        let may_leap = is_founded && at < self.plan.healing_from();
        let leaps = &self.shared.leaps;
        let is_known = || {
            // Clocks are wrong by much less than a leap.
            let last = leaps.done().last().map_or(Duration::ZERO, |leap| leap.by);
            let new_time = right_time(leaps.ahead().saturating_sub(last / 2));
            let mut replicas = self.members().filter_map(Machine::replica);
            replicas.all(|it| knows(&it, new_time))
        };
        if let Some(leap) = leaps.step(at, may_leap, is_known) {
            let text = format!("all clocks leap by {} s", leap.by.as_secs());
            self.trace.line(at, &text);
        }
        for machine in &self.machines {
            machine.set_clock(right_time(at + self.ahead(at)));
        }
    }

    /// How far all clocks have leapt.
    pub(super) fn ahead(&self, at: Duration) -> Duration {
        let last = if at >= self.plan.length + LEAP_AT {
            A_DAY
        } else {
            Duration::ZERO
        };
        self.shared.leaps.ahead() + last
    }

    /// Checks that every node with an undamaged disk starts.
    fn check_refusals(&self, at: Duration) -> Result<(), Violation> {
        for machine in self.machines.iter().filter(|it| !it.is_damaged()) {
            // A node may refuse to start because its disk takes no writes or has lost its power.
            let fatal =
                |refusal: &String| refusal.contains("damaged") || refusal.contains("belongs to");
            if let Some(refusal) = machine.refused().filter(fatal) {
                let problem = format!(
                    "node {} refuses to start at {} ms: {refusal}",
                    machine.id,
                    at.as_millis()
                );
                return Err(broken("nodes_go_on", "P2", problem));
            }
        }
        Ok(())
    }

    fn report(&self, at: Duration, violations: Vec<Violation>) -> Report {
        let (_, wire) = self.shared.wires.digest();
        for violation in &violations {
            self.trace.line(at, &format!("VIOLATION {violation}"));
        }
        let (calls, acknowledged, by_kind) = self.shared.recorder.look(count_calls);
        let faults = self.nemesis.counts.iter();
        Report {
            seed: self.plan.seed,
            nodes: self.plan.founders,
            simulated_ms: u64::try_from(at.as_millis()).unwrap_or(u64::MAX),
            calls,
            acknowledged,
            records: self
                .watch
                .ledger
                .entries
                .last()
                .map_or(0, |it| it.audit.size()),
            entries: self.watch.ledger.count(),
            faults: faults
                .map(|(kind, count)| (format!("{kind:?}"), *count))
                .collect(),
            seen: self.seen(by_kind),
            operations: self.operations.clone(),
            healed_ms: self
                .healed_after()
                .map_or(0, |it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX)),
            trace: hex::encode(self.trace.digest()),
            wire: hex::encode(wire),
            tail: if violations.is_empty() {
                Vec::new()
            } else {
                self.trace.tail()
            },
            violations: violations.into_iter().map(Into::into).collect(),
        }
    }

    fn seen(&self, by_kind: BTreeMap<String, u64>) -> BTreeMap<String, u64> {
        let mut seen = by_kind;
        let parts = [&self.watch.seen, &self.watch.ledger.seen, &self.desk.seen()];
        for (what, count) in parts.into_iter().flatten() {
            *seen.entry((*what).to_owned()).or_default() += count;
        }
        let clients = ["client with a stream", "client with single calls"];
        for (what, count) in clients.into_iter().zip(&*self.shared.clients) {
            seen.insert(what.to_owned(), count.load(Ordering::Relaxed));
        }
        if self.plan.disks == Disks::RocksDb {
            seen.insert("run on RocksDB".to_owned(), 1);
        }
        let leaps = u64::try_from(self.shared.leaps.done().len()).unwrap_or(0);
        seen.insert(
            "removed node stopped".to_owned(),
            self.machines
                .iter()
                .map(|it| u64::from(it.is_dismissed()))
                .sum(),
        );
        let in_traces = self.watch.ledger.traces.seen();
        seen.extend(in_traces.map(|(what, count)| (what.to_owned(), count)));
        let refusals = self.shared.disk_refusals.load(Ordering::Relaxed);
        seen.insert("call refused for a nearly full disk".to_owned(), refusals);
        seen.insert("leap of all clocks".to_owned(), leaps);
        let on_wires = self.shared.wires.seen();
        seen.extend(on_wires.map(|(what, count)| (what.to_owned(), count)));
        seen.insert(
            "lie of a peer refused".to_owned(),
            self.shared.lies.refused(),
        );
        seen.insert(
            "write lost with the power".to_owned(),
            self.nemesis.lost_writes,
        );
        seen
    }
}

/// The name under which the report counts a refusal that the simulator must reach.
fn special(reason: &str) -> Option<&'static str> {
    match reason {
        "KEY_COMPROMISED" => Some("call refused for what is compromised"),
        "KEY_PURPOSE" => Some("call refused for what the key is for"),
        "MAC_INVALID" | "SIGNATURE_INVALID" => Some("call refused for what was changed"),
        _ => None,
    }
}

/// The number of all calls and of the acknowledged ones, and the counts by operation and outcome.
fn count_calls(history: &History) -> (u64, u64, BTreeMap<String, u64>) {
    let mut by_kind: BTreeMap<String, u64> = BTreeMap::new();
    let mut acknowledged = 0;
    for call in &history.calls {
        let name = call.asked.operation().unwrap_or("a read");
        if let Some((_, Answer::Refused(reason))) = &call.ended
            && let Some(what) = special(reason)
        {
            *by_kind.entry(what.to_owned()).or_default() += 1;
        }
        let what = match &call.ended {
            Some(_) if call.acknowledged().is_some() => {
                acknowledged += 1;
                format!("call {name}")
            }
            Some((_, Answer::Refused(_))) => "call refused".to_owned(),
            _ => "call unknown".to_owned(),
        };
        *by_kind.entry(what).or_default() += 1;
    }
    let repeats = u64::try_from(history.repeats.len()).unwrap_or(0);
    by_kind.insert("call repeated".to_owned(), repeats);
    (
        u64::try_from(history.calls.len()).unwrap_or(0),
        acknowledged,
        by_kind,
    )
}
