//! A restore ends nothing that somebody may have saved, or whose replacement is lost.

use crate::incidents::cluster::{
    Cluster, DAY, create, destroy, key, rotate, transition, transition_of,
};
use crate::incidents::data_key_lives::{change, is_recorded, registration};
use crate::incidents::rules::{add, remove};
use conclave_core::audit::details::{Restore, StateChange};
use conclave_core::audit::{Replayed, UnreadableRecord};
use conclave_core::members::Member;
use conclave_core::{
    AuditOperation, AuditRecord, AuditSequence, Change, DataKeyChange, DataKeyId, ExpectedAlias,
    KeyId, KeyState, Level, LogIndex, Pairs, Restoration, RewrapPolicy, Rewrapped, State, TimeMs,
    Transition, VersionNumber,
};

pub(crate) const DATA_KEY: DataKeyId = DataKeyId([1; 16]);
const NEW_LOG: u64 = 1 << 20;

/// Replays one record, as if it were the only one.
pub(crate) fn replay(state: &mut State, record: &AuditRecord) -> Replayed {
    try_replay(state, &mut Restoration::default(), record).expect("the record can be read")
}

fn try_replay(
    state: &mut State,
    restoration: &mut Restoration,
    record: &AuditRecord,
) -> Result<Replayed, UnreadableRecord> {
    state.replay(restoration, record, &record.to_leaf(), None)
}

pub(crate) fn reincarnate(state: &mut State) {
    finish(state, &Restoration::default());
}

fn finish(state: &mut State, restoration: &Restoration) {
    state.reincarnate(
        restoration,
        (LogIndex(NEW_LOG), Member::default()),
        None,
        Restore::default(),
    );
}

impl Cluster {
    /// With the key `a/k`, whose version 1 wraps [`DATA_KEY`].
    pub(crate) fn with_data_key(level: Level) -> Self {
        let mut it = Self::at(level).joined().initialised();
        it.must("root", create("a/k", 1, None));
        it.must("root", add("allow ann user on a"));
        let record = registration(&it, DATA_KEY, Pairs::default());
        assert!(is_recorded(&mut it, record));
        it
    }

    pub(crate) fn backup(&mut self) -> Self {
        self.leaves();
        self.clone()
    }

    pub(crate) fn rewrap_to(&mut self, to: u32) {
        let items = vec![Rewrapped {
            id: DATA_KEY,
            from: VersionNumber(to - 1),
            wrapped: vec![2; 134].into(),
        }];
        let change = Change::RewrapDataKeys {
            name: key("a/k"),
            id: KeyId([1; 16]),
            to: VersionNumber(to),
            items,
        };
        self.by_node(1, change).expect("the re-wrap is due");
    }

    /// Restores this backup with the later records of `old`.
    pub(crate) fn restore(&mut self, old: &mut Self, until: Option<u64>) -> Vec<Replayed> {
        let mut restoration = Restoration::default();
        restoration.until = until.map(AuditSequence);
        let replay = |it: &AuditRecord| {
            try_replay(&mut self.state, &mut restoration, it).expect("it can be read")
        };
        let replayed = old.leaves().iter().map(replay).collect();
        self.state
            .postpone_destructions(&restoration, TimeMs(old.time));
        self.leaves();
        finish(&mut self.state, &restoration);
        (self.index, self.time, self.requests) = (NEW_LOG, old.time, old.requests);
        replayed
    }

    pub(crate) fn version_state(&self, number: u32) -> KeyState {
        let key = self.state.keys().get(&key("a/k")).expect("it was created");
        key.versions
            .get(VersionNumber(number))
            .expect("it was made")
            .state
    }
}

pub(crate) fn deactivate_old_versions(deactivate_old: bool) -> Change {
    Change::SetRewrap {
        name: key("a/k"),
        policy: RewrapPolicy {
            by_hand: false,
            deactivate_old,
        },
    }
}

/// Level 2 has only the text of its records.
const LEVELS: [Level; 2] = [Level::SECOND, Level::NEWEST];

#[test]
fn the_policy_deactivates_no_version_whose_successor_is_lost() {
    for (level, has_successor) in LEVELS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut old = Cluster::with_data_key(level);
        old.must("root", deactivate_old_versions(true));
        let before_rotation = old.backup();
        old.must("root", rotate("a/k", 1, 2));
        let mut new = if has_successor {
            old.backup()
        } else {
            before_rotation
        };
        old.rewrap_to(2);
        old.tick_at(2_000);
        assert_eq!(old.version_state(1), KeyState::Deactivated);

        assert_eq!(new.restore(&mut old, None).pop(), Some(Replayed::Withheld));
        let record = new.leaves().pop().unwrap();
        assert!(record.operation == AuditOperation::ReinstateKey);
        assert_eq!(record.read(), Ok(StateChange::new("DEACTIVATED", "ACTIVE")));
        new.tick_at(3_000);
        assert_eq!(new.version_state(1), KeyState::Active);
    }
}

