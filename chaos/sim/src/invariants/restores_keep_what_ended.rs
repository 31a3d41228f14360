//! A backup is the committed state at its entry. A restore with the later records brings back nothing that has ended, and loses
//! nothing in silence (P6). `restores_keep_what_opened` checks the other direction.

use super::destroyed_is_erased::Material;
use super::watch::ledger::{Ledger, Shadow};
use crate::world::shared::REWRAPPED_KEY;
use anyhow::{Result, ensure};
use conclave_backup::Verified;
use conclave_checker::model::ISSUER;
use conclave_core::{Key, KeyState, KeyVersion, State};
use conclave_mem::MemStorage;

pub(crate) fn check_backup(
    Verified { state, index, .. }: &Verified,
    ledger: &Ledger,
) -> Result<()> {
    ensure!(
        state == Shadow::default().at(ledger, index.0),
        "the backup is not the state at entry {index}"
    );
    let is_under_two_roots = state
        .custodians()
        .succession()
        .old_sets
        .iter()
        .any(|it| it.root_replaced.is_some() && it.kek_dropped.is_none());
    ensure!(
        !is_under_two_roots,
        "with the backup at entry {index}, new shares open older backups"
    );
    Ok(())
}

pub(crate) fn check_state(old: &State, new: &State, is_loss_reported: bool) -> Result<()> {
    ensure!(
        old.access().rules().eq(new.access().rules()),
        "the restored cluster has other rules"
    );
    let [before, after] = [old, new].map(|it| it.logins().key_set(ISSUER).map(|it| &it.text));
    ensure!(
        after.is_none() || after == before,
        "the restored cluster trusts keys that the issuer has withdrawn"
    );
    ensure!(
        old.members()
            .seats()
            .keys()
            .all(|it| !new.members().seats().contains_key(it)),
        "an old node is a member"
    );
    for was in old.keys().list("", None) {
        let name = &was.info.name;
        let Some(is) = new.keys().get(name) else {
            ensure!(is_loss_reported, "key {name} is lost in silence");
            continue;
        };
        check_key(old, new, (was, is), is_loss_reported)?;
    }
    Ok(())
}

/// Whether a restore has held back the end of a key or a version. Nobody can use it, but somebody can bring it back.
fn is_held_back(was: KeyState, is: KeyState) -> bool {
    use KeyState::{Deactivated, DestroyScheduled, Destroyed, Disabled};
    matches!(
        (was, is),
        (Deactivated, Disabled) | (DestroyScheduled | Destroyed, DestroyScheduled)
    )
}

fn check_key(
    old: &State,
    new: &State,
    (was, is): (&Key, &Key),
    is_loss_reported: bool,
) -> Result<()> {
    let name = &was.info.name;
    let held_back = |was, is| is_loss_reported && is_held_back(was, is);
    let [before, after] = [was, is].map(|it| (it.info.life(), &it.info.destruction));
    ensure!(
        before == after || held_back(was.info.state, is.info.state),
        "key {name} was {before:?}, and is {after:?}"
    );
    let [before, after] =
        [was, is].map(|it| (&it.info.labels, &it.info.fields().loan, it.next_version()));
    ensure!(
        before == after,
        "key {name} had {before:?}, and has {after:?}"
    );
    ensure!(
        was.info.rewrap.deactivate_old || !is.info.rewrap.deactivate_old,
        "key {name} deactivates its old versions again"
    );
    if was.info.state == KeyState::Destroyed && is.info.state != KeyState::Destroyed {
        return Ok(());
    }
    for (number, version) in was.versions.iter() {
        let Some(restored) = is.versions.get(number) else {
            ensure!(is_loss_reported, "{name} v{number} is lost in silence");
            continue;
        };
        let life = |it: &KeyVersion| (it.life(), it.destruction.clone());
        let (before, after) = (life(version), life(restored));
        // Only this key has a policy that deactivates versions, and its owner deactivates none by hand.
        let is_needed_again = name.as_str() == REWRAPPED_KEY
            && (number == is.info.primary || new.keys().data_key_count(is.info.id, number) > 0);
        // A destruction that was held back may have come with that of the whole key.
        let has_ended_with_key =
            is_loss_reported && is.info.state == KeyState::Destroyed && before.0 == after.0;
        ensure!(
            before == after
                || is_needed_again
                || has_ended_with_key
                || held_back(version.state, restored.state),
            "{name} v{number} was {before:?}, and is {after:?}"
        );
        ensure!(
            version.usage == restored.usage,
            "{name} v{number} has other uses"
        );
    }
    ensure!(
        new.keys()
            .data_keys_of(is.info.id, None)
            .all(|(id, _)| old.keys().data_key(id).is_some()),
        "a data key of {name} came back"
    );
    let are_all_here = old
        .keys()
        .data_keys_of(is.info.id, None)
        .all(|(id, _)| new.keys().data_key(id).is_some());
    ensure!(
        are_all_here || is_loss_reported,
        "a data key of {name} is lost in silence"
    );
    Ok(())
}

pub(crate) fn check_disk(
    [old, new]: [&State; 2],
    materials: &[Material],
    disk: &MemStorage,
) -> Result<()> {
    for Material { key, version, blob } in materials {
        let is_destroyed = old
            .keys()
            .by_id(*key)
            .and_then(|it| it.versions.get(*version))
            .is_some_and(|it| it.wrapped.is_none());
        let is_scheduled = |it: &Key| {
            [
                Some(it.info.state),
                it.versions.get(*version).map(|it| it.state),
            ]
            .contains(&Some(KeyState::DestroyScheduled))
        };
        ensure!(
            !is_destroyed
                || new.keys().by_id(*key).is_some_and(is_scheduled)
                || disk.find(blob).is_none(),
            "version {version} of key {key} had lost its material, which is on a new disk"
        );
    }
    Ok(())
}
