//! The simulated people and programs that call the cluster. Each workload is a module with
//! `async fn run(shared: Shared, rng: ChaCha8Rng)`, and a line in the list below. See docs/internals/extending-the-simulator.md.

pub(crate) mod backups;
mod commands;
mod key_users;
mod person;
pub(crate) mod recovery;
pub(crate) mod regions;

use crate::plan::{Stream, Wish, rng};
use crate::world::hosts::CLIENT_HOSTS;
use crate::world::shared::Shared;
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

/// Declares the modules of the workloads, and lists them in `FIXED` and `OPTIONAL`.
macro_rules! workloads {
    (
        fixed: [$(($fixed:ident, $host:literal, $stream:ident),)*]
        optional: [$($(#[$when:meta])* $optional:ident,)*]
    ) => {
        $(mod $fixed;)*
        $($(#[$when])* mod $optional;)*

        const FIXED: &[(u64, Stream, Start)] = &[
            $(($host, Stream::$stream, |shared, rng| Box::pin($fixed::run(shared, rng))),)*
        ];
        const OPTIONAL: &[(&str, Start)] = &[
            $($(#[$when])* (stringify!($optional), |shared, rng| Box::pin($optional::run(shared, rng))),)*
        ];
    };
}

workloads! {
    // These start in every run, with their client host and their stream. Another line or another order here changes every seed.
    fixed: [
        (custodians, 0, Custodians),
        (rogue_peer, 0, RoguePeer),
        (level_raise, 0, Upgrades),
        (prober, 0, Prober),
        (backup_jobs, 0, Backups),
        (approvals, 0, Approvals),
        (logins, 0, Logins),
        (membership, 1, Membership),
        (lent_keys, 1, LentKeys),
        (tenant, 1, Tenant),
    ]
    // Add a new workload here. It gets a stream of its own and a third of the seeds. The other seeds replay as before.
    optional: [
        protection,
        races,
        #[cfg(test)] random_bytes,
    ]
}

type Task = LocalBoxFuture<'static, ()>;
type Start = fn(Shared, ChaCha8Rng) -> Task;

/// All that runs on one client host, in the order in which it is polled.
pub(crate) fn on_host(host: u64, shared: &Shared, wish: &Wish) -> Vec<Task> {
    let numbers = (0..shared.plan.clients).filter(|number| number % CLIENT_HOSTS == host);
    let clients = numbers.map(|number| key_users::run(shared.clone(), number).boxed_local());
    let mut tasks: Vec<Task> = clients.collect();
    let is_wanted = |stream: &Stream| {
        let is_needed = matches!(
            stream,
            Stream::Custodians | Stream::Prober | Stream::Backups
        );
        is_needed || !shared.plan.is_quiet()
    };
    for (_, stream, start) in FIXED
        .iter()
        .filter(|(own, stream, _)| *own == host && is_wanted(stream))
    {
        tasks.push(start(shared.clone(), rng(wish.seed, *stream)));
    }
    for (name, start) in OPTIONAL.iter().filter(|_| host == CLIENT_HOSTS - 1) {
        if let Some(rng) = wish.optional(name) {
            shared
                .trace
                .line(Duration::ZERO, &format!("with the workload {name}"));
            tasks.push(start(shared.clone(), rng));
        }
    }
    tasks
}