#[test]
fn a_deactivation_by_hand_can_be_undone_only_if_its_replacement_is_lost() {
    for (is_rotation_lost, restored) in [(false, KeyState::Deactivated), (true, KeyState::Disabled)]
    {
        let mut old = Cluster::with_data_key(Level::NEWEST);
        let before_rotation = old.backup();
        old.must("root", rotate("a/k", 1, 2));
        old.rewrap_to(2);
        let mut new = if is_rotation_lost {
            before_rotation
        } else {
            old.backup()
        };
        old.must(
            "root",
            transition_of("a/k", Some(1), Transition::Deactivate),
        );

        new.restore(&mut old, None);
        assert_eq!(new.version_state(1), restored);
        let enabled = new.write("root", transition_of("a/k", Some(1), Transition::Enable));
        assert_eq!(enabled.is_ok(), is_rotation_lost);
    }
}

#[test]
fn a_destruction_whose_replacement_is_lost_waits_again_and_can_be_cancelled() {
    for level in LEVELS {
        let mut old = Cluster::with_data_key(level);
        let mut new = old.backup();
        old.must("root", rotate("a/k", 1, 2));
        old.rewrap_to(2);
        old.tick_at(8 * DAY);
        old.must(
            "root",
            transition_of("a/k", Some(1), Transition::Deactivate),
        );
        old.must("root", destroy("a/k", Some(1), 1));
        old.tick_at(10 * DAY);
        assert_eq!(old.version_state(1), KeyState::Destroyed);

        new.restore(&mut old, None);
        new.tick_at(40 * DAY - 1);
        let mut careless = new.clone();
        careless.tick_at(41 * DAY);
        assert_eq!(careless.version_state(1), KeyState::Destroyed);
        for step in [Transition::CancelDestruction, Transition::Enable] {
            new.must("root", transition_of("a/k", Some(1), step));
        }
        assert_eq!(new.version_state(1), KeyState::Active);
    }
}

#[test]
fn a_compromise_stays_although_its_replacement_is_lost() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    let mut new = old.backup();
    old.must("root", rotate("a/k", 1, 2));
    old.must(
        "root",
        transition_of("a/k", Some(1), Transition::MarkCompromised),
    );
    new.restore(&mut old, None);
    assert_eq!(new.version_state(1), KeyState::Compromised);
}

#[test]
fn a_key_whose_alias_has_gone_to_a_lost_key_is_only_disabled() {
    let point = |target, expected| Change::SetAlias {
        alias: key("a/current"),
        target: key(target),
        expected,
    };
    let deletion = Change::DeleteAlias {
        alias: key("a/current"),
    };
    let (first, moved) = (
        point("a/k", ExpectedAlias::Absent),
        point("a/next", ExpectedAlias::Present),
    );
    for (before, after) in [
        (Some(first.clone()), vec![moved.clone()]),
        (
            Some(first.clone()),
            vec![deletion, point("a/next", ExpectedAlias::Absent)],
        ),
        (None, vec![first, moved]),
    ] {
        let mut old = Cluster::with_data_key(Level::NEWEST);
        if let Some(change) = before {
            old.must("root", change);
        }
        let mut new = old.backup();
        old.must("root", create("a/next", 2, None));
        for change in after {
            old.must("root", change);
        }
        old.must("root", transition("a/k", Transition::Deactivate));
        new.restore(&mut old, None);
        assert_eq!(new.key_state("a/k"), KeyState::Disabled);
    }
}

#[test]
fn a_data_key_stays_if_the_one_that_replaces_it_is_lost() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    let (mut new, successor) = (old.backup(), DataKeyId([2; 16]));
    let record = registration(&old, successor, Pairs::default());
    assert!(is_recorded(&mut old, record));
    let set = Pairs::new([(format!("unique:replaces:{DATA_KEY}"), String::new())].into()).unwrap();
    old.must(
        "root",
        Change::DataKey(Box::new(DataKeyChange {
            set,
            ..change(successor, None)
        })),
    );
    old.tick_at(2 * DAY);
    old.must("root", Change::DeleteDataKey { id: DATA_KEY });
    assert_eq!(new.restore(&mut old, None).pop(), Some(Replayed::Withheld));
    assert!(new.state.keys().data_key(DATA_KEY).is_some());
}

#[test]
fn until_keeps_later_compromises_and_cancellations() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    old.must("root", create("a/saved", 2, None));
    old.must("root", create("a/known", 3, None));
    old.must("root", destroy("a/saved", None, 1));
    let (mut new, mistake) = (old.backup(), old.state.audit().size());
    old.must("root", transition("a/k", Transition::MarkCompromised));
    old.must("root", transition("a/saved", Transition::CancelDestruction));
    old.must("root", transition("a/known", Transition::MarkCompromised));
    new.restore(&mut old, Some(mistake));
    let states = ["a/k", "a/saved", "a/known"].map(|it| new.key_state(it));
    assert_eq!(
        states,
        [KeyState::Active, KeyState::Disabled, KeyState::Compromised]
    );
}

