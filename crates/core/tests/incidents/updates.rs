//! An update is no way round the guards of its single changes, and is never half made.

use crate::incidents::cluster::{Cluster, key, rotate};
use conclave_core::limits::GOALS_PER_UPDATE_MAX;
use conclave_core::{Change, ExpectedKey, Goal, KeyState, KeyUpdate, Revision, VersionNumber};

fn disabling(versions: impl IntoIterator<Item = u32>) -> KeyUpdate {
    let goal = |it| ((it > 0).then_some(VersionNumber(it)), Goal::Disabled);
    KeyUpdate {
        goals: versions.into_iter().map(goal).collect(),
        ..KeyUpdate::new(key("a/k"), ExpectedKey::default())
    }
}

#[test]
fn an_update_needs_the_approvals_of_its_changes() {
    let mut it = Cluster::guarded();
    let id = it.propose(Change::UpdateKey(disabling([0, 1]).into()));
    assert_eq!(it.key_state("a/k"), KeyState::Active);
    for approver in ["ciso", "dpo"] {
        it.sign(id, approver, approver).unwrap();
    }
    assert_eq!(it.key_state("a/k"), KeyState::Disabled);
    it.check_reload();
}

#[test]
fn a_restore_makes_the_changes_of_an_update_again() {
    let mut it = Cluster::with_rules(&[]);
    it.must("root", rotate("a/k", 1, 2));
    let mut restored = it.backup();
    it.must("root", Change::UpdateKey(disabling([0, 1]).into()));
    restored.restore(&mut it, None);
    let versions = restored
        .state
        .keys()
        .get(&key("a/k"))
        .unwrap()
        .versions
        .iter();
    let states: Vec<_> = versions.map(|(_, it)| it.state).collect();
    assert_eq!(states, [KeyState::Disabled, KeyState::Active]);
    assert_eq!(restored.key_state("a/k"), KeyState::Disabled);
}

#[test]
fn a_large_update_has_its_revision_in_the_first_piece_and_its_settings_in_the_last() {
    let mut update = disabling((1..).take(2 * GOALS_PER_UPDATE_MAX + 1));
    (update.expected.revision, update.releases_name) = (Some(Revision(7)), true);
    let shape = |it: &KeyUpdate| {
        (
            it.goals.len(),
            it.expected.revision.is_some(),
            it.releases_name,
        )
    };
    assert_eq!(
        update.pieces().iter().map(shape).collect::<Vec<_>>(),
        [
            (GOALS_PER_UPDATE_MAX, true, false),
            (GOALS_PER_UPDATE_MAX, false, false),
            (1, false, true)
        ]
    );
}
