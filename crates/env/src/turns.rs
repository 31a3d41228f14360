//! Shares limited places fairly among askers. Each asker has a few places of its own, and waits for these first. Only then does it
//! wait for the places that all askers share. So a newcomer finds only a few places of each asker before it, however much they ask
//! for.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const OPEN: &str = "nobody closes the places";

/// The places at one resource, for askers of type `A`.
#[derive(Debug)]
pub struct Turns<A> {
    each: usize,
    /// Idle askers are removed when a new asker comes.
    own: Mutex<BTreeMap<A, Arc<Semaphore>>>,
    /// The places that all askers share. `None`: no common limit.
    all: Option<Arc<Semaphore>>,
}

/// Taken places. Dropping this gives them back.
#[derive(Debug)]
pub struct Turn {
    _own: OwnedSemaphorePermit,
    _all: Option<OwnedSemaphorePermit>,
}

impl<A: Ord> Turns<A> {
    /// Each asker has `each` places, and all askers together have `all`.
    pub fn new(each: usize, all: Option<usize>) -> Self {
        Self {
            each,
            own: Mutex::default(),
            all: all.map(|all| Arc::new(Semaphore::new(all))),
        }
    }

    /// The number of places of one asker.
    pub fn each(&self) -> usize {
        self.each
    }

    /// Waits for this many places, or for all places of the asker if it has fewer.
    pub async fn take(&self, asker: A, places: usize) -> Turn {
        let places = u32::try_from(places.min(self.each)).unwrap_or(u32::MAX);
        let own = self.own(asker).acquire_many_owned(places).await;
        let all = match &self.all {
            Some(all) => Some(all.clone().acquire_many_owned(places).await),
            None => None,
        };
        Turn {
            _own: own.expect(OPEN),
            _all: all.map(|all| all.expect(OPEN)),
        }
    }

    /// Like [`Turns::take`], but `None` instead of waiting.
    pub fn try_take(&self, asker: A, places: usize) -> Option<Turn> {
        let places = u32::try_from(places.min(self.each)).unwrap_or(u32::MAX);
        let own = self.own(asker).try_acquire_many_owned(places).ok()?;
        let all = (self.all.clone()).map(|all| all.try_acquire_many_owned(places));
        Some(Turn {
            _own: own,
            _all: all.transpose().ok()?,
        })
    }

    fn own(&self, asker: A) -> Arc<Semaphore> {
        let mut own = self.own.lock();
        if let Some(places) = own.get(&asker) {
            return places.clone();
        }
        own.retain(|_, places| Arc::strong_count(places) > 1);
        let places = Arc::new(Semaphore::new(self.each));
        own.insert(asker, places.clone());
        places
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::task::{JoinSet, yield_now};

    /// One asker asks a hundred times. Another one waits only for the few calls before it, not for all.
    #[tokio::test]
    async fn askers_have_their_turns_however_often_others_ask() {
        for each in [1, 3] {
            let turns = Arc::new(Turns::new(each, Some(each)));
            let first = turns.take("ann", each).await;
            let done = Arc::new(AtomicUsize::new(0));
            let mut greedy = JoinSet::new();
            for _ in 0..100 {
                let (turns, done) = (turns.clone(), done.clone());
                greedy.spawn(async move {
                    let turn = turns.take("ann", 1).await;
                    yield_now().await;
                    done.fetch_add(1, Ordering::Relaxed);
                    drop(turn);
                });
            }
            let (others, before) = (turns.clone(), done.clone());
            let modest = tokio::spawn(async move {
                let _turn = others.take("bob", 1).await;
                before.load(Ordering::Relaxed)
            });
            yield_now().await;
            drop(first);
            assert!(modest.await.unwrap() <= each);
            while greedy.join_next().await.is_some() {}
            assert_eq!(done.load(Ordering::Relaxed), 100);
        }
    }

    #[tokio::test]
    async fn only_those_who_ask_are_remembered() {
        let turns = Turns::new(4, None);
        // Asks for more places than there are, and gets all of them.
        let all = turns.take("ann", 9).await;
        assert!(turns.take("ann", 1).now_or_never().is_none());
        let bobs = turns.take("bob", 4).await;
        drop((all, bobs));
        turns.take("ann", 4).await;
        turns.take("carol", 1).await;
        assert_eq!(turns.own.lock().len(), 1);
    }
}
