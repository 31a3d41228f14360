//! Merges a registered data key that both sites have. Its states only lead one way, so it needs no base.

use super::difference::{DataKeyStep, Difference, Effect};
use super::facts::DataKeyFacts;
use crate::ids::TimeMs;
use crate::lifecycle::KeyState::{Active, Compromised, Deactivated, PreActive};

pub(crate) fn merge_data_key(ours: &DataKeyFacts, theirs: &DataKeyFacts) -> Vec<Difference> {
    let subject = format!("data key {}", ours.id);
    let step = |words: &str, step| {
        let effect = Effect::DataKey(ours.id, step);
        let words = format!("the returning site has {words}. Home does the same");
        Difference::new(&subject, &words, None, effect)
    };
    let mut found = Vec::from_iter(
        destroyed_wrapper(ours, theirs)
            .map(|words| Difference::new(&subject, &words, None, Effect::Listed)),
    );
    let Some((here, there)) = ours.state.zip(theirs.state) else {
        return found;
    };
    let end = theirs
        .deactivate_at
        .or((there == Deactivated).then_some(TimeMs(0)));
    let sooner = end.filter(|it| ours.deactivate_at.is_none_or(|own| *it < own));
    if here == PreActive && there == Active {
        found.push(step("activated it", DataKeyStep::Activate));
    }
    if there == Compromised && here != Compromised {
        found.push(step(
            "marked it as compromised",
            DataKeyStep::MarkCompromised,
        ));
    } else if let Some(at) = sooner.filter(|_| matches!(here, PreActive | Active)) {
        found.push(step("set its deactivation", DataKeyStep::Deactivate(at)));
    }
    if theirs.labels != ours.labels && theirs.changed_at > ours.changed_at {
        let words = "the returning site has other labels. Home keeps its own";
        found.push(Difference::new(&subject, words, None, Effect::Listed));
    }
    found
}

/// A site may have re-wrapped the data key, so the line of a destroyed version does not say what becomes of it.
fn destroyed_wrapper(ours: &DataKeyFacts, theirs: &DataKeyFacts) -> Option<String> {
    let (here, there) = (ours.version, theirs.version);
    match (ours.is_destroyed, theirs.is_destroyed) {
        (true, false) if here != there => Some(format!(
            "home has destroyed its version {here}. The returning site has it under version {there}, and hands that back"
        )),
        (false, true) if here != there => Some(format!(
            "the returning site has destroyed its version {there}. Home has it under version {here}, and keeps it"
        )),
        _ => None,
    }
}
