//! Small specifications of our own protocols (docs/internals/simulation.md). Each has events, rules that say when an event may happen,
//! and a promise. `model` shows that the rules keep the promise. The simulator shows that real nodes keep the rules.

pub mod custody;
pub mod gated_use;
pub mod restore;
pub mod signatures;

use std::fmt::Debug;
use std::hash::Hash;

pub trait Spec: Clone + Debug + Default + Eq + Hash {
    type Event: Clone + Debug + PartialEq;
    type Rule: Copy + Debug + PartialEq;

    const PROMISE: &'static str;

    /// The rules that the event would break now.
    fn broken_by(&self, event: &Self::Event) -> Vec<Self::Rule>;

    /// Takes any event, also one that breaks a rule.
    fn apply(&mut self, event: &Self::Event);

    fn keeps_promise(&self) -> bool;

    /// Takes the next event of a real run.
    fn follow(&mut self, event: &Self::Event) -> Result<(), String> {
        if let Some(rule) = self.broken_by(event).first() {
            return Err(format!("{event:?} breaks the rule {rule:?}"));
        }
        self.apply(event);
        Ok(())
    }
}

/// The rules that do not hold.
fn failing<R, const N: usize>(rules: [(R, bool); N]) -> Vec<R> {
    let failing = rules.into_iter().filter(|(_, holds)| !holds);
    failing.map(|(rule, _)| rule).collect()
}
