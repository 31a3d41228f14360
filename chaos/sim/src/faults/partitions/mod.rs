//! The one fault of the profile `partitions`: a partition that lasts until the cluster must have overcome it.

mod shapes;

pub use shapes::partition_names;

use super::Fault;
use super::injector::Injector;
use super::kinds::Kind;
use crate::invariants::majorities_serve::MajoritiesServe;
use crate::world::hosts::host;
use crate::world::links::Wrong;
use crate::world::machine::leader;
use crate::world::orders::Order;
use crate::world::partition::Partition;
use conclave_checker::invariants::Violation;
use conclave_core::NodeId;
use rand::RngExt as _;
use shapes::Leader;
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) const KIND: Kind = Kind {
    name: "LastingPartition",
    new: || Box::<LastingPartition>::default(),
};

/// After this time without a partition, the nodes have replaced their broken connections, and have heard each other again.
const CALM: Duration = Duration::from_secs(4);

#[derive(Default)]
struct LastingPartition {
    judge: Option<MajoritiesServe>,
    /// When the last partition ended.
    ended: Duration,
    next: Next,
}

/// When the next partition begins.
#[derive(Clone, Copy, Default)]
enum Next {
    #[default]
    WhenCalm,
    /// Before the cluster has recovered from the last one.
    AtOnce,
    /// As soon as another node than this one leads, and so before its first commit.
    AtSuccessorOf(u64),
    /// The run has no time for another one.
    Never,
}

impl Fault for LastingPartition {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        if injector.is_active() {
            return;
        }
        match (self.next, leader(injector.machines())) {
            (Next::AtOnce, _) => self.start(injector, Leader::Unknown),
            (Next::WhenCalm, Some(node)) if self.is_calm(injector) => {
                if injector.rng.random_ratio(1, 4) && injector.machine(node).order(Order::Transfer)
                {
                    self.next = Next::AtSuccessorOf(node);
                } else {
                    self.start(injector, Leader::Settled(node));
                }
            }
            (Next::WhenCalm | Next::AtSuccessorOf(_) | Next::Never, _) => {}
        }
    }

    fn step(&mut self, injector: &mut Injector<'_>) {
        if let Next::AtSuccessorOf(old) = self.next
            && let Some(new) = leader(injector.machines()).filter(|node| *node != old)
        {
            self.start(injector, Leader::New(new));
        }
    }

    fn check(&mut self, injector: &Injector<'_>) -> Result<(), Violation> {
        if let Some(judge) = &mut self.judge {
            judge.check(injector.shared, injector.at)?;
        }
        self.judge.take_if(|judge| injector.at >= judge.end());
        Ok(())
    }
}

impl LastingPartition {
    fn start(&mut self, injector: &mut Injector<'_>, leader: Leader) {
        let plan = injector.plan();
        let shape = shapes::draw(injector.rng, plan, leader);
        let partition = shape.partition;
        let judge = MajoritiesServe::new(plan, partition.clone(), shape.promised, injector.at);
        if judge.end() >= plan.healing_from() {
            self.next = Next::Never;
            return;
        }
        let length = judge.end().saturating_sub(injector.at);
        injector.took_effect(&format!("{}: {partition:?}", shape.name));
        injector.shared.count(shape.name);
        break_links(injector, &partition, length);
        for node in &partition.slow {
            slow_down(injector, *node, length);
        }
        (self.ended, self.judge) = (judge.end(), Some(judge));
        self.next = if injector.rng.random_ratio(1, 3) {
            Next::AtOnce
        } else {
            Next::WhenCalm
        };
    }

    /// Whether each node that can serve has done so since the cluster recovered.
    fn is_calm(&self, injector: &Injector<'_>) -> bool {
        let (plan, served) = (injector.plan(), injector.shared.served.lock());
        let mut nodes = (1..=plan.founders).filter(|node| plan.tiebreaker() != Some(*node));
        nodes.all(|node| served.get(&node).is_some_and(|at| *at >= self.ended + CALM))
    }
}

fn break_links(injector: &mut Injector<'_>, partition: &Partition, length: Duration) {
    let links = |pairs: &BTreeSet<(u64, u64)>| -> Vec<_> {
        let index = |node: u64| usize::try_from(node - 1).expect("ids are small");
        pairs
            .iter()
            .map(|(from, to)| (index(*from), index(*to)))
            .collect()
    };
    (injector.counted_as("PartitionPair")).break_links(&links(&partition.cut), Wrong::Cut, length);
    (injector.counted_as("PartitionOneWay")).break_links(
        &links(&partition.lost),
        Wrong::CutOneWay,
        length,
    );
    let barred = partition.barred.iter();
    let barred = barred.map(|(caller, called)| (NodeId(*caller), host(*called)));
    injector.shared.wires.bar(barred.collect());
    injector.undo_after(length, |injector| {
        injector.shared.wires.bar(BTreeSet::new());
    });
}

/// Gives a node a slow disk, or slow links to the other nodes.
fn slow_down(injector: &mut Injector<'_>, node: u64, length: Duration) {
    let delay = injector.millis(30, 500);
    let what = if injector.rng.random() {
        injector.machine(node).disk.set_sync_delay(delay);
        injector.undo_after(length, move |injector| injector.restore_disk_speed(node));
        "partition with a slow disk"
    } else {
        let set = move |injector: &mut Injector<'_>, latency| {
            for link in injector.links_of(node) {
                let [one, other] = injector.hosts_of(link);
                injector
                    .sim
                    .set_link_max_message_latency(one, other, latency);
            }
        };
        set(injector, delay);
        injector.undo_after(length, move |injector| {
            set(injector, injector.plan().latency_max);
        });
        "partition with slow links"
    };
    injector.shared.count(what);
    injector.trace(&format!("{what}: node {node}, {} ms", delay.as_millis()));
}
