//! A lent key works only while its owner lends the material, and never with other material.

use crate::incidents::cluster::{
    Cluster, DAY, HOUR, create, destroy, key, set_rotation, transition, wrapped,
};
use crate::incidents::restore::replay;
use crate::incidents::rules::add;
use conclave_core::audit::Replayed;
use conclave_core::{
    Change, ImportJobId, ImportLife, ImportMethod, ImportTarget, KeyId, KeyState, KeyringName,
    Later, Level, Loan, NewImportJob, Origin, Protection, SetId, State, TimeMs, Transition,
    VersionNumber, Wrapped,
};

const NAME: &str = "a/lent";

fn create_lent() -> Change {
    let mut change = create(NAME, 9, None);
    if let Change::CreateKey { spec, material, .. } = &mut change {
        spec.later.origin = Origin::Lent;
        **material = Wrapped::nothing().into();
    }
    change
}

fn remove() -> Change {
    Change::RemoveMaterial { name: key(NAME) }
}

fn has_material(state: &State) -> bool {
    let versions = &state
        .keys()
        .get(&key(NAME))
        .expect("the test made it so")
        .versions;
    versions
        .get(VersionNumber(1))
        .expect("the test made it so")
        .wrapped
        .is_some()
}

impl Cluster {
    pub(crate) fn with_lent_key() -> Self {
        let mut it = Self::with_custody();
        it.must("root", create_lent());
        it
    }

    /// Returns the reason of a refusal.
    fn refusal(&mut self, by: &str, change: Change) -> Option<&'static str> {
        self.write(by, change).err().map(|it| it.reason().as_str())
    }

    pub(crate) fn lend(&mut self, material: u8, until: Option<u64>) -> Option<&'static str> {
        self.lend_as("root", material, until)
    }

    fn lend_as(&mut self, by: &str, material: u8, until: Option<u64>) -> Option<&'static str> {
        let job = ImportJobId(u128::from(self.index).to_be_bytes());
        let new = NewImportJob {
            id: job,
            keyring: KeyringName::new("a").expect("the test made it so"),
            method: ImportMethod::RsaOaep2048Sha256Aes256,
            lives: ImportLife::from_ms(HOUR).expect("the test made it so"),
            set: SetId([2; 16]),
            wrapped: wrapped(),
            public: vec![3; 300].into(),
            protection: Protection::Software,
            later: Later::default(),
        };
        self.must(by, Change::CreateImportJob(Box::new(new)));
        let loan = Loan {
            fingerprint: [material; 32],
            until: until.map(TimeMs),
            later: Later::default(),
        };
        let target = ImportTarget::Loan {
            name: key(NAME),
            id: KeyId([9; 16]),
            loan,
        };
        self.refusal(
            by,
            Change::Import {
                job,
                target,
                material: Box::new(wrapped().into()),
                digest: [material; 32],
            },
        )
    }
}

#[test]
fn only_the_same_material_comes_back() {
    let mut cluster = Cluster::with_lent_key();
    assert!(!has_material(&cluster.state));
    assert_eq!(cluster.lend(7, None), None);
    assert_eq!(cluster.lend(8, None), Some("MATERIAL_MISMATCH"));
    let revision = |it: &Cluster| it.state.keys().get(&key(NAME)).unwrap().info.revision;
    let before = revision(&cluster);
    cluster.must("root", remove());
    assert!(
        revision(&cluster) > before,
        "uses that were decided before must fail"
    );
    assert_eq!(cluster.lend(8, None), Some("MATERIAL_MISMATCH"));
    assert!(!has_material(&cluster.state));
    let mut copy = cluster.clone();
    assert_eq!(copy.reloaded(), copy.state);
    assert_eq!(cluster.lend(7, None), None);
    assert!(has_material(&cluster.state));
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn the_material_goes_at_its_latest_date_also_after_a_restart() {
    let mut cluster = Cluster::with_lent_key();
    assert!(cluster.lend(7, Some(cluster.time)).is_some());
    assert_eq!(cluster.lend(7, Some(5_000)), None);
    assert_eq!(cluster.lend(7, Some(9_000)), None);
    cluster.state = cluster.reloaded();
    cluster.tick_at(8_999);
    assert!(has_material(&cluster.state));
    cluster.tick_at(9_000);
    assert!(!has_material(&cluster.state));
    assert_eq!(
        cluster.leaves().pop().unwrap().operation,
        "RemoveKeyMaterial"
    );
}

#[test]
fn a_loan_undoes_neither_a_disabling_nor_a_destruction() {
    let mut cluster = Cluster::with_lent_key();
    cluster.must("root", transition(NAME, Transition::Disable));
    assert_eq!(cluster.lend(7, Some(100 * HOUR)), None);
    assert_eq!(cluster.key_state(NAME), KeyState::Disabled);
    cluster.must("root", destroy(NAME, None, 1));
    cluster.tick_at(25 * HOUR);
    assert!(cluster.lend(7, None).is_some());
    cluster.tick_at(101 * HOUR);
    assert!(!has_material(&cluster.state));
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn removing_material_is_no_way_round_the_waiting_period() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create(NAME, 1, None));
    assert_eq!(cluster.refusal("root", remove()), Some("KEY_ORIGIN"));
    assert_eq!(cluster.lend(7, Some(5_000)), Some("KEY_ORIGIN"));
    assert!(has_material(&cluster.state));

    let mut cluster = Cluster::with_lent_key();
    cluster.must("root", add("allow ann operator on a"));
    assert_eq!(cluster.refusal("ann", remove()), Some("PERMISSION_DENIED"));
    // A version that the cluster makes could not be lent again.
    assert_eq!(
        cluster.refusal("root", set_rotation(NAME, 24)),
        Some("KEY_ORIGIN")
    );
}

