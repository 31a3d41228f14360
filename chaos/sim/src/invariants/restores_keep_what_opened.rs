//! All that the backup could open, and that nobody meant to end, opens after the restore (P6).

use anyhow::{Result, ensure};
use conclave_core::{AuditRecord, Key, KeyState, Life, State, Transition, VersionNumber};

/// `records` is the whole log of the `old` cluster. The data keys of the `new` one are those of the backup.
pub(crate) fn check(old: &State, new: &State, records: &[AuditRecord]) -> Result<()> {
    for is in new.keys().list("", None) {
        let Some(was) = old.keys().get(&is.info.name) else {
            continue;
        };
        // Each version that the restored key needs, with the version that did this work at the end.
        let data_keys = new.keys().data_keys_of(is.info.id, None);
        let wrappers =
            data_keys.filter_map(|(id, it)| Some((it.version, old.keys().data_key(id)?.version)));
        let primary =
            (!was_ended_first(is, records)).then_some((is.info.primary, was.info.primary));
        for (needed, successor) in wrappers.chain(primary) {
            let may_wait = was_changed_by_hand(is, needed, records) && can_come_back(is, needed);
            ensure!(
                !opens(was, successor) || opens(is, needed) || may_wait,
                "{} v{needed} does not open after the restore, although v{successor} had taken its place and is lost",
                is.info.name
            );
        }
    }
    Ok(())
}

/// Whether somebody ended the primary version before any lost version could take its place.
fn was_ended_first(key: &Key, records: &[AuditRecord]) -> bool {
    let of_key = records
        .iter()
        .filter(|it| it.key == key.info.name.as_str() && it.reason.is_empty());
    let mut before = of_key
        .take_while(|it| it.version == 0 || key.versions.get(VersionNumber(it.version)).is_some());
    let ends = [Transition::Deactivate, Transition::ScheduleDestruction];
    before.any(|it| {
        it.version == key.info.primary.0 && ends.iter().any(|end| it.operation == end.operation())
    })
}

fn opens(key: &Key, version: VersionNumber) -> bool {
    key.info.state.processes()
        && key
            .versions
            .get(version)
            .is_some_and(|it| it.state.processes())
}

/// A compromised version opens for those who may use it.
fn can_come_back(key: &Key, version: VersionNumber) -> bool {
    let state = |life: Life| {
        life.after(Transition::CancelDestruction)
            .unwrap_or(life)
            .state
    };
    let state = key.versions.get(version).map(|it| state(it.life()));
    matches!(state, Some(KeyState::Disabled | KeyState::Compromised))
}

fn was_changed_by_hand(key: &Key, version: VersionNumber, records: &[AuditRecord]) -> bool {
    records.iter().any(|it| {
        (it.key.as_str(), it.version) == (key.info.name.as_str(), version.0)
            && it.authentication != "node"
            && Transition::ALL
                .iter()
                .any(|step| it.operation == step.operation())
    })
}
