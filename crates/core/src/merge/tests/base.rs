//! What a site keeps of a split.

use super::{life, rule};
use crate::codec::Later;
use crate::context::Labels;
use crate::ids::{AuditSequence, ClusterId, KeyId, Revision, TimeMs};
use crate::lifecycle::Life;
use crate::merge::{Base, Basis, KeyFacts, Loss, Past, RuleBase, Split};
use crate::names::{KeyName, KeyringName, RegionName};
use crate::rows::{RowSink, Rows, StoredRow, Table};
use std::collections::{BTreeMap, BTreeSet};

const KEY: KeyId = KeyId([2; 16]);

impl Split {
    /// Has the keyring `a`, whose copy ends at revision 100.
    pub(crate) fn for_test(basis: Basis) -> Self {
        Self {
            basis,
            keyrings: [(KeyringName::new("a").unwrap(), Revision(100))].into(),
            awaited: BTreeMap::new(),
            returned: BTreeSet::new(),
            since: Revision(1),
            at: TimeMs(5),
            first_record: AuditSequence(0),
            erasures: BTreeSet::new(),
            restored_after: None,
            restore: None,
            has_gone_back: false,
            later: Later(()),
        }
    }
}

impl Loss {
    /// The time of the restored state is the number of its revision.
    pub(crate) fn for_test(after: u64, resumed: u64) -> Self {
        Self {
            after: Revision(after),
            time: TimeMs(after),
            resumed: Revision(resumed),
        }
    }
}

fn facts(name: &str, state: &str) -> KeyFacts {
    KeyFacts {
        id: KEY,
        name: KeyName::new(name).unwrap(),
        lives: [(None, life(state))].into(),
        pasts: BTreeMap::new(),
        labels: Labels::default(),
        aliases: BTreeSet::new(),
        settings: String::new(),
    }
}

fn in_split(split: Split) -> (Base, Rows) {
    let (mut base, mut rows) = (Base::default(), Rows::default());
    base.put_split(&mut rows, split);
    (base, rows)
}

/// The changes of the rows lead to the rows of a snapshot, and these load as the same base.
#[track_caller]
fn assert_saved(base: &Base, rows: &Rows) {
    let (mut saved, mut listed) = (BTreeMap::new(), BTreeMap::new());
    for change in rows.others.iter().cloned() {
        match change.value {
            Some(value) => saved.insert(change.key, value),
            None => saved.remove(&change.key),
        };
    }
    base.each_row(&mut RowSink(&mut |_, name, value| {
        listed.insert(name.to_vec(), value.to_vec());
    }));
    assert_eq!(saved, listed);
    let (mut loaded, table) = (Base::default(), Table::Aliases);
    for (key, value) in &saved {
        loaded.load_row(StoredRow { table, key, value }).unwrap();
    }
    assert_eq!(&loaded, base);
}

#[test]
fn only_the_lost_revisions_outlast_a_split() {
    let (mut base, mut rows) = in_split(Split::for_test(Basis::Copy));
    let losses = [Loss::for_test(3, 9), Loss::for_test(12, 20)];
    for loss in losses {
        base.losses.add(&mut rows, loss);
    }
    base.note_key(&mut rows, facts("a/k", "ACTIVE"));
    base.note_rule(&mut rows, &rule("allow ann user on a"), true);
    base.note_lost_life(&mut rows, (KEY, None), Life::DEACTIVATED);
    assert!(base.note_recorded(&mut rows, [1; 16]) && base.has_recorded([1; 16]));
    assert_saved(&base, &rows);

    base.clear(&mut rows);
    assert!(base.note_recorded(&mut rows, [1; 16]) && !base.has_recorded([1; 16]));
    assert_eq!((base.key(KEY), base.losses.all()), (None, &losses[..]));
    assert_saved(&base, &rows);
}

