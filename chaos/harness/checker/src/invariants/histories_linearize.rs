//! A second opinion, from the clients' histories: the calls on each key have an order that respects real time and in
//! which every answer is right (P1). The audit log counts only for what the cluster did by itself.
//!
//! Each key is an object of its own, because linearizability is local (Herlihy and Wing 1990). If the search for a key is given
//! up, only the first half of its calls is judged, and so on.

mod rules;

use super::Invariant;
use crate::evidence::{Evidence, Leaf};
use crate::history::{Answer, Asked, Call, History, KeySeen};
use crate::linearizability::{self, Verdict, judge};
use crate::named::is_alias;
use conclave_core::{AuditRecord, KeyState, Transition};
use rules::outcomes;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

pub(super) const INVARIANT: Invariant = Invariant {
    name: "histories_linearize",
    promise: "P1",
    check,
};

/// `None`: the key does not exist.
type Object = Option<(KeySeen, Earlier)>;
/// The states to which a key (`None`) and its versions return. No answer shows them.
type Earlier = BTreeMap<Option<u32>, KeyState>;

struct Step<'a> {
    call: &'a Call,
    begun: u64,
    /// `None`: the outcome is unknown, and the call can still take effect at any time.
    ended: Option<u64>,
    /// The version that the answer names.
    version: Option<u32>,
    /// The version of the new message, if the call is a re-encryption.
    made: Option<u32>,
}

fn check(evidence: &Evidence) -> Vec<String> {
    let mut broken = Vec::new();
    let own = done_by_the_cluster(evidence);
    for (key, mut steps) in steps_by_key(&evidence.history, &own) {
        let mut verdict = judge(&steps);
        while verdict == Verdict::Unknown {
            halve(&mut steps);
            verdict = judge(&steps);
        }
        if let Verdict::Violated { stuck } = verdict {
            let stuck = &steps[stuck].call;
            broken.push(format!(
                "no order of the calls on {key} explains their answers; the search gets no further than {:?} by {} \
                 from {} ms, answered {:?}",
                stuck.asked,
                stuck.principal,
                stuck.begun.at.as_millis(),
                stuck.answer()
            ));
        }
    }
    broken
}

/// What the cluster did by itself, as calls with an unknown outcome. The log tells only how often this happened. Each
/// call can take effect at any time after a client first asked for it.
fn done_by_the_cluster(evidence: &Evidence) -> Vec<Call> {
    let by_itself = |leaf: &&Leaf| leaf.record.authentication == "node" && leaf.is_allowed();
    let done = evidence.leaves.iter().filter(by_itself);
    done.filter_map(|leaf| own_call(&leaf.record, &evidence.history.calls))
        .collect()
}

/// A rotation because of a rotation period, or a destruction on its date.
fn own_call(record: &AuditRecord, calls: &[Call]) -> Option<Call> {
    let key = record.key.clone();
    let sets_rotation = |asked: &Asked, key: &str| matches!(asked, Asked::SetRotation { key: its, .. } if its == key);
    let (asked, is_reason): (_, fn(&Asked, &str) -> bool) = match record.operation.as_str() {
        "RotateKey" | "ActivateKey" if record.version > 0 && record.details.is_some() => {
            let (version, transition) = (Some(record.version), Transition::Activate);
            (
                Asked::Transition {
                    key,
                    version,
                    transition,
                },
                sets_rotation,
            )
        }
        "RotateKey" => (Asked::RotateKey { key }, sets_rotation),
        "PrepareRotation" => (Asked::PrepareRotation { key }, sets_rotation),
        "DestroyKey" => (
            Asked::Transition {
                key,
                version: Some(record.version).filter(|number| *number != 0),
                transition: Transition::Destroy,
            },
            |asked, key| matches!(asked, Asked::Destroy { key: its, .. } if its == key),
        ),
        _ => return None,
    };
    let reason = calls
        .iter()
        .find(|call| is_reason(&call.asked, &record.key))?;
    Some(Call {
        principal: "the cluster".to_owned(),
        request: Vec::new(),
        asked,
        begun: reason.begun,
        ended: None,
    })
}

fn steps_by_key<'a>(history: &'a History, own: &'a [Call]) -> BTreeMap<&'a str, Vec<Step<'a>>> {
    let mut steps: BTreeMap<&str, Vec<Step<'_>>> = BTreeMap::new();
    let mut all: Vec<&Call> = history.calls.iter().chain(own).collect();
    all.sort_by_key(|call| call.begun.order);
    for call in all {
        for (key, version, made) in touched(call, history) {
            let ended = call.ended.as_ref().filter(|_| call.is_settled());
            let known = ended.map(|(moment, _)| moment.order);
            if known.is_none() && !call.asked.is_write() {
                continue; // It changes nothing and says nothing.
            }
            steps.entry(key).or_default().push(Step {
                call,
                begun: call.begun.order,
                ended: known,
                version,
                made,
            });
        }
    }
    // A key with an activation date changes without a call.
    for call in &history.calls {
        if let Asked::CreateDatedKey { key, .. } = &call.asked {
            steps.remove(key.as_str());
        }
    }
    steps
}

