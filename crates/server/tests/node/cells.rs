//! Tries each combination of operation, algorithm, protection and state on a node, and compares the outcome with the
//! documentation. The outcomes must also match `docs/reference/state-matrix.md`, which `CONCLAVE_REWRITE_GOLDEN=1` writes anew.

mod calls;
mod document;
mod spec;
mod strangers;
mod subjects;

use crate::world::World;
use calls::{Clients, perform};
use conclave_core::{KeyState, Purpose};
use futures::StreamExt as _;
use spec::{CALLS, Call, Holder, Outcome, Version, algorithms, expected};
use std::collections::{BTreeMap, BTreeSet};
use subjects::{Subject, VERSION_STATES, is_large};

/// Calls under way at once: equal refusals wait for each other for up to a second.
const CALLS_AT_ONCE: usize = 2_048;

/// The outcomes for keys of one purpose: for a user, and for a user with the role use-compromised.
type Seen = BTreeMap<(KeyState, KeyState, Call), [Outcome; 2]>;

/// One call of one caller on one key.
struct Cell<'a> {
    subject: &'a Subject,
    /// The state of version 1.
    version: KeyState,
    call: Call,
    holder: Holder,
    named: bool,
}

impl Cell<'_> {
    /// The state of the version that the call works with.
    fn version_used(&self) -> KeyState {
        let of_primary = match self.call.version {
            Version::Given => false,
            Version::Nameable => !self.named,
            Version::Primary => true,
        };
        if of_primary && self.subject.rotated {
            KeyState::Active
        } else {
            self.version
        }
    }

    fn expected(&self) -> Outcome {
        let states = (self.subject.state, self.version_used());
        expected(self.call, self.subject.algorithm, states, self.holder)
    }

    fn describe(&self, outcome: &Outcome) -> String {
        let Subject {
            algorithm,
            protection,
            state,
            ..
        } = self.subject;
        format!(
            "{} under {algorithm:?} at {protection:?}, key {state}, version {}, by {:?}: {outcome:?}, not {:?}",
            self.call.title(),
            self.version_used(),
            self.holder,
            self.expected()
        )
    }
}

fn cells(subjects: &[Subject], version: KeyState) -> Vec<Cell<'_>> {
    let mut cells = Vec::new();
    for subject in subjects {
        if subject.state == KeyState::Destroyed && version != KeyState::Destroyed {
            continue;
        }
        for call in CALLS {
            if call.name == "DecryptDataKey" && subject.samples.data_key.is_none() {
                continue;
            }
            let names: &[bool] = match call.version {
                Version::Nameable => &[false, true],
                Version::Given | Version::Primary => &[false],
            };
            for (holder, named) in Holder::ALL
                .into_iter()
                .flat_map(|holder| names.iter().map(move |named| (holder, *named)))
            {
                cells.push(Cell {
                    subject,
                    version,
                    call,
                    holder,
                    named,
                });
            }
        }
    }
    cells
}

/// The outcomes of all cells.
#[derive(Default)]
struct Table {
    seen: BTreeMap<Purpose, Seen>,
    /// Of all callers on all keys.
    outcomes: BTreeSet<Outcome>,
    /// Descriptions of the cells with an unexpected outcome.
    wrong: Vec<String>,
}

/// Tries all cells for one state of the versions.
async fn try_all(clients: &Clients, cells: &[Cell<'_>], table: &mut Table) {
    let asked = cells.iter().enumerate().map(|(number, cell)| async move {
        let channel = clients.get(cell.holder, number);
        let outcome = perform(channel, cell.call, cell.subject, cell.named).await;
        (cell, outcome)
    });
    let outcomes: Vec<_> = futures::stream::iter(asked)
        .buffer_unordered(CALLS_AT_ONCE)
        .collect()
        .await;
    for (cell, outcome) in outcomes {
        table.outcomes.insert(outcome.clone());
        if outcome != cell.expected() {
            table.wrong.push(cell.describe(&outcome));
        }
        let purpose = cell.subject.purpose();
        let place = match cell.holder {
            Holder::Nobody => continue,
            Holder::User => 0,
            Holder::UserOfCompromised => 1,
        };
        if cell.call.takes(cell.subject.algorithm) {
            let of_purpose = table.seen.entry(purpose).or_default();
            let states = (cell.subject.state, cell.version_used(), cell.call);
            let both = of_purpose.entry(states);
            both.or_insert([Outcome::Done, Outcome::Done])[place] = outcome;
        }
    }
}

/// Gives the callers their roles.
async fn grant(world: &World) {
    for (holder, role) in [
        (Holder::User, "user"),
        (Holder::UserOfCompromised, "user"),
        (Holder::UserOfCompromised, "use-compromised"),
    ] {
        let rule = format!("allow {} {role} on demo", holder.principal());
        world.add_rule(&rule).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn every_cell_is_as_documented() {
    let world = World::unsealed().await;
    grant(&world).await;
    let (created, subjects) = subjects::create(&world, "cell", algorithms()).await;
    let quick = algorithms().into_iter().filter(|it| !is_large(*it));
    let (_, ended) = subjects::create(&world, "ended", quick).await;
    let clients = Clients::of(&world);
    let mut table = Table::default();
    subjects::move_versions(&world, &ended, KeyState::Deactivated).await;
    try_all(&clients, &cells(&ended, KeyState::Deactivated), &mut table).await;
    for version in VERSION_STATES {
        subjects::move_versions(&world, &subjects, version).await;
        try_all(&clients, &cells(&subjects, version), &mut table).await;
    }
    let mut wrong = table.wrong;
    let count = wrong.len();
    wrong.truncate(20);
    assert!(wrong.is_empty(), "{count} cells, {}", wrong.join("\n"));
    let document = document::render(&created, &table.seen, &table.outcomes);
    if std::env::var("CONCLAVE_REWRITE_GOLDEN").is_ok_and(|it| it == "1") {
        std::fs::write(document::path(), &document).unwrap();
    }
    let written = std::fs::read_to_string(document::path()).unwrap_or_default();
    assert_eq!(
        written, document,
        "docs/reference/state-matrix.md is not what a node does: look at the difference, and run with CONCLAVE_REWRITE_GOLDEN=1"
    );
}
