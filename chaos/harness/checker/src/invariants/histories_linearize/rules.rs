//! What each call does to a key, and which answer is right. The search of `histories_linearize` uses these rules.

use super::{Earlier, Object, Step};
use crate::history::{Answer, Asked, Changed, KeySeen, ProofKind};
use crate::named::purpose_of;
use conclave_core::{KeyState, Life, Purpose, Transition};
use std::collections::BTreeMap;

/// The key after `step`, if `step` is the next one after `object`. `None` if the recorded answer would be wrong there.
pub(super) fn outcomes(step: &Step<'_>, object: &Object) -> Option<Object> {
    let unknown = step.ended.is_none();
    let answer = step.call.answer();
    let refused = match answer {
        Some(Answer::Refused(reason)) => Some(reason.as_str()),
        _ => None,
    };
    let right = |allowed: Result<Object, &str>| match (allowed, refused) {
        (Ok(next), None) => match answer {
            Some(Answer::Key(seen)) if !unknown => next
                .as_ref()
                .is_some_and(|(key, _)| key == seen)
                .then_some(next),
            _ => Some(next),
        },
        (Err(expected), Some(reason)) => (expected == reason).then(|| object.clone()),
        // A write with an unknown outcome may have been refused.
        (Err(_), None) if unknown => Some(object.clone()),
        (Ok(_), Some(_)) | (Err(_), None) => None,
    };
    right(expected(step, object))
}

fn expected(step: &Step<'_>, object: &Object) -> Result<Object, &'static str> {
    if let Asked::CreateKey { later, .. } = &step.call.asked {
        return create(*later, object);
    }
    let (mut key, mut earlier) = object.clone().ok_or("KEY_NOT_FOUND")?;
    check_purpose(&step.call.asked)?;
    match &step.call.asked {
        Asked::RotateKey { .. } => key.primary = key.add_version(KeyState::Active)?,
        Asked::PrepareRotation { .. } => drop(key.add_version(KeyState::PreActive)?),
        Asked::Transition {
            version,
            transition,
            ..
        } => transit(&mut key, &mut earlier, *version, *transition)?,
        Asked::Destroy { version, force, .. } => {
            transit(
                &mut key,
                &mut earlier,
                *version,
                Transition::ScheduleDestruction,
            )?;
            // Only `rules_hold_in_place` knows a key's uses and data keys, so these refusals are always accepted.
            for reason in ["KEY_IN_USE", "DATA_KEYS_LEFT"] {
                if !force && was_refused(step, reason) {
                    return Err(reason);
                }
            }
        }
        Asked::Encrypt { version, .. } | Asked::Prove { version, .. } => {
            protect(&key, *version, step.version)?;
        }
        Asked::Check { kind, changed, .. } => {
            process(step, &key)?;
            check_unchanged(*kind, *changed)?;
        }
        Asked::SetRotation { .. } if key.state == KeyState::Destroyed => return Err("KEY_STATE"),
        Asked::DataKey { .. } => protect(&key, None, step.version)?,
        Asked::Decrypt { .. } => process(step, &key)?,
        Asked::ReEncrypt { .. } => {
            process(step, &key)?;
            protect(&key, None, step.made)?;
        }
        Asked::CreateKey { .. }
        | Asked::CreateDatedKey { .. }
        | Asked::SetRotation { .. }
        | Asked::GetKey { .. }
        | Asked::Grant(_)
        | Asked::Revoke(_)
        | Asked::Random
        | Asked::Plain { .. }
        | Asked::Register { .. }
        | Asked::OpenDataKey(_)
        | Asked::DeleteDataKey(_)
        | Asked::SetAlias { .. }
        | Asked::DeleteAlias { .. }
        | Asked::Forget { .. }
        | Asked::ProveRecord { .. }
        | Asked::ReadRoot => {}
    }
    Ok(Some((key, earlier)))
}

fn create(later: bool, object: &Object) -> Result<Object, &'static str> {
    let state = if later {
        KeyState::PreActive
    } else {
        KeyState::Active
    };
    let key = KeySeen {
        state,
        primary: 1,
        versions: BTreeMap::from([(1, KeyState::Active)]),
    };
    match object {
        Some(_) => Err("KEY_EXISTS"),
        None => Ok(Some((key, Earlier::new()))),
    }
}

