//! The prober makes a use on each node as soon as the node is unsealed. After the last fault, it repeats a write and a use until they
//! are answered. So every run shows how soon the cluster serves again. Later, each unsealed node must answer a use, because a client
//! would hide one node that fails. In the profile `partitions`, it calls each node all the time.

use crate::plan::{Profile, SERVICE_WITHIN};
use crate::world::machine::Machine;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::calls::{Caller, Stopwatch};
use conclave_checker::history::{Asked, History};
use conclave_checker::requests;
use conclave_client::Client;
use futures::future::{Either, join_all};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_millis(100);
const CALL_EVERY: Duration = Duration::from_millis(500);
const DEADLINE: Duration = Duration::from_secs(2);

pub(super) async fn run(shared: Shared, mut entropy: ChaCha8Rng) {
    let (shared, healing_from) = (&shared, shared.plan.healing_from());
    let greetings = shared.machines.iter().map(|machine| {
        if shared.plan.profile == Profile::Partitions {
            Either::Left(keep_calling(shared, machine, entropy.next_u64()))
        } else {
            Either::Right(greet(shared, machine, entropy.next_u64()))
        }
    });
    let greetings = join_all(greetings);
    drop(timeout(healing_from.saturating_sub(elapsed()), greetings).await);
    let write = Asked::Grant("allow guest user on demo".to_owned());
    for (principal, asked) in [("admin", write), ("app", Asked::Random)] {
        let client = shared.client(principal, 0, entropy.next_u64(), DEADLINE);
        until_answered(shared, principal, &client, asked).await;
    }
    sleep((healing_from + SERVICE_WITHIN).saturating_sub(elapsed())).await;
    let uses = shared.machines.iter().map(|machine| {
        let client = shared.client_at("app", machine.id, entropy.next_u64(), DEADLINE);
        async move {
            while !machine.is_unsealed() {
                if shared.is_over.load(Ordering::Relaxed) {
                    return;
                }
                sleep(PAUSE).await;
            }
            shared.unserved.lock().insert(machine.id);
            until_answered(shared, "app", &client, Asked::Random).await;
            shared.unserved.lock().remove(&machine.id);
        }
    });
    join_all(uses).await;
}

/// Makes one use after each start of the node.
async fn greet(shared: &Shared, machine: &Machine, mut entropy: u64) {
    let mut greeted = 0;
    loop {
        sleep(PAUSE).await;
        let is_new = machine.is_unsealed() && machine.lives() > greeted;
        let is_founded = shared.is_founded.load(Ordering::Relaxed);
        if let Some(_turn) = shared.fast_forward.turn().filter(|_| is_new && is_founded) {
            (greeted, entropy) = (machine.lives(), entropy.wrapping_add(1));
            let client = shared.client_at("app", machine.id, entropy, DEADLINE);
            drop(client.generate_random(requests::random(1)).await);
        }
    }
}

/// Notes when the node has last served.
async fn keep_calling(shared: &Shared, machine: &Machine, entropy: u64) {
    let client = shared.client_at("app", machine.id, entropy, DEADLINE);
    loop {
        sleep(CALL_EVERY).await;
        let begun = elapsed();
        if machine.is_unsealed()
            && shared.is_founded.load(Ordering::Relaxed)
            && client.generate_random(requests::random(1)).await.is_ok()
        {
            shared.served.lock().insert(machine.id, begun);
        }
    }
}

/// Repeats the call until its outcome is known.
pub(super) async fn until_answered(
    shared: &Shared,
    principal: &str,
    client: &Client,
    asked: Asked,
) {
    let caller = Caller {
        principal: principal.to_owned(),
        client: client.clone(),
        recorder: shared.recorder.clone(),
        now: elapsed as Stopwatch,
    };
    loop {
        let call = caller.call(asked.clone()).await;
        let is_settled = |history: &History| history.calls[call.0].is_settled();
        if caller.recorder.look(is_settled) {
            return;
        }
        sleep(PAUSE).await;
    }
}
