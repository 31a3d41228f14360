//! Compares the state with the reference model.

use crate::model::finding::check_aliases;
use crate::model::grant::Grant;
use crate::model::reference::{Model, roles};
use crate::model::steps::principal;
use conclave_core::{
    Body, Call, Command, Destruction, Direction, KeyName, KeyState, NodeId, Operation, Outcome,
    Permission, Revision, RotationPeriod, Scope, State, Target, Verdict,
};

fn check_access_revisions(model: &Model, state: &State) {
    assert_eq!(state.access().revision(&Scope::All).0, model.everywhere);
    assert_eq!(
        model.grants,
        state.access().rules().map(Grant::of).collect()
    );
    for name in model.keys.keys() {
        let keyring = KeyName::new(name).expect("a good name").keyring();
        let expected = model.access_revision(keyring.as_str());
        let scope = Scope::Keyring(keyring);
        assert_eq!(state.access().revision(&scope).0, expected);
    }
}

pub(crate) fn check_agreement(model: &Model, state: &State) {
    assert_eq!(state.time().0, model.time);
    assert_eq!(state.level().number(), 1 + model.raised);
    assert_eq!(state.audit().size(), model.audit);
    assert_eq!(state.cluster().is_some(), model.formed);
    check_access_revisions(model, state);

    assert_eq!(state.custody(), model.custody.as_ref());
    let joined = model.joined.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    assert!(
        state
            .custodians()
            .joined()
            .map(|(k, v)| (k.as_str(), v))
            .eq(joined)
    );
    assert_eq!(state.keys().list("", None).count(), model.keys.len());
    for (name, expected) in &model.keys {
        let key = state
            .keys()
            .get(&KeyName::new(name).expect("a good name"))
            .expect("the model has it");
        assert_eq!(key.info.state, expected.state);
        assert_eq!(key.info.id.0, expected.id);
        assert_eq!(key.info.revision.0, expected.revision);
        assert!(
            key.info.labels.iter().eq(expected
                .labels
                .iter()
                .map(|(k, v)| (k.as_str(), v.as_str())))
        );
        assert_eq!(key.info.activate_at.map(|at| at.0), expected.activate_at);
        assert_eq!(
            key.info.rotate_every.map(RotationPeriod::as_ms),
            expected.rotate_every
        );
        assert_eq!(key.next_rotation().map(|at| at.0), expected.next_rotation());
        assert_eq!(state.keys().view(key).next_rotation(), key.next_rotation());
        assert_eq!(key.info.primary.0 as usize, expected.versions.len());
        let date = |destruction: &Option<Box<Destruction>>| {
            let waits = destruction.as_ref().filter(|it| it.done.is_none());
            waits.map(|it| it.at.0)
        };
        assert_eq!(date(&key.info.destruction), expected.destroy_at);
        assert_eq!(key.versions.iter().count(), expected.versions.len());
        for ((_, version), expected) in key.versions.iter().zip(&expected.versions) {
            assert_eq!(version.state, expected.state);
            assert_eq!(date(&version.destruction), expected.destroy_at);
            assert_eq!(version.usage.count, expected.uses);
            assert_eq!(version.usage.last.0, expected.last_use);
            let is_gone = version.state == KeyState::Destroyed;
            assert_eq!(version.wrapped.is_none(), is_gone);
        }
        assert_eq!(state.keys().by_id(key.info.id), Some(key));
    }
    model.check_data_keys(state);
    check_aliases(model, state);
    check_erasures(model, state);
    let due = model
        .keys
        .iter()
        .filter(|(_, key)| key.next_rotation().is_some_and(|at| at <= model.time));
    let mut due: Vec<_> = due
        .map(|(name, key)| (key.next_rotation(), name.as_str()))
        .collect();
    due.sort_unstable();
    let found = state.due_rotations(state.time());
    assert!(
        found
            .map(|key| key.info.name.as_str())
            .eq(due.into_iter().map(|(_, name)| name))
    );
}

fn check_erasures(model: &Model, state: &State) {
    assert_eq!(state.erasures().destroyed().0, model.destroyed);
    for node in 1..3 {
        let erased = model.erased.get(&node).copied().unwrap_or(0);
        let due = (erased < model.destroyed).then_some(Revision(model.destroyed));
        assert_eq!(state.erasures().due(NodeId(node)), due);
        assert!(
            !state
                .erasures()
                .has_erased(NodeId(node), Revision(erased + 1))
        );
    }
}

pub(crate) fn check_access(model: &Model, state: &State) {
    for who in 0..4 {
        let who = principal(who);
        for &act in Permission::ALL {
            let (access, call) = (state.access(), Call::of(&who));
            let mine = |at| model.holds(who.as_str(), roles(act), Some(at));
            for at in ["*", "a", "b", "c"] {
                assert_eq!(
                    access.decide(&call, act, Target::keyring(at)).is_ok(),
                    mine(at)
                );
            }
            assert_eq!(
                access.decide_anywhere(&call, act).is_ok(),
                mine("a") || mine("b")
            );
        }
    }
}

/// P1: a use that the log recorded as allowed was allowed at that place in the log, and a refused use was refused there.
pub(crate) fn check_uses(before: &Model, command: &Command, outcome: &Outcome, audit_before: u64) {
    let (Body::Uses(batch), Outcome::Verdicts(verdicts)) = (&command.body, outcome) else {
        return;
    };
    for (record, verdict) in batch.records().iter().zip(verdicts) {
        let Verdict::Recorded(sequence) = verdict else {
            continue;
        };
        if sequence.0 < audit_before {
            continue; // a batch proposed again: judged when it was recorded
        }
        let processes = matches!(
            record.operation,
            Operation::Decrypt | Operation::VerifyMac | Operation::DecryptDataKey
        );
        let direction = if processes {
            Direction::Process
        } else {
            Direction::Protect
        };
        let of_macs = matches!(
            record.operation,
            Operation::GenerateMac | Operation::VerifyMac
        );
        let judge = |used: &conclave_core::UsedKey, asked: Option<u32>| {
            if let Some(alias) = &used.alias {
                let of = before
                    .aliases
                    .get(alias.as_str())
                    .map(|(key, _)| key.as_str());
                assert_eq!(of, Some(used.name.as_str()), "{alias} had moved");
            }
            before.judge_use(
                record.principal.as_str(),
                of_macs,
                direction,
                used.name.as_str(),
                asked,
            )
        };
        let all = record.key.iter().chain(&record.destination);
        let verdicts: Vec<_> = all
            .map(|used| judge(used, used.version.map(|v| v.0)))
            .collect();
        match record.refusal {
            None => assert!(
                verdicts.iter().all(Result::is_ok),
                "{record:?} {verdicts:?}"
            ),
            Some(why) => assert!(
                verdicts.contains(&Err(why.reason().as_str())),
                "{record:?} {verdicts:?}"
            ),
        }
    }
}
