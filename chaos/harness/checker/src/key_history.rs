//! The history that `havoc` records of racing callers, and its meaning (docs/internals/fault-injection.md). It needs neither the
//! audit log nor any type of the product, so other checkers can read it, too.

use crate::linearizability::{Call, Verdict, judge};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyCall {
    pub caller: String,
    pub api: Api,
    pub key: String,
    pub call: Request,
    pub begun_ns: u64,
    pub ended_ns: u64,
    pub outcome: Outcome,
    /// The primary version, if the answer shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// If the answer shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Api {
    Grpc,
    Vault,
    Aws,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Request {
    Encrypt,
    Read,
    Rotate,
    Disable,
    Enable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Done,
    /// Because of the key's state.
    Refused,
    Unknown,
}

/// A new key is enabled, and has version 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Key {
    is_disabled: bool,
    rotations: u32,
}

#[derive(Debug, Default)]
pub struct Judgement {
    /// Calls with a known outcome, on keys whose history is linearizable.
    pub accepted: u64,
    /// The same on keys for which the search was given up.
    pub undecided: u64,
    pub violations: Vec<String>,
}

impl Api {
    pub const ALL: [Self; 3] = [Self::Grpc, Self::Vault, Self::Aws];
}

/// The search takes longest if there is no order. So a run in which it is often given up may hide a bug.
pub fn is_conclusive(accepted: u64, undecided: u64) -> bool {
    accepted > 20 * undecided
}

impl Request {
    pub fn is_write(self) -> bool {
        !matches!(self, Self::Encrypt | Self::Read)
    }
}

impl Call for &KeyCall {
    type State = Key;

    fn times(&self) -> (u64, Option<u64>) {
        (
            self.begun_ns,
            (self.outcome != Outcome::Unknown).then_some(self.ended_ns),
        )
    }

    fn after(&self, key: &Key) -> Option<Key> {
        let mut after = *key;
        let is_allowed = match self.call {
            Request::Read => true,
            Request::Encrypt | Request::Rotate | Request::Disable => !key.is_disabled,
            Request::Enable => key.is_disabled,
        };
        match self.call {
            Request::Rotate if is_allowed => after.rotations += 1,
            Request::Disable | Request::Enable => after.is_disabled = self.call == Request::Disable,
            Request::Read | Request::Encrypt | Request::Rotate => {}
        }
        // At AWS, it is no error to ask for the state that a key has.
        let is_idempotent =
            self.api == Api::Aws && matches!(self.call, Request::Disable | Request::Enable);
        let is_right = match self.outcome {
            Outcome::Unknown => true,
            Outcome::Refused => !is_allowed,
            Outcome::Done => {
                (is_allowed || is_idempotent)
                    && self.version.is_none_or(|it| it == after.rotations + 1)
                    && self.enabled.is_none_or(|it| it != after.is_disabled)
            }
        };
        is_right.then_some(after)
    }
}

/// Judges each key alone, because linearizability is local (Herlihy and Wing 1990).
pub fn judge_keys(history: &[KeyCall]) -> Judgement {
    let mut by_key: BTreeMap<&str, Vec<&KeyCall>> = BTreeMap::new();
    let is_known = |it: &KeyCall| it.outcome != Outcome::Unknown;
    for call in history
        .iter()
        .filter(|it| is_known(it) || it.call.is_write())
    {
        by_key.entry(&call.key).or_default().push(call);
    }
    let mut judgement = Judgement::default();
    for (key, calls) in by_key {
        let known = calls.iter().filter(|it| is_known(it)).count() as u64;
        match judge(&calls) {
            Verdict::Linearizable => judgement.accepted += known,
            Verdict::Unknown => judgement.undecided += known,
            Verdict::Violated { stuck } => judgement.violations.push(format!(
                "the calls on {key} are not linearizable: no order gets past {:?}",
                calls[stuck]
            )),
        }
    }
    judgement
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call is `BEGIN END API CALL OUTCOME`, and may end with a version.
    fn judged(calls: &[&str]) -> Judgement {
        let call = |line: &&str| {
            let words: Vec<_> = line.split(' ').collect();
            let number = |at: usize| words.get(at).map(|it| it.parse::<u32>().unwrap());
            serde_json::from_value(serde_json::json!({
                "caller": "ann", "key": "a/b", "begun_ns": number(0), "ended_ns": number(1),
                "api": words[2], "call": words[3], "outcome": words[4], "version": number(5),
            }))
            .unwrap()
        };
        judge_keys(&calls.iter().map(call).collect::<Vec<_>>())
    }

    #[test]
    fn what_overlaps_or_is_unknown_may_go_either_way() {
        for calls in [
            &["0 5 grpc disable done", "5 9 vault encrypt done 1"][..],
            &[
                "0 9 grpc rotate done 2",
                "1 2 vault read done 1",
                "3 4 vault read done 2",
            ],
            &[
                "0 1 aws disable unknown",
                "2 3 aws encrypt done",
                "4 5 aws encrypt refused",
            ],
            &["0 1 vault rotate unknown", "2 3 grpc read done 1"],
            &["0 1 aws enable done", "2 3 grpc enable refused"],
        ] {
            let judged = judged(calls);
            assert!(
                judged.violations.is_empty() && judged.accepted > 0,
                "{calls:?}"
            );
        }
    }

    #[test]
    fn a_stale_or_invented_answer_is_found_and_named() {
        for calls in [
            &["0 5 grpc disable done", "6 9 vault encrypt done 1"][..],
            &[
                "0 9 grpc rotate done 2",
                "1 2 vault read done 2",
                "6 7 vault read done 1",
            ],
            &["0 1 vault rotate unknown", "6 7 grpc read done 3"],
            &["0 1 grpc read done 1", "6 7 aws encrypt refused"],
            &["0 1 grpc disable done", "6 7 grpc disable done"],
        ] {
            let judged = judged(calls);
            assert_eq!(
                (judged.violations.len(), judged.accepted),
                (1, 0),
                "{calls:?}"
            );
        }
        let late = judged(&[
            "0 5 grpc disable done",
            "6 9 vault encrypt done 1",
            "10 11 grpc read done 1",
        ]);
        assert!(late.violations[0].contains("begun_ns: 6"), "{late:?}");
    }

    #[test]
    fn a_search_that_is_given_up_accepts_nothing() {
        let mut calls = ["0 1 vault rotate unknown"; 40].to_vec();
        calls.push("2 3 grpc read done 99");
        let judged = judged(&calls);
        assert_eq!((judged.accepted, judged.undecided), (0, 1));
    }
}
