//! A backup is the committed state at its entry. A restore with the later records brings back nothing that has ended, and loses
//! nothing in silence (P6).

use super::destroyed_is_erased::Material;
use crate::model::ISSUER;
use crate::sim::ledger::{Ledger, Shadow};
use anyhow::{Result, ensure};
use conclave_backup::Verified;
use conclave_core::{KeyVersion, State};
use conclave_env::mem::MemStorage;

pub fn check_backup(Verified { state, index, .. }: &Verified, ledger: &Ledger) -> Result<()> {
    ensure!(
        state == Shadow::default().at(ledger, index.0),
        "the backup is not the state at entry {index}"
    );
    let is_under_two_roots = state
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

pub fn check_state(old: &State, new: &State, is_loss_reported: bool) -> Result<()> {
    ensure!(
        old.access().rules().eq(new.access().rules()),
        "the restored cluster has other rules"
    );
    let [before, after] = [old, new].map(|it| it.key_set(ISSUER).map(|it| &it.text));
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
    for was in old.keys("", None) {
        let name = &was.info.name;
        let Some(is) = new.key(name) else {
            ensure!(is_loss_reported, "key {name} is lost in silence");
            continue;
        };
        let [before, after] =
            [was, is].map(|it| (it.info.life(), &it.info.destruction, it.next_version()));
        ensure!(
            before == after,
            "key {name} was {before:?}, and is {after:?}"
        );
        let [before, after] = [was, is].map(|it| (&it.info.labels, &it.info.fields().loan));
        ensure!(
            before == after,
            "key {name} had {before:?}, and has {after:?}"
        );
        ensure!(
            was.info.rewrap.deactivate_old || !is.info.rewrap.deactivate_old,
            "key {name} deactivates its old versions again"
        );
        for (number, version) in was.versions.iter() {
            let life = |it: &KeyVersion| (it.life(), it.destruction.clone(), it.usage);
            let (before, after) = (life(version), is.versions.get(number).map(life));
            ensure!(
                after.as_ref().map_or(is_loss_reported, |it| *it == before),
                "{name} v{number} was {before:?}, and is {after:?}"
            );
        }
        ensure!(
            new.data_keys_of(is.info.id, None)
                .all(|(id, _)| old.data_key(id).is_some()),
            "a data key of {name} came back"
        );
        let are_all_here = old
            .data_keys_of(is.info.id, None)
            .all(|(id, _)| new.data_key(id).is_some());
        ensure!(
            are_all_here || is_loss_reported,
            "a data key of {name} is lost in silence"
        );
    }
    Ok(())
}

pub fn check_disk(old: &State, materials: &[Material], disk: &MemStorage) -> Result<()> {
    for Material { key, version, blob } in materials {
        let is_destroyed = old
            .key_by_id(*key)
            .and_then(|it| it.versions.get(*version))
            .is_some_and(|it| it.wrapped.is_none());
        ensure!(
            !is_destroyed || disk.find(blob).is_none(),
            "version {version} of key {key} had lost its material, which is on a new disk"
        );
    }
    Ok(())
}
