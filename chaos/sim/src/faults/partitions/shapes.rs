//! Draws partitions that the cluster must overcome: the rows of the manual's table, and any other that leaves a connected majority.

use crate::plan::Plan;
use crate::world::partition::Partition;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

const MANUAL: &str = include_str!("../../../../../docs/operate/partitions.md");

/// Who leads when a partition begins.
#[derive(Clone, Copy)]
pub(super) enum Leader {
    Settled(u64),
    /// It has just won its election.
    New(u64),
    Unknown,
}

pub(super) struct Shape {
    pub(super) name: &'static str,
    pub(super) partition: Partition,
    /// The nodes that must serve, by the manual.
    pub(super) promised: BTreeSet<u64>,
}

/// What has happened in each row of the manual's table. Reports count the rows under these names.
pub fn partition_names() -> impl Iterator<Item = &'static str> {
    rows().map(|[_, name, _, _]| name)
}

pub(super) fn draw(rng: &mut ChaCha8Rng, plan: &Plan, leader: Leader) -> Shape {
    let mut nodes: Vec<u64> = (1..=plan.founders).collect();
    nodes.shuffle(rng);
    // As in the manual: the leader is the first, and the tiebreaker is at the third place.
    let led_by = |leader: u64| {
        let mut nodes = nodes.clone();
        nodes.sort_by_key(|node| (*node != leader, plan.tiebreaker() == Some(*node)));
        nodes
    };
    let without_promise = |name, shape| Shape {
        name,
        promised: BTreeSet::new(),
        ..shape
    };
    let mut shape = match (rng.random_range(0..5), leader) {
        (_, Leader::New(node)) => {
            without_promise("row at an election", any_row(rng, &led_by(node)))
        }
        (0..=2, Leader::Settled(node)) => any_row(rng, &led_by(node)),
        (3, _) => without_promise("row with other roles", any_row(rng, &nodes)),
        _ => any_links(rng, &nodes),
    };
    if rng.random_ratio(1, 3)
        && let Some(healthy) = shape.partition.connected_majorities().choose(rng)
    {
        let others = nodes.into_iter().filter(|node| !healthy.contains(node));
        shape.partition.slow = others.filter(|_| rng.random_ratio(2, 3)).collect();
    }
    // A slow member can change who leads.
    if !shape.partition.slow.is_empty() {
        shape.promised.clear();
    }
    shape
}

/// The cells of each row: the number of voters, what has happened, the cut, and the nodes that commit.
fn rows() -> impl Iterator<Item = [&'static str; 4]> {
    let rows = MANUAL.lines().filter_map(|line| {
        let cells = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ");
        <[&str; 4]>::try_from(cells.collect::<Vec<_>>()).ok()
    });
    rows.filter(|[voters, ..]| voters.parse::<usize>().is_ok())
}

/// The first of `nodes` is node 1 of the table, and so on.
fn any_row(rng: &mut ChaCha8Rng, nodes: &[u64]) -> Shape {
    let rows = rows().filter(|[voters, ..]| voters.parse() == Ok(nodes.len()));
    let [_, name, cut, serving] = rows.choose(rng).expect("the manual has rows for 3 and 5");
    let listed = |text: &str| -> BTreeSet<u64> {
        let numbers = text.split(',').map(|number| number.trim().parse::<usize>());
        numbers
            .map(|number| nodes[number.expect("the manual lists numbers") - 1])
            .collect()
    };
    let mut partition = whole(nodes);
    for part in cut.split(';') {
        let (left, right) = part.split_once(['↔', '→']).expect("a cut has an arrow");
        let pairs = if part.contains('↔') {
            &mut partition.cut
        } else {
            &mut partition.barred
        };
        for from in listed(left) {
            pairs.extend(listed(right).into_iter().map(|to| (from, to)));
        }
    }
    Shape {
        name,
        partition,
        promised: listed(serving),
    }
}

/// The first majority of `nodes` keeps its links. Each other link breaks in any way, or stays.
fn any_links(rng: &mut ChaCha8Rng, nodes: &[u64]) -> Shape {
    let mut partition = whole(nodes);
    for (index, outsider) in nodes.iter().enumerate().skip(nodes.len() / 2 + 1) {
        for other in &nodes[..index] {
            let directions = [(*outsider, *other), (*other, *outsider)];
            let pair = *directions.choose(rng).expect("there are two");
            match rng.random_range(0..8) {
                0 | 1 => partition.cut.insert(pair),
                2 => partition.lost.insert(pair),
                3..=5 => partition.barred.insert(pair),
                _ => continue,
            };
        }
    }
    Shape {
        name: "links broken at random",
        partition,
        promised: BTreeSet::new(),
    }
}

fn whole(nodes: &[u64]) -> Partition {
    Partition {
        voters: u64::try_from(nodes.len()).expect("few nodes"),
        ..Partition::default()
    }
}
