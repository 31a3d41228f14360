//! Runs cryptography that takes long on all cores, in turns, so that callers share the cores however much they send. A
//! call holds a thread only during its turn. If its caller has gone, the call ends with that turn.

use crate::error::KeystoreError;
use crate::limits::{
    PRIMES_AT_ONCE, TURN_ITEMS, TURN_LONG_ITEMS, TURNLESS_BYTES_MAX, TURNLESS_ITEMS_MAX,
    TURNLESS_MESSAGE_BYTES_MAX, TURNLESS_MESSAGES_MAX,
};
use conclave_env::Turn;
use conclave_env::blocking::has_threads;
use conclave_env::os::lower_priority;
use conclave_env::waiting::{Asker, TooLate, Turns};
use parking_lot::Mutex;
use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};
use std::sync::{Arc, LazyLock};
use tokio::task::yield_now;

/// Each call takes a thread, so the caller must hold a turn.
pub use conclave_env::blocking::block_in_place;

/// Threads with a low priority, so that quick uses of others do not wait for them.
static THREADS: LazyLock<ThreadPool> = LazyLock::new(|| {
    let threads = ThreadPoolBuilder::new().start_handler(|_| lower_priority());
    threads
        .build()
        .expect("the system has room for a few threads")
});

static CORES: LazyLock<Turns> = LazyLock::new(|| {
    let cores = THREADS.current_num_threads();
    Turns::new(
        "calls that came first kept the CPU busy",
        cores,
        Some(cores),
    )
});

static PRIMES: LazyLock<Turns> = LazyLock::new(turns_at_primes);

thread_local! {
    /// A runtime with one thread takes no core from the other runtimes of its process, and may have another clock.
    static OWN_PRIMES: Arc<Turns> = Arc::new(turns_at_primes());
}

/// Applies `work` to each item, and returns the results in order. For work that takes microseconds an item.
pub(crate) async fn each<T: Sync, R: Send>(
    asker: &Asker,
    items: &[T],
    work: impl Fn(&T) -> R + Sync + Send,
) -> Result<Vec<R>, KeystoreError> {
    if items.len() <= TURNLESS_ITEMS_MAX {
        return Ok(items.iter().map(work).collect());
    }
    in_turns(asker, items, TURN_ITEMS, work).await
}

/// Like [`each`], for messages that are encrypted or decrypted. `bytes` is their length together.
pub(crate) async fn each_message<T: Sync, R: Send>(
    asker: &Asker,
    items: &[T],
    bytes: usize,
    work: impl Fn(&T) -> R + Sync + Send,
) -> Result<Vec<R>, KeystoreError> {
    if items.len() <= TURNLESS_MESSAGES_MAX && bytes <= TURNLESS_MESSAGE_BYTES_MAX {
        return Ok(items.iter().map(work).collect());
    }
    each_input(asker, items, bytes, work).await
}

/// Like [`each`], for inputs that may be long. `bytes` is their length together.
pub(crate) async fn each_input<T: Sync, R: Send>(
    asker: &Asker,
    items: &[T],
    bytes: usize,
    work: impl Fn(&T) -> R + Sync + Send,
) -> Result<Vec<R>, KeystoreError> {
    if items.len() <= TURNLESS_ITEMS_MAX && bytes > TURNLESS_BYTES_MAX {
        return Ok(long(asker, || items.iter().map(work).collect()).await?);
    }
    each(asker, items, work).await
}

/// Like [`each`], for work that takes milliseconds an item.
pub(crate) async fn each_long<T: Sync, R: Send>(
    asker: &Asker,
    items: &[T],
    work: impl Fn(&T) -> R + Sync + Send,
) -> Result<Vec<R>, KeystoreError> {
    if let [item] = items {
        return Ok(vec![long(asker, || work(item)).await?]);
    }
    in_turns(asker, items, TURN_LONG_ITEMS, work).await
}

/// Does one piece of work that takes milliseconds.
pub async fn long<R>(asker: &Asker, work: impl FnOnce() -> R) -> Result<R, TooLate> {
    let _turn = turn(asker, 1).await?;
    Ok(block_in_place(work))
}

/// Waits for a turn at drawing primes, which keeps a core busy for up to seconds.
pub async fn turn_at_primes(asker: &Asker) -> Result<Turn, TooLate> {
    if has_threads() {
        PRIMES.take(asker, 1).await
    } else {
        OWN_PRIMES.with(Arc::clone).take(asker, 1).await
    }
}

fn turns_at_primes() -> Turns {
    let why = "RSA keys are drawn one at a time, and others came first";
    Turns::new(why, PRIMES_AT_ONCE, Some(PRIMES_AT_ONCE))
}

