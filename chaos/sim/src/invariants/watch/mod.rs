//! Looks into all nodes after every step, and gives each invariant what it needs.

pub(crate) mod ledger;
mod quorums;

use super::leader_ids_are_used_once::LeaderIdsAreUsedOnce;
use super::leaders_are_complete::LeadersAreComplete;
use super::logs_match::LogsMatch;
use super::node_ids_are_kept::NodeIdsAreKept;
use super::{
    broken, commits_are_on_a_quorum, disks_are_alike, keyring_lists_are_complete,
    keys_survive_handovers, lives_begin_durable, members_change_safely, rollbacks_are_real,
    secrets_stay_inside, states_are_equal, states_load_as_saved, tiles_are_durable,
    votes_are_on_a_quorum,
};
use crate::world::machine::{Machine, state_rows};
use crate::world::trace::{Trace, describe};
use conclave_checker::calls::worker::CANARY;
use conclave_checker::invariants::Violation;
use conclave_core::{NodeId, State};
use conclave_env::store::Write;
use conclave_mem::Written;
use conclave_raft::inspect::{LOG_TABLE, META_TABLE, log_entry};
use conclave_raft::{Replica, ReplicaStatus, Role};
use ledger::{Ledger, Shadow, short_hash};
use quorums::{Quorums, durable_vote, holds_durably};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often whole states are compared. Audit roots are compared after every step.
const COMPARE_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Known {
    /// The node's log, as it was written.
    log: BTreeMap<u64, Vec<u8>>,
    /// The next entry that the node will apply.
    next: u64,
    /// The last entry that the node has ever stored.
    reached: u64,
    shadow: Shadow,
    compared: Duration,
    /// Whether the node's rows must be loaded and compared with its state.
    reloads: bool,
    installs: u64,
    resumes: u64,
    snapshot: u64,
    lives: u64,
    fault: Option<String>,
    /// Indexes of the entries that the node wrote in this step.
    fresh: BTreeSet<u64>,
    /// The life in which the node takes part.
    takes_part_in: Option<u64>,
}

pub(crate) struct Watch {
    pub(crate) ledger: Ledger,
    /// How often each rare event was seen.
    pub(crate) seen: BTreeMap<&'static str, u64>,
    nodes: BTreeMap<u64, Known>,
    leaders: LeaderIdsAreUsedOnce,
    complete: LeadersAreComplete,
    logs: LogsMatch,
    ids: NodeIdsAreKept,
    quorums: Quorums,
    trace: Trace,
}

fn index_of(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.get(..8)?.try_into().ok()?))
}

