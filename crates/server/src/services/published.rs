//! The public keys that the JWKS of a keyring has. The web port serves them, and status warns before there are too many.

use crate::limits::{JWKS_KEYS_MAX, KEYS_EXAMINED_PER_PAGE};
use conclave_core::limits::ROOM_WARNING_PARTS;
use conclave_core::{Act, Authentication, Key, KeyState, PrincipalName, State, TimeMs};
use std::collections::BTreeSet;

/// The algorithm and the SPKI of each version, without the oldest if there are too many. `None` if there are too many keys. A keyring that
/// does not exist looks like one that publishes nothing.
pub(crate) fn published(state: &State, keyring: &str, now: TimeMs) -> Option<Vec<(i32, Vec<u8>)>> {
    let mut all: Vec<_> = keys(state, keyring, now)?
        .into_iter()
        .flat_map(versions)
        .collect();
    let needed = all.iter().filter(|it| it.age == 0).count();
    if all.len() > JWKS_KEYS_MAX {
        all.sort_by_key(|it| it.age);
        all.truncate(JWKS_KEYS_MAX);
    }
    let all = all.into_iter().map(|it| (it.algorithm, it.spki.to_vec()));
    (needed <= JWKS_KEYS_MAX).then(|| all.collect())
}

/// The keyrings whose JWKS has less than a fifth of its room left.
pub(super) fn nearly_full(state: &State, now: TimeMs) -> BTreeSet<&str> {
    let publisher = publisher();
    let rules = state
        .access()
        .allowing(&publisher, Act::ReadKey)
        .filter(|it| it.principal.is_some());
    let mut keyrings: BTreeSet<_> = rules.map(|it| it.scope.keyring()).collect();
    let most = JWKS_KEYS_MAX - JWKS_KEYS_MAX / ROOM_WARNING_PARTS;
    keyrings.retain(|it| {
        keys(state, it, now)
            .is_none_or(|keys| keys.into_iter().flat_map(versions).nth(most).is_some())
    });
    keyrings
}

fn publisher() -> PrincipalName {
    PrincipalName::new("jwks").expect("it is valid")
}

/// `None` if there are too many.
fn keys<'a>(state: &'a State, keyring: &'a str, now: TimeMs) -> Option<Vec<&'a Key>> {
    let (publisher, proof) = (publisher(), Authentication::Certificate([0; 32]));
    let (access, mut call) = (state.access(), state.call(&publisher, &proof, ""));
    // Only home's rules publish home's keys.
    (call.time, call.is_of_home) = (now.max(call.time), access.is_of_home(keyring));
    // A rule for all principals does not mean the whole world.
    let scopes: Vec<_> = access
        .side_of(&call)
        .allowing(&publisher, Act::ReadKey)
        .filter(|it| it.principal.is_some() && it.scope.keyring() == keyring)
        .map(|it| it.scope.to_string())
        .collect();
    if scopes.is_empty() {
        return Some(Vec::new());
    }
    let is_chosen = |key: &&Key| {
        let covers = |it: &String| it == keyring || it.eq_ignore_ascii_case(key.info.name.as_str());
        scopes.iter().any(covers)
            && access.decide(&call, Act::ReadKey, (*key).into()).is_ok()
            && versions(key).next().is_some()
    };
    let mut all = state.keys().signing(keyring);
    let examined = all.by_ref().take(KEYS_EXAMINED_PER_PAGE);
    let chosen: Vec<_> = examined.filter(is_chosen).take(JWKS_KEYS_MAX + 1).collect();
    (all.next().is_none() && chosen.len() <= JWKS_KEYS_MAX).then_some(chosen)
}

struct Published<'a> {
    algorithm: i32,
    spki: &'a [u8],
    /// How many rotations ago the version was the primary one. 0 if it signs, or is about to.
    age: u32,
}

/// Those that verify, or are about to sign.
fn versions(key: &Key) -> impl Iterator<Item = Published<'_>> {
    let is_shown =
        |state| [KeyState::PreActive, KeyState::Active, KeyState::Suspended].contains(&state);
    let shown = key
        .versions
        .iter()
        .filter(move |(_, it)| is_shown(key.info.state) && is_shown(it.state));
    shown.filter_map(|(number, it)| {
        Some(Published {
            algorithm: key.info.algorithm.number(),
            spki: it.public.as_deref()?,
            age: key.info.primary.0.saturating_sub(number.0),
        })
    })
}