/// A call that was still under way at the cut may have seen later changes. If it is a write, its
/// outcome becomes unknown; any other such call is removed.
fn halve(steps: &mut Vec<Step<'_>>) {
    let end = steps[steps.len() / 2].begun;
    steps.truncate(steps.len() / 2);
    let is_over = |step: &Step<'_>| step.ended.is_some_and(|ended| ended < end);
    steps.retain(|step| is_over(step) || step.call.asked.is_write());
    for step in steps.iter_mut() {
        step.ended = step.ended.filter(|ended| *ended < end);
    }
}

/// For each key of a call: its name, the version that the answer names, and the version of a re-encrypted message.
fn touched<'a>(call: &'a Call, history: &'a History) -> Vec<(&'a str, Option<u32>, Option<u32>)> {
    let given = |answer: Option<&Answer>| match answer {
        Some(Answer::Encrypted(given)) => given.first().map(|id| history.messages[id.0].version),
        _ => None,
    };
    let denied = matches!(call.answer(), Some(Answer::Refused(reason)) if ["PERMISSION_DENIED", "QUOTA_EXCEEDED"].contains(&reason.as_str()));
    if denied {
        return Vec::new();
    }
    match &call.asked {
        Asked::CreateKey { key, .. }
        | Asked::CreateDatedKey { key, .. }
        | Asked::RotateKey { key }
        | Asked::PrepareRotation { key }
        | Asked::Transition { key, .. }
        | Asked::Destroy { key, .. }
        | Asked::SetRotation { key, .. }
        | Asked::GetKey { key } => vec![(key, None, None)],
        // The target of an alias is not part of the key's state.
        Asked::Encrypt { key, .. } if is_alias(key) => Vec::new(),
        Asked::Encrypt { key, .. } | Asked::DataKey { key } => {
            vec![(key, given(call.answer()), None)]
        }
        Asked::Prove { key, .. } => {
            let version = match call.answer() {
                Some(Answer::Proved(id)) => Some(history.proofs[id.0].version),
                _ => None,
            };
            vec![(key, version, None)]
        }
        Asked::Check { proof, .. } => {
            let proof = &history.proofs[proof.0];
            vec![(&proof.key, Some(proof.version), None)]
        }
        Asked::ReEncrypt { message } => {
            let source = &history.messages[message.0];
            vec![(&source.key, Some(source.version), given(call.answer()))]
        }
        Asked::Decrypt { messages } => {
            let Some(Answer::Opened(items)) = call.answer() else {
                return Vec::new();
            };
            let opened = messages.iter().zip(items).filter(|(_, item)| item.is_ok());
            let opened = opened.map(|(id, _)| &history.messages[id.0]);
            opened
                .map(|it| (it.key.as_str(), Some(it.version), None))
                .collect()
        }
        // The answer does not always tell which version wraps a data key. `secrets_are_alike` checks shared secrets.
        Asked::Plain { .. }
        | Asked::Register { .. }
        | Asked::OpenDataKey(_)
        | Asked::DeleteDataKey(_)
        | Asked::SetAlias { .. }
        | Asked::DeleteAlias { .. }
        | Asked::Forget { .. }
        | Asked::ProveRecord { .. }
        | Asked::Grant(_)
        | Asked::Revoke(_)
        | Asked::Random
        | Asked::ReadRoot => Vec::new(),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State(Object);

/// Tells enough states apart for the checker's cache.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let key = self.0.as_ref().map(|(it, _)| it);
        key.map(|it| (it.state.as_str(), it.primary, it.versions.len()))
            .hash(hasher);
    }
}

