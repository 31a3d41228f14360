//! Hands the calls on one object to a linearizability checker that others wrote: `todc-utils`, which searches as Porcupine does
//! (Wing and Gong 1993, with the cache of Lowe 2017). We supply only what each call does.

use std::cell::Cell;
use std::fmt::{self, Debug};
use std::hash::Hash;
use std::marker::PhantomData;
use todc_utils::{Action, History, Specification, WGLChecker};

/// The search is exponential in the worst case. So it may take this many steps, and [`STEPS_EACH_CALL`] more for each call.
const STEPS_MAX: usize = 50_000;
const STEPS_EACH_CALL: usize = 20;

pub trait Call {
    type State: Clone + Debug + Default + Eq + Hash;

    /// The beginning and the end, on one clock. Without an end, the call may take effect at any later time.
    fn times(&self) -> (u64, Option<u64>);

    /// The state after this call. `None` if its answer would be wrong in `state`, which never holds for a call without an end.
    fn after(&self, state: &Self::State) -> Option<Self::State>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Linearizable,
    /// No order gets past the call with this index.
    Violated {
        stuck: usize,
    },
    /// The search was given up, which proves nothing.
    Unknown,
}

struct Operation<'a, C> {
    call: &'a C,
    was_placed: &'a Cell<bool>,
    steps_left: &'a Cell<usize>,
}

struct Object<'a, C>(PhantomData<&'a C>);

impl<C> Clone for Operation<'_, C> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<C: Call> Debug for Operation<'_, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.call.times().fmt(f)
    }
}

impl<'a, C: Call> Specification for Object<'a, C> {
    type State = C::State;
    type Operation = Operation<'a, C>;

    fn init() -> C::State {
        C::State::default()
    }

    fn apply(it: &Operation<'a, C>, state: &C::State) -> (bool, C::State) {
        let Some((left, after)) = it.steps_left.get().checked_sub(1).zip(it.call.after(state))
        else {
            return (false, C::State::default());
        };
        it.steps_left.set(left);
        it.was_placed.set(true);
        (true, after)
    }
}

pub fn judge<C: Call>(calls: &[C]) -> Verdict {
    let steps_left = &Cell::new(STEPS_MAX + STEPS_EACH_CALL * calls.len());
    let were_placed = vec![Cell::new(false); calls.len()];
    let end = |index: usize| calls[index].times().1.unwrap_or(u64::MAX);
    let mut actions = Vec::new();
    // Each call is a process of its own, because a caller goes on after an unknown outcome.
    for (index, (call, was_placed)) in calls.iter().zip(&were_placed).enumerate() {
        let operation = Operation {
            call,
            was_placed,
            steps_left,
        };
        actions.push((
            (call.times().0, false),
            (index, Action::Call(operation.clone())),
        ));
        actions.push(((end(index), true), (index, Action::Response(operation))));
    }
    // Calls that only touch count as concurrent.
    actions.sort_by_key(|(time, _)| *time);
    let actions: Vec<_> = actions.into_iter().map(|(_, it)| it).collect();
    if actions.is_empty()
        || WGLChecker::<Object<'_, C>>::is_linearizable(History::from_actions(actions))
    {
        return Verdict::Linearizable;
    }
    if steps_left.get() == 0 {
        return Verdict::Unknown;
    }
    let unplaced = (0..calls.len()).filter(|it| !were_placed[*it].get());
    Verdict::Violated {
        stuck: unplaced
            .min_by_key(|it| end(*it))
            .unwrap_or(calls.len() - 1),
    }
}