#[test]
fn each_restore_keeps_the_keys_and_rules_with_which_it_began() {
    let (mut base, mut rows) = in_split(Split::for_test(Basis::Copy));
    let [first, second] = [Loss::for_test(3, 9), Loss::for_test(12, 20)];
    let [old, new, passing] =
        ["ann", "bob", "cid"].map(|it| rule(&format!("allow {it} user on a")));
    let key = |state| facts("a/k", state);
    let (losses, late) = (&mut base.losses, KeyId([3; 16]));
    losses.note_rule(&mut rows, &old, false);
    losses.add(&mut rows, first);
    for state in ["ACTIVE", "SUSPENDED"] {
        losses.note_key(&mut rows, (KEY, TimeMs(3)), || key(state));
    }
    losses.note_key(&mut rows, (late, TimeMs(4)), || key("ACTIVE"));
    losses.note_rule(&mut rows, &old, true);
    assert_eq!(losses.key_after(first, late), None);
    losses.add(&mut rows, second);
    assert_eq!(losses.key_after(second, KEY), None);
    losses.note_key(&mut rows, (KEY, TimeMs(3)), || key("COMPROMISED"));
    for (rule, had_it) in [(&new, false), (&passing, false), (&passing, true)] {
        losses.note_rule(&mut rows, rule, had_it);
    }

    base.clear(&mut rows);
    assert_saved(&base, &rows);
    let after = |loss| {
        let rules = [&old, &new, &passing].map(|it| base.losses.had_rule_after(loss, it));
        (base.losses.key_after(loss, KEY).cloned(), rules)
    };
    assert_eq!(
        after(first),
        (Some(key("ACTIVE")), [Some(true), Some(false), None])
    );
    assert_eq!(
        after(second),
        (Some(key("COMPROMISED")), [None, Some(false), None])
    );
}

#[test]
fn only_a_restored_site_keeps_a_base_of_other_keyrings() {
    for (name, restored_after, has_gone_back, is_kept) in [
        ("a/k", None, false, true),
        ("b/k", None, false, false),
        ("b/k", Some(Revision(1)), false, true),
        ("b/k", None, true, true),
    ] {
        let (mut base, mut rows) = in_split(Split {
            restored_after,
            has_gone_back,
            ..Split::for_test(Basis::Backup)
        });
        base.note_destroyed(&mut rows, facts(name, "ACTIVE"), None);
        let destroyed = base.key(KEY).map(|key| key.destroyed.clone());
        assert_eq!(destroyed, is_kept.then(|| [None].into()), "{name}");
    }
}

#[test]
fn a_base_moves_to_a_replayed_or_restored_state_and_keeps_the_name() {
    let (mut base, mut rows) = in_split(Split::for_test(Basis::Copy));
    let right = rule("allow ann user on a");
    base.note_key(&mut rows, facts("a/k", "ACTIVE"));
    base.note_rule(&mut rows, &right, false);
    let both = |base: &Base| (base.key(KEY).unwrap().facts.clone(), base.rules()[&right]);
    let rule_base = |had_it, is_replayed| RuleBase {
        had_it,
        is_replayed,
    };
    let is_replayed = |base: &Base| base.key(KEY).unwrap().is_replayed;
    let loss = Loss::for_test(3, 9);
    base.losses.add(&mut rows, loss);

    base.move_up(
        &mut rows,
        Some(loss),
        |_| Some(facts("a/l", "DEACTIVATED")),
        |_| true,
    );
    assert_eq!(
        both(&base),
        (facts("a/k", "DEACTIVATED"), rule_base(true, false))
    );
    assert!(!is_replayed(&base));

    (base.losses).note_key(&mut rows, (KEY, TimeMs(3)), || facts("a/l", "COMPROMISED"));
    base.losses.note_rule(&mut rows, &right, false);
    for (restore, state, had_it) in [
        (None, "SUSPENDED", true),
        (Some(loss), "COMPROMISED", false),
    ] {
        base.move_up(
            &mut rows,
            restore,
            |_| Some(facts("a/l", "SUSPENDED")),
            |_| true,
        );
        assert_eq!(both(&base), (facts("a/k", state), rule_base(had_it, true)));
        assert!(is_replayed(&base));
        assert_saved(&base, &rows);
    }
}

#[test]
fn a_lost_key_comes_back_as_the_audit_log_has_stopped_it() {
    const SCHEDULED: &str = "DESTROY_SCHEDULED/ACTIVE";
    for (logged, cancellations, result) in [
        ("ACTIVE", 0, "SUSPENDED"),
        ("DEACTIVATED", 0, "DISABLED/SUSPENDED"),
        (SCHEDULED, 0, "DESTROY_SCHEDULED/SUSPENDED"),
        (SCHEDULED, 1, "DISABLED/SUSPENDED"),
    ] {
        let (mut base, mut rows) = in_split(Split::for_test(Basis::Backup));
        base.note_lost_life(&mut rows, (KEY, None), life(logged));
        let past = Past {
            cancellations,
            ..Past::default()
        };
        let stopped = base.stopped_as_logged((KEY, None), life("SUSPENDED"), past);
        assert_eq!(stopped, life(result), "{logged}");
    }
}

#[test]
fn messages_name_the_awaited_sites() {
    let mut split = Split::for_test(Basis::Copy);
    let site = |name| (RegionName::new(name).unwrap(), ClusterId::default());
    split.awaited = ["main", "asia"].map(site).into();
    assert_eq!(split.awaited_words(), "asia, main");
}