impl linearizability::Call for Step<'_> {
    type State = State;

    fn times(&self) -> (u64, Option<u64>) {
        (self.begun, self.ended)
    }

    fn after(&self, state: &State) -> Option<State> {
        // After `halve`, a call can have an answer and no end. It may always come last.
        let unknown = || self.ended.is_none().then(|| state.0.clone());
        outcomes(self, &state.0).or_else(unknown).map(State)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Encrypted, Recorder};
    use conclave_core::AuditOutcome;
    use std::time::Duration;

    fn judge(recorder: &Recorder) -> Vec<String> {
        let evidence = Evidence {
            history: recorder.history(),
            ..Evidence::default()
        };
        check(&evidence)
    }

    fn created(recorder: &Recorder) -> KeySeen {
        let seen = KeySeen {
            state: KeyState::Active,
            primary: 1,
            versions: BTreeMap::from([(1, KeyState::Active)]),
        };
        let asked = Asked::CreateKey {
            key: "a/b".to_owned(),
            later: false,
        };
        let call = recorder.begin(Duration::ZERO, "admin", &[1], asked);
        recorder.end(Duration::ZERO, call, Answer::Key(seen.clone()));
        seen
    }

    fn suspend() -> Asked {
        Asked::Transition {
            key: "a/b".to_owned(),
            version: None,
            transition: Transition::Suspend,
        }
    }

    fn encrypt() -> Asked {
        Asked::Encrypt {
            key: "a/b".to_owned(),
            version: None,
            plaintexts: vec![vec![1]],
        }
    }

    fn encrypted() -> Vec<Encrypted> {
        vec![Encrypted {
            key: "a/b".to_owned(),
            version: 1,
            plaintext: vec![1],
            ciphertext: vec![2],
        }]
    }

    #[test]
    fn an_encrypt_behind_a_suspend_is_found() {
        let recorder = Recorder::default();
        let seen = created(&recorder);
        let call = recorder.begin(Duration::ZERO, "ops", &[2], suspend());
        let suspended = KeySeen {
            state: KeyState::Suspended,
            ..seen
        };
        recorder.end(Duration::ZERO, call, Answer::Key(suspended));
        let call = recorder.begin(Duration::ZERO, "app", &[3], encrypt());
        recorder.end_encrypted(Duration::ZERO, call, encrypted());
        assert_eq!(judge(&recorder).len(), 1);
    }

    #[test]
    fn a_long_history_is_judged_to_its_end() {
        let recorder = Recorder::default();
        created(&recorder);
        for _ in 0..1_000 {
            let call = recorder.begin(Duration::ZERO, "app", &[], encrypt());
            recorder.end_encrypted(Duration::ZERO, call, encrypted());
        }
        assert_eq!(judge(&recorder).len(), 0);
        let call = recorder.begin(Duration::ZERO, "app", &[], encrypt());
        recorder.end(
            Duration::ZERO,
            call,
            Answer::Refused("KEY_STATE".to_owned()),
        );
        assert_eq!(judge(&recorder).len(), 1);
    }

    #[test]
    fn a_destruction_comes_by_itself() {
        let recorder = Recorder::default();
        let mut seen = created(&recorder);
        let mut request = 1;
        let mut write = |asked, answer| {
            request += 1;
            let call = recorder.begin(Duration::ZERO, "admin", &[request], asked);
            recorder.end(Duration::ZERO, call, answer);
        };
        let (key, version) = ("a/b".to_owned(), None);
        seen.state = KeyState::Deactivated;
        let transition = Transition::Deactivate;
        let deactivate = Asked::Transition {
            key: key.clone(),
            version,
            transition,
        };
        write(deactivate, Answer::Key(seen.clone()));
        seen.state = KeyState::DestroyScheduled;
        let force = true;
        let destroy = Asked::Destroy {
            key: key.clone(),
            version,
            force,
        };
        write(destroy, Answer::Key(seen.clone()));
        seen.state = KeyState::Destroyed;
        seen.versions = BTreeMap::from([(1, KeyState::Destroyed)]);
        write(Asked::GetKey { key: key.clone() }, Answer::Key(seen));
        assert_eq!(judge(&recorder).len(), 1, "the log does not say so");
        let record = AuditRecord {
            operation: "DestroyKey".to_owned(),
            authentication: "node".to_owned(),
            outcome: AuditOutcome::Allowed.into(),
            key,
            ..AuditRecord::default()
        };
        let evidence = Evidence {
            history: recorder.history(),
            leaves: vec![Leaf::read(record.to_leaf(), None).unwrap()],
            ..Evidence::default()
        };
        assert_eq!(check(&evidence), Vec::<String>::new());
    }

    #[test]
    fn what_overlaps_may_go_either_way_and_what_is_unknown_may_happen_later() {
        let recorder = Recorder::default();
        created(&recorder);
        let suspending = recorder.begin(Duration::ZERO, "ops", &[2], suspend());
        let call = recorder.begin(Duration::ZERO, "app", &[3], encrypt());
        recorder.end_encrypted(Duration::ZERO, call, encrypted());
        recorder.end(
            Duration::ZERO,
            suspending,
            Answer::Unknown("NO_QUORUM".to_owned()),
        );
        let call = recorder.begin(Duration::ZERO, "app", &[4], encrypt());
        recorder.end_encrypted(Duration::ZERO, call, encrypted());
        let call = recorder.begin(Duration::ZERO, "app", &[5], encrypt());
        recorder.end(
            Duration::ZERO,
            call,
            Answer::Refused("KEY_STATE".to_owned()),
        );
        assert_eq!(judge(&recorder), Vec::<String>::new());
        let call = recorder.begin(Duration::ZERO, "app", &[6], encrypt());
        recorder.end_encrypted(Duration::ZERO, call, encrypted());
        assert_eq!(judge(&recorder).len(), 1, "nobody resumed it");
    }
}
