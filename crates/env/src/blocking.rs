//! Runs long work without blocking the runtime's other tasks.

use crate::task_group::apart;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work that blocks its thread. The runtime's other tasks go on meanwhile, even with one worker. Other futures in
/// the calling task wait.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    // Not generic, because tokio compiles a whole task for each type of closure.
    fn run(work: &mut dyn FnMut()) {
        if has_threads() {
            tokio::task::block_in_place(work);
        } else {
            work();
        }
    }
    let (mut work, mut result) = (Some(work), None);
    run(&mut || result = work.take().map(|work| work()));
    result.expect("the work has run")
}

/// Whether the runtime can move its tasks to another thread. False in a simulation, where nothing may run in parallel.
pub fn has_threads() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
}

/// Like [`block_in_place`], but in a separate task, so that the calling task can go on.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    apart(async { block_in_place(work) }).await
}

#[cfg(test)]
mod tests {
    use super::block_in_place;
    use std::sync::mpsc;
    use std::time::Duration;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_only_worker_goes_on() {
        let (go, wait) = mpsc::channel();
        let long = tokio::spawn(async move {
            block_in_place(|| wait.recv_timeout(Duration::from_secs(20)).unwrap());
        });
        let other = tokio::spawn(async move { go.send(()).unwrap() });
        long.await.unwrap();
        other.await.unwrap();
    }
}