/// A key's name tells its purpose.
fn check_purpose(asked: &Asked) -> Result<(), &'static str> {
    let (key, purpose) = match asked {
        Asked::Encrypt { key, .. } | Asked::DataKey { key } => (key, Purpose::Encrypt),
        Asked::Prove { key, kind, .. } => match kind {
            ProofKind::Code => (key, Purpose::Mac),
            ProofKind::Signature => (key, Purpose::Sign),
        },
        Asked::CreateKey { .. }
        | Asked::CreateDatedKey { .. }
        | Asked::RotateKey { .. }
| Asked::PrepareRotation { .. }
        | Asked::Transition { .. }
        | Asked::Destroy { .. }
        | Asked::SetRotation { .. }
        | Asked::Grant(_)
        | Asked::Revoke(_)
        // The next three refer to existing messages and proofs, so their keys have the right purpose.
        | Asked::Decrypt { .. }
        | Asked::ReEncrypt { .. }
        | Asked::Check { .. }
        | Asked::Random
        | Asked::Plain { .. }
        | Asked::Register { .. }
        | Asked::OpenDataKey(_)
        | Asked::DeleteDataKey(_)
        | Asked::SetAlias { .. }
        | Asked::DeleteAlias { .. }
        | Asked::Forget { .. }
        | Asked::ProveRecord { .. }
        | Asked::GetKey { .. }
        | Asked::ReadRoot => return Ok(()),
    };
    if purpose_of(key) == purpose {
        Ok(())
    } else {
        Err("KEY_PURPOSE")
    }
}

fn transit(
    key: &mut KeySeen,
    earlier: &mut Earlier,
    version: Option<u32>,
    transition: Transition,
) -> Result<(), &'static str> {
    let state = match version {
        None => &mut key.state,
        Some(number) => key.versions.get_mut(&number).ok_or("VERSION_NOT_FOUND")?,
    };
    let before = Life {
        state: *state,
        earlier: earlier.remove(&version),
    };
    let after = before.after(transition).ok_or("KEY_STATE")?;
    *state = after.state;
    earlier.extend(after.earlier.map(|it| (version, it)));
    if transition == Transition::Activate {
        key.primary = key.primary.max(version.unwrap_or(0));
    }
    if version.is_none() && transition == Transition::Destroy {
        let versions = key.versions.values_mut();
        versions.for_each(|state| *state = KeyState::Destroyed);
    }
    Ok(())
}

/// `named`: the version that the caller asked for. `chosen`: the version that the answer names.
fn protect(key: &KeySeen, named: Option<u32>, chosen: Option<u32>) -> Result<(), &'static str> {
    let wanted = chosen.or(named).unwrap_or(key.primary);
    if named.is_none() && wanted != key.primary {
        return Err("NOT_THE_PRIMARY_VERSION");
    }
    let state = key.versions.get(&wanted).ok_or("VERSION_NOT_FOUND")?;
    if key.state.protects() && state.protects() {
        Ok(())
    } else {
        Err("KEY_STATE")
    }
}

fn check_unchanged(kind: ProofKind, changed: Changed) -> Result<(), &'static str> {
    match (changed, kind) {
        (Changed::Nothing, _) => Ok(()),
        (Changed::Message | Changed::Proof, ProofKind::Code) => Err("MAC_INVALID"),
        (Changed::Message | Changed::Proof, ProofKind::Signature) => Err("SIGNATURE_INVALID"),
    }
}

/// Whether a compromised key opens depends on the caller's roles, which only `rules_hold_in_place` knows. So both
/// answers are accepted.
fn process(step: &Step<'_>, key: &KeySeen) -> Result<(), &'static str> {
    let state = key.versions.get(&step.version.unwrap_or(0));
    let refused = was_refused(step, "KEY_COMPROMISED");
    for state in [key.state, *state.ok_or("VERSION_NOT_FOUND")?] {
        match state {
            KeyState::Compromised if refused => return Err("KEY_COMPROMISED"),
            KeyState::Active | KeyState::Suspended | KeyState::Compromised => {}
            KeyState::PreActive
            | KeyState::Disabled
            | KeyState::Deactivated
            | KeyState::DestroyScheduled
            | KeyState::Destroyed => return Err("KEY_STATE"),
        }
    }
    Ok(())
}

fn was_refused(step: &Step<'_>, reason: &str) -> bool {
    matches!(step.call.answer(), Some(Answer::Refused(given)) if given == reason)
}
