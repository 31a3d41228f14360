//! Tells everybody what ends, when, and who has asked (docs/operate/protection.md).

use crate::context::NodeContext;
use crate::limits::{ENDING_GROUPS_MAX, ENDINGS_NAMED_MAX};
use crate::time::timestamp;
use conclave_core::limits::PROTECTED_TICKS_APART_MS;
use conclave_core::protection::{Ending, EndingKind, Group};
use conclave_core::{KeyName, PrincipalName, State, TimeMs, VersionNumber, is_person_key};
use conclave_proto::v1::NodeStatus;
use std::cmp::Reverse;

const REMEDY: &str = "if this is wrong, the custodians bring it back with `conclave key recover`";

impl NodeContext {
    /// Without `shows_names`, the caller learns only numbers.
    pub(crate) fn tell_endings(&self, status: &mut NodeStatus, state: &State, shows_names: bool) {
        let agreed = self.replica.any().and_then(|replica| replica.time());
        let now = agreed.unwrap_or_else(|| self.env.clock.now());
        let groups = largest_groups(state);
        let (erasures, others): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|(group, ..)| group.is_erasure);
        let named = if shows_names { ENDINGS_NAMED_MAX } else { 0 };
        let (mut warnings, mut is_cut) = (Vec::new(), false);
        for mut newest in state.endings().newest() {
            warnings.extend(newest.by_ref().take(named).map(sentence));
            let (count, next) = (newest.len(), newest.next());
            warnings.extend(next.filter(|_| shows_names).map(|it| further(count, it)));
            is_cut |= count > 0;
        }
        // The sums show a large ending that many small ones have pushed out of the newest.
        if is_cut {
            warnings.extend(sums(&others, shows_names));
        }
        let open = state
            .custodian_requests(now)
            .rev()
            .filter(|(_, request)| !request.is_decided);
        warnings.extend(open.take(named).map(|(_, request)| {
            let (by, decision) = (&request.asked_by, &request.decision);
            format!(
                "{by} asks the custodians to {decision}: they decide with `conclave custody attend`"
            )
        }));
        if state.periods().is_on()
            && status.led
            && state.time().plus(2 * PROTECTED_TICKS_APART_MS) < now
        {
            let text = "recorded time stands still, which shortens the protection period: check the clocks, and the log of the leader";
            warnings.push(text.to_owned());
        }
        status.protection_period_ms = state.periods().cluster_ms;
        status.ending_warnings = warnings;
        status.erasure_warnings = sums(&erasures, shows_names);
        status.destruction_notes = unprotected(state, shows_names);
    }
}

/// Each group of endings, with its size and its first final time.
pub(super) fn largest_groups(state: &State) -> Vec<(&Group, usize, TimeMs)> {
    let mut groups: Vec<_> = state.endings().groups().collect();
    groups.sort_by_key(|(_, count, _)| Reverse(*count));
    groups
}

fn sentence(ending: &Ending) -> String {
    let (by, final_at) = (who(ending.by.as_ref()), moment(ending.final_at));
    let what = match (&ending.key, ending.id.data_key()) {
        (Some((_, key)), Some(id)) => format!("data key {id} of key {key}"),
        (Some((_, key)), None) => part(key, ending.id.version()),
        (None, _) => format!(
            "the personal data of {} audit record(s)",
            ending.records().len()
        ),
    };
    let (act, record) = (act(ending.id.kind), ending.record);
    format!(
        "{by} has asked for the {act} of {what} (audit record {record}), which is final at {final_at}: {REMEDY}"
    )
}

/// With the number of the record, each further ending makes a new warning, which gets a notice.
fn further(count: usize, newest: &Ending) -> String {
    format!(
        "{count} further ending(s) have no line here, up to audit record {}: see `conclave custody protect`",
        newest.record
    )
}

fn sums(groups: &[(&Group, usize, TimeMs)], shows_names: bool) -> Vec<String> {
    let (named, rest) =
        groups.split_at(
            groups
                .len()
                .min(if shows_names { ENDING_GROUPS_MAX } else { 0 }),
        );
    let sum = |(group, count, first): &(&Group, usize, TimeMs)| {
        let what = if group.is_erasure {
            "erasure(s) of people".to_owned()
        } else {
            format!("{}(s)", act(group.kind))
        };
        let (by, first) = (who(group.by.as_ref()), moment(*first));
        format!("{by} has asked for {count} {what} in all, and the first is final at {first}")
    };
    let others = rest.iter().map(|(.., first)| *first).min().map(|first| {
        let count: usize = rest.iter().map(|(_, count, _)| count).sum();
        let what = if rest.iter().all(|(group, ..)| group.is_erasure) {
            "erasure(s) of people"
        } else {
            "ending(s) of keys or data"
        };
        format!(
            "the cluster has {count} unnamed {what}, and the first is final at {}",
            moment(first)
        )
    });
    named.iter().map(sum).chain(others).collect()
}

/// The destructions that no ending stands for, the earliest first.
fn unprotected(state: &State, shows_names: bool) -> Vec<String> {
    let protected = state
        .endings()
        .groups()
        .filter(|(group, ..)| group.kind == EndingKind::Destruction);
    let protected: usize = protected.map(|(_, count, _)| count).sum();
    let count = state
        .keys()
        .scheduled_destruction_count()
        .saturating_sub(protected);
    let all = state
        .keys()
        .scheduled_destructions()
        .take(if shows_names && count > 0 {
            100 * ENDINGS_NAMED_MAX
        } else {
            0
        });
    let named = all.filter(|(key, ..)| {
        !is_person_key(&key.info.name) && state.periods().of(&key.info.name.keyring()) == 0
    });
    let named = named
        .take(ENDINGS_NAMED_MAX)
        .map(|(key, version, destruction)| {
            let (what, at) = (part(&key.info.name, version), moment(destruction.at));
            format!(
                "{what} will be destroyed at {at}, as audit record {} has asked",
                destruction.asked
            )
        });
    let mut notes: Vec<_> = named.collect();
    if count > notes.len() {
        notes.push(format!("in all, {count} keys and versions without a protection period wait for their destruction"));
    }
    notes
}

fn act(kind: EndingKind) -> &'static str {
    if kind == EndingKind::DataKeyDeletion {
        "deletion"
    } else {
        kind.as_str()
    }
}

fn who(by: Option<&PrincipalName>) -> &str {
    by.map_or(
        "a policy, another site or an earlier request",
        PrincipalName::as_str,
    )
}

fn part(key: &KeyName, version: Option<VersionNumber>) -> String {
    match version {
        None => format!("key {key}"),
        Some(number) => format!("version {number} of key {key}"),
    }
}

fn moment(time: TimeMs) -> String {
    timestamp(TimeMs(time.0 / 1_000 * 1_000)).to_string()
}