impl Watch {
    pub(crate) fn new(machines: &[Machine], trace: Trace) -> Self {
        let nodes = machines.iter().map(|it| (it.id, Known::default()));
        Self {
            ledger: Ledger::default(),
            seen: BTreeMap::new(),
            nodes: nodes.collect(),
            leaders: LeaderIdsAreUsedOnce::default(),
            complete: LeadersAreComplete::default(),
            logs: LogsMatch::default(),
            ids: NodeIdsAreKept::default(),
            quorums: Quorums::default(),
            trace,
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    fn known(&mut self, node: u64) -> &mut Known {
        self.nodes.entry(node).or_default()
    }

    /// After a crash, the node's log is what the disk kept.
    pub(crate) fn crashed(&mut self, machine: &Machine) {
        machine.disk.take_journal();
        let rows = machine.disk.rows(LOG_TABLE.0, LOG_TABLE.1);
        let rows = rows
            .into_iter()
            .filter_map(|(key, value)| Some((index_of(&key)?, value)));
        self.known(machine.id).log = rows.collect();
    }

    /// Looks at all nodes, and returns the first violation.
    pub(crate) fn look(&mut self, at: Duration, machines: &[Machine]) -> Result<(), Violation> {
        for machine in machines {
            self.known(machine.id).fresh.clear();
            for written in machine.disk.take_journal() {
                self.written(machine.id, written)?;
            }
            disks_are_alike::check(machine.id, &machine.disk)?;
        }
        for machine in machines {
            self.look_at_node(at, machine, machines)?;
        }
        Ok(())
    }

    /// Follows what a node writes to its log.
    fn written(&mut self, node: u64, written: Written) -> Result<(), Violation> {
        if written.database != LOG_TABLE.0 {
            return Ok(());
        }
        for write in written.batch.writes {
            match write {
                Write::Put { table, key, value } if table == LOG_TABLE.1 => {
                    let unreadable = |e| broken("logs_match", "P2", format!("node {node}: {e}"));
                    let entry = log_entry(&value).map_err(unreadable)?;
                    let hash = short_hash(&value);
                    self.logs.written(node, &entry, hash)?;
                    self.quorums.written(&entry);
                    if let Some(index) = index_of(&key) {
                        let known = self.known(node);
                        known.log.insert(index, value);
                        known.fresh.insert(index);
                        known.reached = known.reached.max(index);
                    }
                }
                Write::DeleteRange { table, from, to } if table == LOG_TABLE.1 => {
                    let (from, to) = (
                        index_of(&from).unwrap_or(0),
                        index_of(&to).unwrap_or(u64::MAX),
                    );
                    if to == u64::MAX && self.known(node).log.range(from..).next().is_some() {
                        self.count("log truncated");
                    }
                    self.known(node)
                        .log
                        .retain(|index, _| *index < from || *index >= to);
                }
                Write::Put { table, key, value } if table == META_TABLE.1 && key == b"identity" => {
                    self.ids.is(node, &value)?;
                }
                Write::Put { .. } | Write::Delete { .. } | Write::DeleteRange { .. } => {}
            }
        }
        Ok(())
    }

    fn look_at_node(
        &mut self,
        at: Duration,
        machine: &Machine,
        machines: &[Machine],
    ) -> Result<(), Violation> {
        self.note_fault(at, machine);
        self.look_at_start(machine)?;
        let Some(replica) = machine.any_replica() else {
            return Ok(());
        };
        rollbacks_are_real::check(machine, &replica)?;
        let status = replica.status();
        if status.role == Role::Leader
            && self
                .leaders
                .leads(machine.node_id().0, status.term, machine.lives())?
        {
            self.elected(at, machine, &status, machines)?;
        }
        self.note_snapshots(at, machine, &status);
        let applied = replica.applied().borrow().0;
        // Index 0 is a real entry, so 0 can also mean that nothing is applied yet.
        if applied == 0 && replica.with_state(|state| *state == State::default()) {
            return Ok(());
        }
        self.follow(at, machine, applied, machines)?;
        self.complete.committed(applied, self.leaders.greatest());
        if status.fault.is_some() {
            // After a fault the state may be ahead of the rows. The node no longer answers from this state.
            return Ok(());
        }
        self.compare(at, machine, &replica, applied)
    }

    /// Checks the log that a node found, when it begins to take part in a life or after a failure of its storage.
    fn look_at_start(&mut self, machine: &Machine) -> Result<(), Violation> {
        let known = self.known(machine.id);
        let takes_part = machine.replica().is_some();
        let begins = takes_part && known.takes_part_in != Some(machine.lives());
        known.takes_part_in = takes_part.then(|| machine.lives());
        if !begins {
            return Ok(());
        }
        if self.ledger.has_erased(machine.node_id().0) {
            self.count("start after an erasure");
        }
        let known = self.known(machine.id);
        for (index, found) in &known.log {
            if known.fresh.contains(index) {
                continue;
            }
            let row = index.to_be_bytes();
            let durable = machine.disk.durable_row(LOG_TABLE.0, LOG_TABLE.1, &row);
            let what = format!("entry {index}");
            lives_begin_durable::check(machine.id, &what, found, durable.as_deref())?;
        }
        Ok(())
    }

    fn elected(
        &mut self,
        at: Duration,
        machine: &Machine,
        status: &ReplicaStatus,
        machines: &[Machine],
    ) -> Result<(), Violation> {
        let node = machine.id;
        self.trace
            .line(at, &format!("node {node} leads term {}", status.term));
        self.count("leader elected");
        let leader = (status.term, machine.node_id());
        let voted = |machine: &&Machine| durable_vote(machine).is_some_and(|vote| vote >= leader);
        let voters: Vec<_> = machines
            .iter()
            .filter(voted)
            .map(Machine::node_id)
            .collect();
        votes_are_on_a_quorum::check(
            node,
            status.term,
            &voters,
            self.quorums.has(status.committed, &voters),
        )?;
        let committed = self.ledger.count();
        let pending = self.known(node).log.range(committed..).next().is_some();
        if pending && self.leaders.count() > 1 {
            self.count("leader change during a batch");
        }
        self.complete
            .elected((status.term, leader.1.0), status.last_log)
    }

    /// Traces when a node stops or begins to take part, and why.
    fn note_fault(&mut self, at: Duration, machine: &Machine) {
        let context = machine.context();
        let refusal = context.and_then(|context| context.replica.get().err());
        let fault = refusal
            .map(|error| error.to_string())
            .or_else(|| machine.refused());
        let known = self.known(machine.id);
        if known.fault == fault {
            return;
        }
        known.fault.clone_from(&fault);
        let line = match fault {
            Some(fault) => format!("node {} takes no part: {fault}", machine.id),
            None => format!("node {} takes part again", machine.id),
        };
        self.trace.line(at, &line);
    }

    fn note_snapshots(&mut self, at: Duration, machine: &Machine, status: &ReplicaStatus) {
        let installs = machine.disk.installs();
        let known = self.known(machine.id);
        let (installed, taken) = (installs > known.installs, status.snapshot > known.snapshot);
        known.installs = installs;
        known.snapshot = status.snapshot;
        known.reached = known.reached.max(status.snapshot);
        known.reloads |= installed || taken;
        let resumes = machine.disk.resumes();
        let known = self.known(machine.id);
        if std::mem::replace(&mut known.resumes, resumes) < resumes {
            self.count("snapshot resumed");
        }
        if installed {
            // The node now has the snapshot's state, whatever older entries its log still holds.
            let applied = (status.snapshot + 1).min(self.ledger.count());
            let known = self.known(machine.id);
            known.next = known.next.max(applied);
            self.count("snapshot installed");
            if self.ledger.has_erased(machine.node_id().0) {
                self.count("snapshot installed after an erasure");
            }
            let line = format!(
                "node {} installed a snapshot at {}",
                machine.id, status.snapshot
            );
            self.trace.line(at, &line);
        } else if taken {
            self.count("snapshot taken");
        }
    }

    /// Follows what a node has applied since the last look.
    fn follow(
        &mut self,
        at: Duration,
        machine: &Machine,
        applied: u64,
        machines: &[Machine],
    ) -> Result<(), Violation> {
        let node = machine.id;
        let known = self.known(node);
        if known.lives != machine.lives() {
            known.lives = machine.lives();
            // The node applies again what it lost with its power.
            known.next = known.next.min(applied);
        }
        while self.known(node).next <= applied {
            let index = self.known(node).next;
            if index >= self.ledger.count() {
                self.commit(at, node, index, machines)?;
            } else if let Some(bytes) = self.known(node).log.get(&index) {
                let hash = short_hash(bytes);
                let place = usize::try_from(index).expect("an index fits");
                let committed = short_hash(&self.ledger.entries[place].bytes);
                LogsMatch::applied(node, index, hash, committed)?;
            }
            self.known(node).next += 1;
        }
        Ok(())
    }

    /// Adds an entry to the ledger, when the first node has applied it.
    fn commit(
        &mut self,
        at: Duration,
        node: u64,
        index: u64,
        machines: &[Machine],
    ) -> Result<(), Violation> {
        let logs = self.nodes.values().map(|known| &known.log);
        let own = self.nodes.get(&node).map(|known| &known.log);
        let bytes = own
            .into_iter()
            .chain(logs)
            .find_map(|log| log.get(&index))
            .cloned();
        let nowhere = || {
            let problem = format!("node {node} applied entry {index}, which is in no log");
            broken("logs_match", "P2", problem)
        };
        let bytes = bytes.ok_or_else(nowhere)?;
        let holds = |machine: &&Machine| holds_durably(machine, index, &bytes);
        let holders: Vec<_> = machines
            .iter()
            .filter(holds)
            .map(Machine::node_id)
            .collect();
        commits_are_on_a_quorum::check(node, index, &holders, self.quorums.has(index, &holders))?;
        let line = format!(
            "entry {index} {:016x} applied by node {node}",
            short_hash(&bytes)
        );
        self.trace.line(at, &line);
        let unreadable = |error| broken("logs_match", "P2", format!("entry {index}: {error}"));
        self.quorums
            .committed(&log_entry(&bytes).map_err(unreadable)?);
        let records = self.ledger.push(bytes, at).map_err(unreadable)?;
        keys_survive_handovers::check(self.ledger.committed())?;
        for record in &records {
            self.trace.line(at, &describe(record));
            let is_promoted = |it: &&Machine| {
                record.operation == "MemberPromoted"
                    && record.detail == format!("node {}", it.node_id())
            };
            if let Some(machine) = machines.iter().find(is_promoted) {
                members_change_safely::check_promoted(
                    machine.node_id(),
                    self.known(machine.id).reached,
                )?;
            }
            if record.operation == "Unseal" {
                members_change_safely::check_unsealed(
                    self.ledger.committed().members(),
                    NodeId(record.node_id),
                )?;
            }
        }
        Ok(())
    }

    fn compare(
        &mut self,
        at: Duration,
        machine: &Machine,
        replica: &Replica,
        applied: u64,
    ) -> Result<(), Violation> {
        let place = usize::try_from(applied).expect("an index fits");
        let committed = &self.ledger.entries[place];
        replica.with_state(|state| {
            states_are_equal::check_root(machine.id, applied, state, &committed.audit)
        })?;
        let (ledger, nodes) = (&self.ledger, &mut self.nodes);
        let known = nodes.entry(machine.id).or_default();
        if std::mem::take(&mut known.reloads) {
            tiles_are_durable::check(machine.id, &machine.disk)?;
            replica.with_state(|state| {
                states_load_as_saved::check(machine.id, state, state_rows(machine))
            })?;
        }
        if at < known.compared + COMPARE_EVERY {
            return Ok(());
        }
        known.compared = at;
        let expected = known.shadow.at(ledger, applied);
        replica.with_state(|state| states_are_equal::check(machine.id, applied, state, expected))
    }

    /// At the end of a run, compares whole states once more and searches the disks for secrets and plaintexts.
    pub(crate) fn look_last(
        &mut self,
        at: Duration,
        machines: &[Machine],
        secrets: &[(&'static str, Vec<u8>)],
    ) -> Result<(), Violation> {
        for known in self.nodes.values_mut() {
            known.compared = Duration::ZERO;
            known.reloads = true;
        }
        self.look(at, machines)?;
        let mut secrets = secrets.to_vec();
        secrets.push(("something in clear", CANARY.to_vec()));
        for machine in machines {
            secrets_stay_inside::check(machine.id, &machine.disk, &secrets)?;
            if let Some(replica) = machine.replica() {
                keyring_lists_are_complete::check(machine.id, &replica)?;
            }
        }
        Ok(())
    }
}
