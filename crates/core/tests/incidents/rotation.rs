//! No data is encrypted under a version that no backup has, if the operator asks for this.

use crate::incidents::cluster::{
    Cluster, HOUR, create, custody, key, rotate, set_rotation, transition_of, wrapped,
};
use conclave_core::custody::{Backup, BackupStep};
use conclave_core::{Change, KeyId, KeyState, Later, LogIndex, TimeMs, Transition, VersionNumber};

fn prepare(version: u32) -> Change {
    Change::PrepareRotation {
        name: key("a/k"),
        id: KeyId([1; 16]),
        version: VersionNumber(version),
        material: Box::new(wrapped().into()),
    }
}

impl Cluster {
    /// Version 2 of `a/k` was prepared at two hours.
    fn with_prepared_rotation() -> Self {
        let mut it = Self::with_custody();
        it.must("root", create("a/k", 1, None));
        it.must("root", set_rotation("a/k", 1));
        it.tick_at(2 * HOUR);
        it.by_node(1, prepare(2)).expect("the rotation is due");
        it
    }

    fn confirm_backup_of(&mut self, time: u64) {
        let backup = Backup {
            index: LogIndex(self.index),
            time: TimeMs(time),
            set: custody().set,
            later: Later(()),
        };
        self.must("root", Change::Backup(BackupStep::Confirm(backup)));
        self.tick_at(self.time + HOUR);
    }

    fn primary(&self) -> u32 {
        self.state
            .keys()
            .get(&key("a/k"))
            .expect("it was created")
            .info
            .primary
            .0
    }
}

#[test]
fn a_prepared_version_becomes_primary_with_the_first_backup_that_has_it() {
    let mut cluster = Cluster::with_prepared_rotation();
    assert_eq!(cluster.state.keys().versions_without_backup(), 2);
    cluster.confirm_backup_of(2 * HOUR);
    assert_eq!(
        (
            cluster.primary(),
            cluster.state.keys().versions_without_backup()
        ),
        (1, 1)
    );
    assert_eq!(cluster.state.due_rotations(TimeMs(cluster.time)).count(), 0);
    let mut saved = cluster.clone();
    assert!(saved.reloaded() == saved.state);

    cluster.confirm_backup_of(2 * HOUR + 1);
    assert_eq!(
        (
            cluster.primary(),
            cluster.state.keys().versions_without_backup()
        ),
        (2, 0)
    );
    assert_eq!(cluster.version_state(2), KeyState::Active);
}

#[test]
fn people_need_not_wait_and_cannot_prepare() {
    let mut cluster = Cluster::with_prepared_rotation();
    assert!(cluster.write("root", prepare(3)).is_err());
    let mut overtaken = cluster.clone();
    cluster.must("root", transition_of("a/k", Some(2), Transition::Activate));
    assert_eq!(cluster.primary(), 2);

    overtaken.must("root", rotate("a/k", 1, 3));
    overtaken.confirm_backup_of(2 * HOUR + 1);
    assert_eq!(
        (overtaken.primary(), overtaken.version_state(2)),
        (3, KeyState::Active)
    );
}

#[test]
fn a_restore_loses_no_rotation_that_has_waited() {
    let mut old = Cluster::with_prepared_rotation();
    let mut new = old.backup();
    old.confirm_backup_of(2 * HOUR + 1);
    new.restore(&mut old, None);
    assert_eq!(new.primary(), 2);
}

#[test]
fn a_repeated_request_shows_the_prepared_version_again() {
    let mut cluster = Cluster::with_prepared_rotation();
    let first = cluster.ask(900, "root", set_rotation("a/k", 2));
    cluster.must("root", rotate("a/k", 1, 3));
    assert_eq!(cluster.ask(900, "root", set_rotation("a/k", 2)), first);
}
