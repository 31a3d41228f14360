//! When rotations, destructions and expiries are due, also after a correction of time.

use crate::incidents::cluster::{
    Cluster, DAY, HOUR, create, destroy, key, rotate, set_rotation, wrapped,
};
use crate::incidents::imports::{JOB, job};
use conclave_core::{
    Change, ImportLife, KeyId, KeyState, Level, Table, TimeMs, VersionNumber, Written,
};

#[test]
fn a_rotation_begins_the_period_again_unless_it_keeps_the_schedule() {
    let keep_schedule = |version| Change::RotateOffSchedule {
        name: key("a/k"),
        id: KeyId([1; 16]),
        version: VersionNumber(version),
        material: Box::new(wrapped().into()),
    };
    let mut cluster = Cluster::with_custody();
    for (hour, change, due_hour) in [
        (1, create("a/k", 1, None), None),
        (2, set_rotation("a/k", 10), Some(11)),
        (3, keep_schedule(2), Some(11)),
        (4, keep_schedule(3), Some(11)),
        (5, rotate("a/k", 1, 4), Some(15)),
    ] {
        cluster.time = hour * HOUR;
        let Ok(Written::Key(view)) = cluster.write("root", change) else {
            panic!("the answer shows the key");
        };
        let due = due_hour.map(|hour| TimeMs(hour * HOUR));
        assert_eq!(view.next_rotation(), due, "at hour {hour}");
    }
}

#[test]
fn a_tick_is_due_when_an_import_job_or_a_loan_ends() {
    let (mut importing, mut lending) = (Cluster::with_custody(), Cluster::with_lent_key());
    importing.must("root", job("a"));
    assert_eq!(lending.lend(1, Some(DAY)), None);
    for (end, mut cluster) in [(importing.time + HOUR, importing), (DAY, lending)] {
        cluster.tick_at(end - 1);
        assert!(!cluster.state.is_due(TimeMs(end - 1)));
        assert!(cluster.state.is_due(TimeMs(end)));
    }
}

#[test]
fn a_round_of_destructions_lasts_a_minute_and_the_next_begins_after_ten() {
    let (mut cluster, names) = (Cluster::with_custody(), ["a/k", "a/l", "a/m"]);
    for (name, (id, later_ms)) in names.into_iter().zip([(1, 0), (2, 60_000), (3, 60_001)]) {
        cluster.time = DAY + later_ms;
        cluster.must("root", create(name, id, None));
        cluster.must("root", destroy(name, None, 1));
    }
    for (later_ms, expected) in [
        (0, [true, false, false]),
        (599_999, [true, true, false]),
        (600_000, [true; 3]),
    ] {
        cluster.tick_at(2 * DAY + later_ms);
        let destroyed = names.map(|name| cluster.key_state(name) == KeyState::Destroyed);
        assert_eq!(destroyed, expected, "after {later_ms} ms");
    }
}

/// Has a version and a use of this millisecond, and an import job and a destruction that wait as long as they can.
fn with_latest_dates() -> Cluster {
    let (mut cluster, mut longest) = (Cluster::with_data_key(Level::NEWEST), job("a"));
    if let Change::CreateImportJob(new) = &mut longest {
        new.lives = ImportLife::from_ms(7 * DAY).expect("within its bounds");
    }
    for change in [
        longest,
        create("a/old", 2, None),
        destroy("a/old", None, 90),
    ] {
        cluster.must("root", change);
    }
    cluster
}

fn correct_time(cluster: &mut Cluster, now: u64) {
    cluster.tick_at(now + HOUR);
    cluster.time = now;
    cluster.must("root", Change::CorrectTime);
}

#[test]
fn a_correction_of_time_moves_and_saves_the_dates_that_are_too_late() {
    let mut cluster = with_latest_dates();
    let now = cluster.time - 1;
    correct_time(&mut cluster, now);
    let state = cluster.reloaded();
    let [used, old] = ["a/k", "a/old"].map(|name| state.keys().get(&key(name)).unwrap());
    let version = used.versions.get(VersionNumber(1)).unwrap();
    assert_eq!([version.created_at, version.usage.last], [TimeMs(now); 2]);
    assert_eq!(old.info.destruction.as_ref().unwrap().at.0, now + 90 * DAY);
    assert_eq!(
        state.keys().import_job(JOB).unwrap().expires_at.0,
        now + 7 * DAY
    );
}

#[test]
fn a_correction_of_time_writes_no_row_whose_dates_are_possible() {
    let mut cluster = with_latest_dates();
    let now = cluster.time;
    cluster.state.take_changes();
    correct_time(&mut cluster, now);
    let untouched = [Table::Keys, Table::Versions, Table::Usage, Table::Imports];
    for (table, _) in cluster.rows().keys() {
        assert!(!untouched.contains(table), "{table:?}");
    }
}
