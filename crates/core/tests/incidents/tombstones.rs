//! A destroyed key leaves the state only when nothing needs it there.

use crate::incidents::cluster::{Cluster, DAY, create, destroy, key, write_of};
use conclave_core::custody::BackupStep;
use conclave_core::keys::tombstones;
use conclave_core::places::{Destination, RepositoryErasure, Retention};
use conclave_core::refusal::SharedThing;
use conclave_core::{
    Body, Change, ExpectedAlias, KeyId, KeyState, Later, Level, Outcome, PlaceId, Revision, Table,
};

const ID: KeyId = KeyId([1; 16]);

fn destroy_now(cluster: &mut Cluster, name: &str) {
    cluster.must("root", destroy(name, None, 1));
    cluster.tick_at(cluster.time + DAY);
}

/// Also tries it as a hostile leader would.
fn is_evicted(cluster: &mut Cluster) -> bool {
    let is_offered = cluster.state.evictable(0).contains(&ID);
    cluster.apply(Body::Evict(vec![ID]));
    assert_eq!(cluster.state.keys().by_id(ID).is_none(), is_offered);
    is_offered
}

fn with_key(level: Level) -> Cluster {
    let mut cluster = Cluster::at(level).joined().initialised();
    cluster.must("root", create("a/k", 1, None));
    cluster
}

#[test]
fn a_tombstone_frees_its_place_and_keeps_the_key_on_the_disk() {
    let mut cluster = with_key(Level::NEWEST);
    assert!(!is_evicted(&mut cluster), "it is in use");
    destroy_now(&mut cluster, "a/k");
    let destroyed = cluster.state.keys().by_id(ID).cloned();
    assert!(cluster.state.evictable(1).is_empty());
    assert!(is_evicted(&mut cluster));
    for what in [
        SharedThing::Keys,
        SharedThing::Versions,
        SharedThing::Memory,
    ] {
        assert_eq!(cluster.state.usage_of(what).0, 0);
    }
    let row = &cluster.clone().rows()[&(Table::History, tombstones::row(ID))];
    assert_eq!(tombstones::decode(row), destroyed);
    let mut write = write_of([9; 16], "root", Change::ReleaseName { name: key("a/k") });
    write.later.tombstone.clone_from(row);
    let released = cluster.apply(Body::Write(write));
    assert!(matches!(released, Outcome::Written(Ok(_))), "{released:?}");
    assert_eq!(cluster.state.keys().count(), 0);
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn a_key_stays_below_level_4_and_while_it_has_an_alias() {
    let mut cluster = with_key(Level::THIRD);
    destroy_now(&mut cluster, "a/k");
    assert!(!is_evicted(&mut cluster));

    let (mut cluster, alias) = (with_key(Level::NEWEST), key("a/alias"));
    let set = Change::SetAlias {
        alias: alias.clone(),
        target: key("a/k"),
        expected: ExpectedAlias::Absent,
    };
    cluster.must("root", set);
    destroy_now(&mut cluster, "a/k");
    assert!(!is_evicted(&mut cluster));
    cluster.must("root", Change::DeleteAlias { alias });
    assert!(is_evicted(&mut cluster));
}

#[test]
fn a_key_stays_until_the_backups_from_before_its_destruction_have_expired() {
    let mut cluster = with_key(Level::NEWEST);
    let repository = Destination {
        name: "s3://backups".to_owned(),
        repository: Some(PlaceId([7; 16])),
        has_older_backups: false,
        later: Later::default(),
    };
    let take = BackupStep::TakeTo(Box::new(repository.clone()));
    cluster.must("root", Change::Backup(take));
    let before = cluster.state.audit().size();
    destroy_now(&mut cluster, "a/k");
    assert!(!is_evicted(&mut cluster));
    for (oldest_records, is_free) in [(before, false), (cluster.state.audit().size(), true)] {
        let erased = RepositoryErasure {
            repository: repository.clone(),
            through: Revision(cluster.index),
            left: Vec::new(),
            later: Later(Retention {
                oldest_records,
                ..Retention::default()
            }),
        };
        cluster.must("root", Change::Backup(BackupStep::Erased(erased.into())));
        assert_eq!(is_evicted(&mut cluster), is_free);
    }
}

#[test]
fn destructions_can_be_shortened_only_before_the_ceremony() {
    let shorten = || Body::ShortenDestructions { wait_ms: 5 };
    let (mut early, mut late) = (Cluster::new(), Cluster::with_custody());
    early.apply(shorten());
    late.apply(shorten());
    for (mut cluster, state) in [
        (early.joined().initialised(), KeyState::Destroyed),
        (late, KeyState::DestroyScheduled),
    ] {
        // The second does not wait for the next round.
        for (name, id, pause_ms) in [("a/k", 1, 5), ("a/other", 2, 100_000)] {
            cluster.time += pause_ms;
            cluster.must("root", create(name, id, None));
            cluster.must("root", destroy(name, None, 30));
            cluster.tick_at(cluster.time + 5);
            assert_eq!(cluster.key_state(name), state);
        }
        assert_eq!(cluster.reloaded(), cluster.state);
    }
}
