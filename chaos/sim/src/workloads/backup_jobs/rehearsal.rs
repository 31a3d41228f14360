//! People practise a restore while the cluster runs. The restored copy is a second incarnation, and its job has the same repository. Sometimes
//! they tell it to take the repository over, and an operator must later take it back.

use super::PATIENCE;
use super::job::Job;
use crate::workloads::backups::{pieces, read_backup};
use crate::workloads::commands::naming;
use crate::workloads::person::{Employer, Person};
use crate::workloads::recovery::member;
use crate::world::folders::Folders;
use crate::world::hosts::CLUSTER;
use crate::world::machine::{Machine, state_rows};
use crate::world::orders::Order;
use crate::world::shared::Shared;
use crate::world::store::Writer;
use crate::world::time::elapsed;
use conclave_admin::backup::TakeOver;
use conclave_backup::Trust;
use conclave_core::{SetId, State};
use conclave_env::Clock as _;
use conclave_mem::MemEntropy;
use conclave_server::restore::{Origin, Restore};
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn run(shared: &Shared, mut rng: ChaCha8Rng) {
    let Some(machine) = &shared.rehearsal else {
        return;
    };
    sleep(shared.plan.healing_from() * rng.random_range(10..50) / 100).await;
    let set = loop {
        if shared.store.lock().hostility.is_some()
            && let Some(set) = restore(shared, machine, rng.next_u64()).await
        {
            break set;
        }
        sleep(PAUSE).await;
    };
    // They practise with copies of their files.
    let mut apart = shared.clone();
    apart.folders = Folders::new(shared.folders.root().join("rehearsal"));
    while !machine.is_unsealed() {
        sleep(PAUSE).await;
        for kept in shared.folders.in_safe(set.as_bytes()) {
            let (name, endpoints) = (kept.opened.custodian.to_string(), vec![machine.clone()]);
            let custodian =
                Person::new(Employer::Cluster(&apart), &name, endpoints, rng.next_u64());
            if !machine.is_unsealed() {
                custodian
                    .unseal(&naming(kept), &[machine.node_id().0])
                    .await;
            }
        }
    }
    let takes_over = rng.random();
    let (writer, what) = if takes_over {
        (Writer::Heir, "job of a restored copy that takes over")
    } else {
        (Writer::Rehearsal, "job of a restored copy")
    };
    shared.count(what);
    shared.trace.line(elapsed(), what);
    let mut job = Job::new(&apart, &shared.store, writer, 9, &mut rng);
    job.endpoints = vec![machine.clone()];
    job.options.take_over = takes_over.then_some(TakeOver::Any);
    job.run(Duration::from_secs(rng.random_range(10..=80)))
        .await;
    machine.order(Order::Stop);
    if takes_over {
        take_back(shared, &mut rng).await;
    }
}

/// Runs `conclave backup take --take-over` until this has worked.
async fn take_back(shared: &Shared, rng: &mut ChaCha8Rng) {
    loop {
        sleep(PAUSE * rng.random_range(1..=10)).await;
        let mut job = Job::by_hand(shared, rng);
        job.options.take_over = Some(TakeOver::Any);
        if job.run(5 * PATIENCE).await {
            return shared.count("repository taken back");
        }
    }
}

/// Returns the set of shares that unseals the copy. `None` if the cluster gives no backup now.
async fn restore(shared: &Shared, machine: &Machine, entropy: u64) -> Option<SetId> {
    let client = shared.client("admin", entropy, entropy, PATIENCE);
    let backup = timeout(3 * PATIENCE, read_backup(&client, None)).await;
    let backup = backup.ok()??;
    backup.last().filter(|piece| !piece.checkpoint.is_empty())?;
    let replicas = shared.machines.iter().filter_map(Machine::replica);
    let newest = replicas.max_by_key(|replica| *replica.applied().borrow())?;
    let keys = newest.with_state(|state| state.custodians().audit_keys())?;
    let restore = Restore {
        origin: Origin::Backup(pieces(&backup)),
        records: Vec::new(),
        sources: Vec::new(),
        archive: None,
        now: machine.clock.now(),
        trust: Trust::new(&keys).ok()?,
        cluster: Some(CLUSTER),
        first: member(machine.id),
        until: None,
        accepts_loss: true,
        trusts_records: false,
        plan: None,
    };
    let restored = restore.run(&machine.disk, &MemEntropy::new(entropy)).await;
    let (join_file, _) = restored.expect("a whole backup restores");
    let state = State::load(state_rows(machine)).expect("a restore has written these rows");
    machine.join(&shared.plan, &join_file.to_text());
    machine.let_be_alone();
    Some(state.custody()?.set)
}