#[test]
fn a_restore_removes_the_material_again() {
    let mut old = Cluster::with_lent_key();
    assert_eq!(old.lend(7, None), None);
    old.leaves();
    let mut new = old.state.clone();
    old.must("root", remove());
    let record = old.leaves().remove(0);
    assert_eq!(replay(&mut new, &record), Replayed::Done);
    assert!(!has_material(&new));
}

#[test]
fn a_restore_keeps_the_date_and_the_fingerprint_of_a_later_import() {
    for (had_material, replayed) in [(true, Replayed::Done), (false, Replayed::ToRepeat)] {
        let mut old = Cluster::with_lent_key();
        if had_material {
            assert_eq!(old.lend(7, None), None);
        }
        old.leaves();
        let mut new = old.clone();
        assert_eq!(old.lend(7, Some(9_000)), None);
        let records = old.leaves();
        let all = records.iter().map(|it| replay(&mut new.state, it));
        assert_eq!(all.collect::<Vec<_>>().pop(), Some(replayed));
        new.index = old.index;
        assert_eq!(new.lend(8, None), Some("MATERIAL_MISMATCH"));
        assert_eq!(has_material(&new.state), had_material);
        new.tick_at(9_000);
        assert!(!has_material(&new.state));
    }
}

#[test]
fn an_earlier_date_needs_the_acts_of_a_removal() {
    let mut cluster = Cluster::with_lent_key();
    let rule = "allow ann import on a".parse().unwrap();
    cluster.must("root", Change::add_rule(rule));
    for (until, refusal) in [
        (Some(9_000), None),
        (Some(8_999), Some("PERMISSION_DENIED")),
        (None, None),
        (Some(9_000), Some("PERMISSION_DENIED")),
    ] {
        assert_eq!(cluster.lend_as("ann", 7, until), refusal, "{until:?}");
    }
    assert_eq!(cluster.lend(7, Some(5_000)), None);
}

#[test]
fn an_earlier_date_is_no_way_round_the_approvals_for_a_removal() {
    let mut cluster = Cluster::guarded();
    cluster.must("lead", create_lent());
    assert_eq!(cluster.lend_as("lead", 7, Some(9_000)), None);
    assert_eq!(cluster.refusal("lead", remove()), Some("APPROVAL_NEEDED"));
    assert_eq!(
        cluster.lend_as("lead", 7, Some(8_999)),
        Some("LOAN_GUARDED")
    );
    assert_eq!(cluster.lend_as("lead", 7, None), None);
}

#[test]
fn the_first_level_has_no_lent_keys() {
    let mut cluster = Cluster::at(Level::FIRST).joined().initialised();
    assert_eq!(cluster.refusal("root", create_lent()), Some("ABOVE_LEVEL"));
}

#[test]
fn a_restore_keeps_material_that_was_taken_back_and_lent_again() {
    let mut old = Cluster::with_lent_key();
    assert_eq!(old.lend(7, None), None);
    let mut new = old.backup();
    old.must("root", remove());
    assert_eq!(old.lend(7, None), None);
    assert_eq!(new.restore(&mut old, None).pop(), Some(Replayed::Done));
    assert!(has_material(&new.state));
}

#[test]
fn going_back_keeps_only_an_earlier_date() {
    for (later, kept) in [(DAY, DAY), (3 * DAY, 2 * DAY)] {
        let mut old = Cluster::with_lent_key();
        assert_eq!(old.lend(7, Some(2 * DAY)), None);
        let (mut new, mistake) = (old.backup(), old.state.audit().size());
        old.must("root", add("allow bea user on a"));
        assert_eq!(old.lend(7, Some(later)), None);
        new.restore(&mut old, Some(mistake));
        let lent = new.state.keys().get(&key(NAME));
        assert_eq!(
            lent.and_then(conclave_core::Key::loan_ends),
            Some(TimeMs(kept))
        );
    }
}
