//! [`repoll`]: keeps a future that wakes itself on its thread.

use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};
use tokio::task::coop::poll_proceed;

/// Polls `future` again at once if it was woken while it ran. tokio would put such a task into its queue, and wake another thread for it.
///
/// Each poll takes from the task's budget, so a future that keeps waking itself cannot keep the thread.
pub async fn repoll<F: Future>(future: F) -> F::Output {
    let (mut future, relay) = (pin!(future), Arc::new(Relay::default()));
    let waker = Waker::from(Arc::clone(&relay));
    let poll = |context: &mut Context<'_>| loop {
        ready!(poll_proceed(context)).made_progress();
        *relay.0.lock() = State::Running;
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Poll::Ready(output);
        }
        let mut state = relay.0.lock();
        if matches!(*state, State::Running) {
            *state = State::Waiting(context.waker().clone());
            return Poll::Pending;
        }
    };
    poll_fn(poll).await
}

#[derive(Default)]
struct Relay(Mutex<State>);

#[derive(Default)]
enum State {
    Running,
    Waiting(Waker),
    #[default]
    Woken,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let before = std::mem::take(&mut *self.0.lock());
        if let State::Waiting(waker) = before {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    /// Wakes itself this often.
    fn restless(mut times: u64) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            let Some(left) = times.checked_sub(1) else {
                return Poll::Ready(());
            };
            times = left;
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }

    #[test]
    fn a_future_that_wakes_itself_needs_no_scheduler() {
        assert_eq!(repoll(restless(3)).now_or_never(), Some(()));
    }

    #[tokio::test]
    async fn other_tasks_still_run_and_still_wake_it() {
        tokio::spawn(repoll(restless(u64::MAX)));
        let (go, wait) = oneshot::channel();
        let waiting = tokio::spawn(repoll(wait));
        yield_now().await;
        go.send(7).unwrap();
        assert_eq!(waiting.await.unwrap(), Ok(7));
    }
}
