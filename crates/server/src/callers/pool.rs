//! Shares a limited resource of a node (places for calls, memory for requests) fairly among principals.
//!
//! Nobody may hold more than is left free. So one principal alone gets half, two who go on calling get a third each, and the
//! next principal still finds free places. Nothing is taken away from anybody, and there is no queue. Network switches share
//! their buffers by this rule (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches",
//! 1998). Only many principals together can shut others out: each gets half of what the one before left.

use conclave_core::PrincipalName;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Pool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    total: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    by_all: usize,
    /// Only principals who hold something.
    by_each: BTreeMap<PrincipalName, usize>,
}

/// The share of a pool that one call holds until this value is dropped.
#[derive(Debug)]
pub(crate) struct Portion {
    pool: Arc<Inner>,
    principal: PrincipalName,
    amount: usize,
}

impl Pool {
    pub(crate) fn new(total: usize) -> Self {
        let taken = Mutex::default();
        Self(Arc::new(Inner { total, taken }))
    }

    /// `None` if the principal would hold more than is left free.
    pub(crate) fn take(&self, principal: &PrincipalName, amount: usize) -> Option<Portion> {
        let mut taken = self.0.taken.lock();
        let own = taken.by_each.get(principal).copied().unwrap_or(0);
        let (own, by_all) = (own.checked_add(amount)?, taken.by_all.checked_add(amount)?);
        if own > self.0.total.saturating_sub(by_all) {
            return None;
        }
        taken.by_all = by_all;
        taken.by_each.insert(principal.clone(), own);
        Some(Portion {
            pool: self.0.clone(),
            principal: principal.clone(),
            amount,
        })
    }

    pub(crate) fn total(&self) -> usize {
        self.0.total
    }

    pub(crate) fn taken_by(&self, principal: &PrincipalName) -> usize {
        let taken = self.0.taken.lock();
        taken.by_each.get(principal).copied().unwrap_or(0)
    }

    /// By all principals together.
    pub(crate) fn taken(&self) -> usize {
        self.0.taken.lock().by_all
    }
}

impl Portion {
    pub(crate) fn amount(&self) -> usize {
        self.amount
    }

    /// Makes one portion of two. Both must be of the same principal.
    pub(crate) fn join(&mut self, mut other: Self) {
        self.amount += mem::take(&mut other.amount);
    }
}

impl Drop for Portion {
    fn drop(&mut self) {
        let mut taken = self.pool.taken.lock();
        taken.by_all -= self.amount;
        if let Some(own) = taken.by_each.get_mut(&self.principal) {
            *own -= self.amount;
            if *own == 0 {
                taken.by_each.remove(&self.principal);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(number: usize) -> PrincipalName {
        PrincipalName::new(&format!("p{number}")).unwrap()
    }

    /// Takes places one by one until the pool refuses.
    fn take_all(pool: &Pool, number: usize) -> Vec<Portion> {
        std::iter::from_fn(|| pool.take(&who(number), 1)).collect()
    }

    #[test]
    fn one_gets_half_and_leaves_room_for_those_who_come() {
        let pool = Pool::new(1_200);
        let first = take_all(&pool, 1);
        assert_eq!(first.len(), 600);
        let second = take_all(&pool, 2);
        assert_eq!(second.len(), 300);
        let third = take_all(&pool, 3);
        assert_eq!(third.len(), 150);
        drop((second, third));
        // While a second principal asks for more, the first gets back less than it gives.
        let mut first = first;
        let mut second = take_all(&pool, 2);
        for _ in 0..1_000 {
            first.pop();
            second.extend(pool.take(&who(2), 1));
            first.extend(pool.take(&who(1), 1));
        }
        assert_eq!((first.len(), second.len()), (400, 400));
        drop((first, second));
        assert_eq!(pool.taken(), 0);
    }

    #[test]
    fn what_is_too_large_for_anybody_is_refused() {
        let pool = Pool::new(100);
        assert!(pool.take(&who(1), 51).is_none());
        assert!(pool.take(&who(1), usize::MAX).is_none());
        let half = pool.take(&who(1), 50).unwrap();
        assert!(pool.take(&who(1), 1).is_none());
        assert!(pool.take(&who(2), 25).is_some());
        drop(half);
        assert!(pool.0.taken.lock().by_each.is_empty());
    }

    /// A principal who holds nothing always gets a place, whatever nine others do.
    #[test]
    fn nobody_is_shut_out() {
        let pool = Pool::new(1_024);
        let mut held: Vec<Vec<Portion>> = (0..10).map(|_| Vec::new()).collect();
        let mut drawn = 1_u32;
        for _ in 0..100_000 {
            drawn = drawn.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let number = usize::try_from(drawn >> 16).unwrap() % held.len();
            // They take more often than they give back.
            if drawn >> 30 == 0 {
                held[number].pop();
                continue;
            }
            let portion = pool.take(&who(number), 1);
            assert!(portion.is_some() || !held[number].is_empty());
            held[number].extend(portion);
            assert_eq!(pool.taken(), held.iter().map(Vec::len).sum::<usize>());
        }
    }
}