async fn turn(asker: &Asker, cores: usize) -> Result<Option<Turn>, TooLate> {
    if !has_threads() {
        return Ok(None);
    }
    CORES.take(asker, cores).await.map(Some)
}

/// Runs on all cores. Each core does `per_core` items in a turn.
async fn in_turns<T: Sync, R: Send>(
    asker: &Asker,
    items: &[T],
    per_core: usize,
    work: impl Fn(&T) -> R + Sync + Send,
) -> Result<Vec<R>, KeystoreError> {
    let cores = if has_threads() { CORES.each() } else { 1 };
    let mut results = Vec::with_capacity(items.len());
    for slice in items.chunks(cores * per_core) {
        if !results.is_empty() {
            // Only a task that pauses notices that its caller has gone.
            yield_now().await;
        }
        let cores = slice.len().div_ceil(per_core);
        let _turn = turn(asker, cores).await?;
        if has_threads() {
            let pieces = slice.chunks(per_core / 2);
            let pieces: Vec<_> = pieces
                .map(|items| (items, Mutex::new(Vec::new())))
                .collect();
            on_all_cores(pieces.len(), &|index| {
                let (items, done) = &pieces[index];
                done.lock().extend(items.iter().map(&work));
            });
            for (_, done) in pieces {
                results.append(&mut done.into_inner());
            }
        } else {
            results.extend(slice.iter().map(&work));
        }
    }
    Ok(results)
}

/// Calls `work` with each number below `count`. Not generic, so that rayon's code compiles once.
fn on_all_cores(count: usize, work: &(dyn Fn(usize) + Sync)) {
    block_in_place(|| THREADS.install(|| (0..count).into_par_iter().for_each(work)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_core::PrincipalName;
    use parking_lot::RwLock;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;
    use tokio::runtime::Builder;
    use tokio::time::{Instant, timeout};

    fn ann() -> Asker {
        Asker {
            principal: Some(PrincipalName::new("ann").unwrap()),
            deadline: Instant::now() + Duration::from_secs(60),
        }
    }

    async fn check() {
        for count in [0, 1, TURNLESS_ITEMS_MAX + 1, TURN_ITEMS + 1, 10_000] {
            let items: Vec<usize> = (0..count).collect();
            let doubled = each(&ann(), &items, |n| 2 * n).await.unwrap();
            assert!(doubled.into_iter().eq((0..count).map(|n| 2 * n)));
            let doubled = each_long(&ann(), &items, |n| 2 * n).await.unwrap();
            assert!(doubled.into_iter().eq((0..count).map(|n| 2 * n)));
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn answers_stand_in_the_order_of_the_items() {
        check().await;
    }

    #[tokio::test]
    async fn and_on_the_one_thread_of_a_simulation() {
        check().await;
    }

    /// Without turns each call would hold a thread, until none is left for the runtime's other tasks.
    #[test]
    fn many_calls_hold_few_threads() {
        let threads = 2 * CORES.each() + 8;
        let mut runtime = Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).max_blocking_threads(threads);
        let runtime = runtime.enable_time().build().unwrap();
        let gate = Arc::new(RwLock::new(()));
        let closed = gate.write();
        let calls: Vec<_> = (0..8 * threads)
            .map(|_| {
                let gate = gate.clone();
                let work = move |(): &()| drop(gate.read());
                runtime.spawn(async move { each_long(&ann(), &[(); 8], work).await })
            })
            .collect();
        // Begins after all of them.
        let other = runtime.spawn(async {});
        let other = runtime.block_on(async { timeout(Duration::from_secs(20), other).await });
        drop(closed);
        for call in calls {
            runtime.block_on(call).unwrap().unwrap();
        }
        other.unwrap().unwrap();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_call_whose_caller_has_gone_ends_with_its_turn() {
        const ITEMS: usize = 10_000;
        let gate = Arc::new(RwLock::new(()));
        let done = Arc::new(AtomicUsize::new(0));
        let call = {
            let closed = gate.write();
            let (gate, done) = (gate.clone(), done.clone());
            let (begun, begins) = std::sync::mpsc::channel();
            let call = tokio::spawn(async move {
                let work = |(): &()| {
                    let _ = begun.send(());
                    drop(gate.read());
                    done.fetch_add(1, Ordering::Relaxed);
                };
                each_long(&ann(), &[(); ITEMS], work).await
            });
            block_in_place(|| begins.recv()).unwrap();
            call.abort();
            drop(closed);
            call
        };
        assert!(call.await.unwrap_err().is_cancelled());
        let in_a_turn = CORES.each() * TURN_LONG_ITEMS;
        assert_eq!(done.load(Ordering::Relaxed), in_a_turn);
    }
}
