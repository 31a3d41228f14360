//! [`TaskGroup`]: futures that share one task of tokio, and so run one after the other on one thread (docs/adr/0099).
//!
//! A commit passes through about ten futures. If each is a task, tokio wakes another thread whenever two of them are ready. In a group,
//! a future that wakes another one only puts it into a queue. In return, a member must not block: it calls [`leave`] first.

use crate::repoll;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::mem::{replace, take};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::oneshot;

/// Clones are the same group. Its task runs as long as it has members.
#[derive(Clone, Default)]
pub struct TaskGroup(Arc<Mutex<Inbox>>);

/// The output of a future, or an error if the future has panicked. Dropping this does not end the future.
pub type Spawned<T> = oneshot::Receiver<T>;

tokio::task_local! {
    static CURRENT: TaskGroup;
    /// Whether the member that is being polled has asked to leave.
    static IS_LEAVING: Cell<bool>;
}

#[derive(Default)]
struct Inbox {
    new: Vec<Member>,
    has_task: bool,
    /// Of the task. It never changes, because [`repoll`] has one waker.
    waker: Option<Waker>,
}

impl TaskGroup {
    pub fn spawn<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Spawned<T> {
        let (future, output) = with_output(future);
        self.add(future);
        output
    }

    /// While `future` runs, [`spawn`] adds to this group.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    fn add(&self, future: BoxFuture<'static, ()>) {
        let (has_task, waker) = {
            let mut inbox = self.0.lock();
            inbox.new.push(Member(future));
            (replace(&mut inbox.has_task, true), inbox.waker.take())
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        if !has_task {
            tokio::spawn(self.scope(repoll(Task {
                inbox: Arc::clone(&self.0),
                members: FuturesUnordered::new(),
                has_ended: false,
            })));
        }
    }
}

/// Adds a future to the caller's group. Outside a group, the future gets its own task.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Spawned<T> {
    let (future, output) = with_output(future);
    match CURRENT.try_with(TaskGroup::clone) {
        Ok(group) => group.add(future),
        Err(_) => drop(tokio::spawn(future)),
    }
    output
}

/// Moves the calling member into its own task for good. Outside a group, this does nothing.
pub async fn leave() {
    let ask = |context: &mut Context<'_>| {
        if IS_LEAVING.try_with(|it| it.set(true)).is_err() {
            return Poll::Ready(());
        }
        // The member may poll only those of its parts that were woken.
        context.waker().wake_by_ref();
        Poll::Pending
    };
    poll_fn(ask).await;
}

/// Runs a future that may block in its own task, while the caller stays in its group.
pub async fn apart<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    match tokio::spawn(future).await {
        Ok(output) => output,
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        // The runtime is shutting down, and this task ends with it.
        Err(_) => pending().await,
    }
}

fn with_output<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> (BoxFuture<'static, ()>, Spawned<T>) {
    let (sender, output) = oneshot::channel();
    (future.map(|it| drop(sender.send(it))).boxed(), output)
}

struct Task {
    inbox: Arc<Mutex<Inbox>>,
    members: FuturesUnordered<Member>,
    has_ended: bool,
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        {
            let mut inbox = this.inbox.lock();
            this.members.extend(inbox.new.drain(..));
            inbox.waker.get_or_insert_with(|| context.waker().clone());
        }
        while this.members.poll_next_unpin(context) == Poll::Ready(Some(())) {}
        let mut inbox = this.inbox.lock();
        // A new member has woken this task.
        if !this.members.is_empty() || !inbox.new.is_empty() {
            return Poll::Pending;
        }
        (inbox.has_task, inbox.waker, this.has_ended) = (false, None, true);
        Poll::Ready(())
    }
}

/// When the runtime ends, new members end, too. They could otherwise keep their own group alive.
impl Drop for Task {
    fn drop(&mut self) {
        if !self.has_ended {
            let inbox = take(&mut *self.inbox.lock());
            drop(inbox);
        }
    }
}

struct Member(BoxFuture<'static, ()>);

impl Future for Member {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let (polled, is_leaving) = IS_LEAVING.sync_scope(Cell::new(false), || {
            let polled = catch_unwind(AssertUnwindSafe(|| self.0.poll_unpin(context)));
            (polled, IS_LEAVING.with(Cell::get))
        });
        match polled {
            Ok(Poll::Pending) if is_leaving => {
                tokio::spawn(repoll(replace(&mut self.0, pending().boxed())));
            }
            Ok(polled) => return polled,
            // The other members go on, and the runtime sees a task that has panicked.
            Err(panic) => drop(tokio::spawn(async { resume_unwind(panic) })),
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc;
    use tokio::task::{id, yield_now};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn members_share_a_task_until_they_leave() {
        let group = TaskGroup::default();
        let tasks = group.spawn(async {
            let member = spawn(async { id() }).await.unwrap();
            let left = spawn(leave().then(|()| async { (id(), spawn(async { id() }).await) }));
            (
                id(),
                member,
                left.await.unwrap(),
                apart(async { id() }).await,
            )
        });
        let (own, member, (left, of_left), apart) = tasks.await.unwrap();
        assert_eq!(own, member);
        assert!(![left, of_left.unwrap(), apart].contains(&own));
    }

    #[tokio::test]
    async fn a_panic_ends_only_its_member() {
        let (group, (go, wait)) = (TaskGroup::default(), oneshot::channel());
        let other = group.spawn(wait);
        assert!(group.spawn(async { panic!("on purpose") }).await.is_err());
        go.send(7).unwrap();
        assert_eq!(other.await, Ok(Ok(7)));
    }

    #[tokio::test]
    async fn busy_members_let_other_tasks_run() {
        let group = TaskGroup::default();
        group.spawn(poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::<()>::Pending
        }));
        yield_now().await;
        assert_eq!(group.spawn(async { 7 }).await, Ok(7));
    }

    /// The group's task ends and begins again all the time.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_member_is_forgotten() {
        let (group, (done, mut all)) = (TaskGroup::default(), mpsc::unbounded_channel());
        for _ in 0..4 {
            let (group, done) = (group.clone(), done.clone());
            tokio::spawn(async move {
                for number in 0..5_000 {
                    assert_eq!(group.spawn(async move { number }).await, Ok(number));
                }
                done.send(()).unwrap();
            });
        }
        drop(done);
        for _ in 0..4 {
            all.recv().await.unwrap();
        }
    }

    #[test]
    fn members_end_with_the_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let (group, held) = (TaskGroup::default(), Arc::new(()));
        let kept = (group.clone(), Arc::clone(&held));
        runtime.block_on(async { drop(group.spawn(async move { drop(kept) })) });
        drop(runtime);
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