#[test]
fn until_makes_the_changes_before_a_mistake_and_keeps_the_whole_log() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    let mut new = old.backup();
    old.must("root", remove("allow ann user on a"));
    let mistake = old.state.audit().size();
    old.must("root", transition("a/k", Transition::Deactivate));
    old.tick_at(2 * DAY);
    old.must("root", Change::DeleteDataKey { id: DATA_KEY });

    let replayed = new.restore(&mut old, Some(mistake));
    assert_eq!(
        replayed,
        [Replayed::Done, Replayed::LeftOut, Replayed::LeftOut]
    );
    assert!(new.state.access().rules().eq(old.state.access().rules()));
    assert_eq!(new.key_state("a/k"), KeyState::Active);
    assert!(new.state.keys().data_key(DATA_KEY).is_some());
    assert_eq!(new.leaves()[0].sequence, old.state.audit().size());
}

#[test]
fn a_record_that_cannot_be_read_stops_the_restore() {
    let mut old = Cluster::with_data_key(Level::SECOND);
    let backup = old.backup();
    old.must("root", transition("a/k", Transition::Suspend));
    let good = old.leaves().remove(0);
    for record in [
        AuditRecord {
            detail: "now suspended".to_owned(),
            ..good.clone()
        },
        AuditRecord {
            operation: "FreezeKey".to_owned(),
            ..good.clone()
        },
    ] {
        let replayed = try_replay(
            &mut backup.state.clone(),
            &mut Restoration::default(),
            &record,
        );
        assert!(
            replayed
                .unwrap_err()
                .to_string()
                .contains(&good.sequence.to_string())
        );
    }
}

#[test]
fn typed_details_say_what_the_text_of_level_2_says() {
    let [second, newest] = LEVELS.map(|level| {
        let mut cluster = Cluster::at(level).joined().initialised();
        cluster.must("root", create("a/k", 1, None));
        cluster.leaves();
        cluster.must("root", transition("a/k", Transition::Suspend));
        cluster.must("root", destroy("a/k", None, 2));
        cluster.tick_at(3 * DAY);
        cluster.leaves()
    });
    assert_eq!(second.len(), 3);
    for (old, new) in second.iter().zip(&newest) {
        assert!(old.details.is_none() && new.details.is_some());
        assert_eq!(old.detail, new.detail);
        assert_eq!(old.read::<StateChange>().unwrap(), new.read().unwrap());
    }
}

#[test]
fn a_cancellation_is_replayed_or_can_be_made_again() {
    let mut old = Cluster::with_custody();
    for change in [
        create("a/one", 1, None),
        transition("a/one", Transition::Deactivate),
        destroy("a/one", None, 1),
    ] {
        old.must("root", change);
    }
    old.leaves();
    let (mut whole, mut lossy) = (old.clone(), old.clone());
    old.must("root", transition("a/one", Transition::CancelDestruction));

    let record = old.leaves().remove(0);
    assert_eq!(replay(&mut whole.state, &record), Replayed::Done);
    lossy
        .state
        .postpone_destructions(&Restoration::default(), TimeMs(9 * DAY));
    let at = |cluster: &mut Cluster, time| {
        cluster.tick_at(time);
        cluster.key_state("a/one")
    };
    assert_eq!(at(&mut whole, 10 * DAY), KeyState::Deactivated);
    assert_eq!(at(&mut lossy, 10 * DAY - 1), KeyState::DestroyScheduled);
    assert_eq!(at(&mut lossy, 10 * DAY), KeyState::Destroyed);
}

#[test]
fn a_policy_that_was_changed_after_the_backup_deactivates_nothing() {
    let set = |deactivate_old| Change::SetRewrap {
        name: key("a/one"),
        policy: RewrapPolicy {
            by_hand: true,
            deactivate_old,
        },
    };
    let mut old = Cluster::with_custody();
    old.must("root", create("a/one", 1, None));
    old.must("root", set(true));
    old.leaves();
    let mut new = old.state.clone();
    old.must("root", set(false));

    let record = old.leaves().remove(0);
    assert_eq!(replay(&mut new, &record), Replayed::ToRepeat);
    assert!(
        !new.keys()
            .get(&key("a/one"))
            .unwrap()
            .info
            .rewrap
            .deactivate_old
    );
}

#[test]
fn no_policy_deactivates_a_version_because_the_restore_lacks_a_change() {
    let never = Change::SetRotation {
        name: key("a/k"),
        every: None,
    };
    let disabling = transition_of("a/k", Some(1), Transition::Disable);
    for (change, is_left_out) in [
        (never, false),
        (disabling, true),
        (deactivate_old_versions(false), true),
    ] {
        let mut old = Cluster::with_data_key(Level::NEWEST);
        old.must("root", deactivate_old_versions(true));
        let (mut new, until) = (old.backup(), old.state.audit().size());
        old.must("root", add("allow bea user on a"));
        old.must("root", change);
        new.restore(&mut old, is_left_out.then_some(until));

        new.must("root", rotate("a/k", 1, 2));
        new.rewrap_to(2);
        new.tick_at(new.time + 1);
        assert_eq!(new.version_state(1), KeyState::Active);
    }
}
