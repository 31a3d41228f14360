//! Pages that no site of a pair sends in the usual way. Home has the keys `a/k` and `b/k`, which it has made at [`NOW`].

use super::super::base::BaseOf;
use super::super::{Comparison, Returning};
use super::{page, site};
use crate::entry::Entry;
use crate::erasure::Spent;
use crate::lifecycle::Life;
use crate::merge::{
    Basis, DataKeyFacts, DataKeyStep, Difference, Effect, KeyFacts, Loss, RuleBase, Split,
};
use crate::regions::{KeyStates, RuleRange, Source, States, StatesPage};
use crate::*;
use std::collections::BTreeMap;

const ROOT: &str = "allow root admin on *";
const NOW: TimeMs = TimeMs(10);
const ENTRY: Entry = Entry {
    verify: no_signatures,
    revision: Revision(9),
    node: NodeId(1),
    time: NOW,
    clock: NOW,
    seed: [0; 32],
};

fn name(text: &str) -> KeyName {
    KeyName::new(text).unwrap()
}

fn rule(text: &str) -> Rule {
    text.parse().unwrap()
}

fn wrapped() -> Wrapped {
    Wrapped {
        kek: KekNumber(1),
        blob: vec![1; 40],
        tag: Vec::new(),
    }
}

fn change(state: &mut State, change: Change) {
    let root = PrincipalName::new("root").unwrap();
    let write = Write {
        request: RequestId(codec::digest(&change)),
        attempt: 0,
        actor: Actor::Principal(root, Authentication::Certificate([1; 32])),
        source: String::new(),
        change,
        later: Later::default(),
    };
    state.write(ENTRY, &write).unwrap();
}

fn home() -> State {
    let (mut state, set) = (site(None), SetId([2; 16]));
    state.regions.put_home(&mut state.shared.rows, None);
    let custody = Custody {
        set,
        generation: Generation(1),
        threshold: 2,
        custodians: Vec::new(),
        check_value: [4; 32],
        wrapped: RootWrapped {
            hsm_kek: wrapped(),
            software_kek: wrapped(),
            integrity_key: wrapped(),
            audit_signing_key: wrapped(),
        },
        audit_verifier_key: String::new(),
        later: Later::default(),
    };
    state.custodians.set_custody(&mut state.shared, custody);
    state.access.set(&rule(ROOT), true);
    for (id, key) in [(1, "a/k"), (2, "b/k")] {
        let spec = KeySpec {
            name: name(key),
            algorithm: Algorithm::Aes256Gcm,
            protection: Protection::Software,
            labels: Labels::default(),
            pre_active: false,
            activate_at: None,
            rotate_every: None,
            rewrap: RewrapPolicy::default(),
            exportable: false,
            later: Later::default(),
        };
        let (id, material) = (KeyId([id; 16]), Box::new(wrapped().into()));
        change(
            &mut state,
            Change::CreateKey {
                spec,
                id,
                set,
                material,
            },
        );
    }
    state
}

fn compare(state: &State, base: BaseOf, since: TimeMs, states: &States) -> Vec<Difference> {
    let keyring = &KeyringName::new("a").unwrap();
    let is_signed = false;
    Comparison {
        state,
        keyring,
        base,
        is_signed,
        since,
    }
    .states(states)
}

/// For a region that has a later copy.
fn effects(home: &State, states: &States) -> Vec<Effect> {
    let found = compare(home, BaseOf::Home, TimeMs(5), states);
    found.into_iter().map(|it| it.effect).collect()
}

/// The key `a/k`, after an edit.
fn key(home: &State, edit: impl FnOnce(&mut KeyFacts)) -> States {
    let mut facts = home.keys.facts_of(home.keys.get(&name("a/k")).unwrap());
    edit(&mut facts);
    let (base, last_use) = (None, None);
    States::Keys(
        vec![KeyStates {
            facts,
            base,
            last_use,
        }],
        Vec::new(),
    )
}

fn put(key: &mut KeyFacts, version: Option<u32>, state: KeyState) {
    let earlier = None;
    key.lives
        .insert(version.map(VersionNumber), Life { state, earlier });
}

fn data_key(key: u8, recoveries: u32) -> States {
    let facts = DataKeyFacts {
        id: DataKeyId([7; 16]),
        key: KeyId([key; 16]),
        version: VersionNumber(1),
        is_destroyed: false,
        created_at: TimeMs(1),
        state: None,
        deactivate_at: None,
        changed_at: None,
        labels: [0; 16],
        recoveries,
    };
    States::Keys(Vec::new(), vec![facts])
}

/// Each rule says whether the site has it. A range with [`ROOT`] is of `*`.
fn rules(rules: &[(&str, bool)]) -> States {
    let is_of_all = rules.contains(&(ROOT, true));
    let rules = rules
        .iter()
        .map(|(text, has_it)| (rule(text), (*has_it, RuleBase::new(true))));
    States::Rules(Box::new(RuleRange {
        is_of_all,
        from: None,
        until: None,
        rules: rules.collect(),
        keys: BTreeMap::new(),
        key_sets: BTreeMap::new(),
    }))
}

#[test]
fn a_page_changes_nothing_outside_its_keyring() {
    let home = home();
    for (id, text, count) in [(1, "a/k", 1), (1, "b/k", 0), (2, "a/k", 0), (3, "b/new", 0)] {
        let states = key(&home, |key| {
            (key.id, key.name) = (KeyId([id; 16]), name(text));
            put(key, None, KeyState::Suspended);
        });
        assert_eq!(effects(&home, &states).len(), count, "{id} {text}");
    }
    let aliases = key(&home, |key| {
        key.aliases.extend(["a/free", "b/free"].map(name));
    });
    assert_eq!(
        effects(&home, &aliases),
        [Effect::Alias(name("a/free")), Effect::Listed]
    );
    assert_eq!(effects(&home, &data_key(1, 0)), [Effect::Returns]);
    assert_eq!(effects(&home, &data_key(2, 0)), []);
}

#[test]
fn a_destruction_only_disables_what_an_unaware_home_has_made_after_its_restore() {
    let unaware = BaseOf::UnawareHome(Loss::for_test(1, 5));
    for (base, restored_at, expected) in [
        (unaware, 9, KeyState::Disabled),
        (
            BaseOf::Stranger(Loss::for_test(1, 5)),
            9,
            KeyState::Disabled,
        ),
        (unaware, 10, KeyState::DestroyScheduled),
        (BaseOf::Home, 9, KeyState::DestroyScheduled),
    ] {
        let home = home();
        let destroyed = key(&home, |key| put(key, Some(1), KeyState::Destroyed));
        let found = compare(&home, base, TimeMs(restored_at), &destroyed);
        let (Effect::Life(_, life) | Effect::Destroyed(_, life, _)) = found[0].effect else {
            panic!("{found:?}");
        };
        assert_eq!(life.state, expected, "{found:?}");
    }
}

#[test]
fn what_a_region_has_no_material_of_does_not_come_back() {
    let home = home();
    for (state, count) in [(KeyState::Active, 1), (KeyState::Destroyed, 0)] {
        let version = key(&home, |key| put(key, Some(2), state));
        let whole = key(&home, |key| {
            (key.id, key.name) = (KeyId([3; 16]), name("a/new"));
            put(key, Some(1), state);
        });
        assert_eq!(
            [version, whole].map(|it| effects(&home, &it).len()),
            [count; 2]
        );
    }
}

#[test]
fn only_a_namesake_from_the_split_is_disabled_and_a_destroyed_key_brings_no_alias() {
    let home = home();
    let states = key(&home, |key| {
        (key.id, key.aliases) = (KeyId([3; 16]), [name("a/free")].into());
        put(key, None, KeyState::Destroyed);
        put(key, Some(1), KeyState::Destroyed);
    });
    for (base, since, count) in [
        (BaseOf::Home, NOW, 2),
        (BaseOf::Home, NOW.plus(1), 1),
        (BaseOf::Outdated, NOW, 1),
    ] {
        let mut found = compare(&home, base, since, &states);
        assert_eq!(found.len(), count);
        assert_eq!(found.pop().map(|alias| alias.effect), Some(Effect::Listed));
    }
}

#[test]
fn an_outdated_copy_brings_no_compromise_that_home_has_recovered_from() {
    let mut home = home();
    let (version, transition) = (None, Transition::MarkCompromised);
    change(
        &mut home,
        Change::Transition {
            name: name("a/k"),
            version,
            transition,
        },
    );
    let copy = key(&home, |_| ());
    let (part, state) = ((KeyId([1; 16]), None), (KeyState::Active, None));
    home.keys.recover(&mut home.shared, ENTRY, part, state);
    let again = key(&home, |key| put(key, None, KeyState::Compromised));

    let count = |states| compare(&home, BaseOf::Outdated, NOW, &states).len();
    assert_eq!([copy, again].map(count), [0, 1]);
}

#[test]
fn a_deleted_data_key_comes_back_only_if_the_other_site_has_recovered_it_since() {
    let (mut home, id) = (home(), DataKeyId([7; 16]));
    (home.shared.erasures.spent).add(&mut home.shared.rows, id, Spent::Deleted, 1);
    assert_eq!(effects(&home, &data_key(1, 2)), [Effect::Returns]);
    assert_eq!(effects(&home, &data_key(1, 1)), []);
    assert_eq!(effects(&home, &data_key(1, 0)), []);
}

/// The data key is that of [`data_key`], and has been recovered once.
fn home_with_data_key() -> (State, DataKeyId) {
    let (mut home, id) = (home(), DataKeyId([7; 16]));
    home.shared.level = Level::NEWEST;
    let data_key = DataKey {
        key: KeyId([1; 16]),
        version: VersionNumber(1),
        wrapped: [1; 60].into(),
        context: EncryptionContext::default(),
        labels: Labels::default(),
        created_at: TimeMs(1),
        revision: Revision(1),
        later: Later::default(),
    };
    (home.keys).recover_data_key(&mut home.shared, ENTRY, id, data_key);
    (home, id)
}

#[test]
fn home_learns_the_counts_of_data_keys_in_which_the_sites_agree() {
    let (mut home, id) = home_with_data_key();
    let [new, deleted, lost] = [1, 2, 3].map(|byte| DataKeyId([byte; 16]));
    let split = Split {
        restored_after: Some(Revision(100)),
        ..Split::for_test(Basis::Backup)
    };
    home.shared.base.put_split(&mut home.shared.rows, split);
    (home.shared.erasures.spent).add(&mut home.shared.rows, deleted, Spent::Deleted, 1);
    (home.shared.erasures.spent).add(&mut home.shared.rows, lost, Spent::Lost, 1);
    let learnt = |states, whole| {
        let page = StatesPage {
            states,
            ..page(Source::Copy(Revision(whole)), None)
        };
        home.higher_counts(&page, Returning::Region)
    };
    let gone = |count| {
        States::Deleted(
            [].into(),
            [id, new, deleted, lost].map(|id| (id, count)).into(),
        )
    };
    assert_eq!(learnt(data_key(1, 2), 101), [(id, 2)]);
    assert_eq!(learnt(data_key(1, 2), 100), []);
    assert_eq!(learnt(data_key(1, 1), 101), []);
    assert_eq!(learnt(data_key(2, 2), 101), []);
    assert_eq!(learnt(gone(0), 101), [(new, 0)]);
    assert_eq!(learnt(gone(1), 101), [(new, 1), (lost, 1)]);
    assert_eq!(learnt(gone(2), 101), [(new, 2), (deleted, 2), (lost, 2)]);
}

#[test]
fn a_deletion_in_a_split_outranks_the_recoveries_of_the_other_site() {
    let (mut home, id) = home_with_data_key();
    (home.shared.base).put_split(&mut home.shared.rows, Split::for_test(Basis::Copy));
    (home.keys.delete_data_key(&mut home.shared, ENTRY, id)).unwrap();
    assert_eq!(effects(&home, &data_key(1, 5)), []);
}

#[test]
fn a_recovered_data_key_goes_only_if_the_other_site_has_deleted_it_since() {
    let (home, id) = home_with_data_key();
    let keyrings = [KeyringName::new("a").unwrap()];
    let after = |count| {
        effects(
            &home,
            &States::Deleted(keyrings.clone().into(), vec![(id, count)]),
        )
    };
    assert_eq!(after(0), [Effect::Listed]);
    assert_eq!(after(1), [Effect::DataKey(id, DataKeyStep::Delete(1))]);
}

#[test]
fn a_home_that_has_gone_back_lists_the_changes_of_an_outdated_copy_once() {
    let mut home = home();
    let split = Split {
        has_gone_back: true,
        ..Split::for_test(Basis::Unknown)
    };
    home.shared.base.put_split(&mut home.shared.rows, split);
    let mut page = page(Source::Copy(Revision(7)), None);
    page.states = key(&home, |key| put(key, None, KeyState::Suspended));

    let found = home.differences(&page, Returning::Region);
    assert_eq!(
        Vec::from_iter(found.into_iter().map(|it| it.effect)),
        [Effect::Lost]
    );
    assert_eq!(home.differences(&page, Returning::Again), []);
}

#[test]
fn an_unaware_home_removes_only_the_rules_that_it_has_had_at_its_restore() {
    let (mut home, loss) = (home(), Loss::for_test(1, 5));
    let (old, new) = ("allow ann user on a", "allow bob user on a");
    change(&mut home, Change::add_rule(rule(old)));
    home.shared.base.losses.add(&mut home.shared.rows, loss);
    change(&mut home, Change::add_rule(rule(new)));
    let effects = |base| {
        let found = compare(&home, base, NOW, &rules(&[]));
        found.into_iter().map(|it| it.effect).collect::<Vec<_>>()
    };
    assert_eq!(
        effects(BaseOf::UnawareHome(loss)),
        [Effect::Rule(rule(old).into(), false)]
    );
    assert_eq!(
        effects(BaseOf::Stranger(loss)),
        [Effect::Listed, Effect::Listed]
    );
}

#[test]
fn a_strangers_denial_comes_only_for_its_keyring() {
    let (home, loss) = (home(), Loss::for_test(1, 5));
    for (scope, base, is_taken) in [
        ("a", BaseOf::Stranger(loss), true),
        ("*", BaseOf::Stranger(loss), false),
        ("*", BaseOf::UnawareHome(loss), true),
    ] {
        let denial = format!("deny ann encrypt on {scope}");
        let mut states = rules(&[(&denial, true)]);
        if let States::Rules(range) = &mut states {
            range.is_of_all = scope == "*";
        }
        let found = compare(&home, base, NOW, &states);
        let taken = Effect::Rule(rule(&denial).into(), true);
        assert_eq!(
            found.iter().any(|it| it.effect == taken),
            is_taken,
            "{scope}"
        );
    }
}

#[test]
fn a_right_on_a_key_is_an_edit_unless_home_has_surely_made_the_key_in_the_split() {
    let mut home = home();
    let (old, new) = ("allow ann user on a", "allow ann decrypt on a/k");
    let (base, rows) = (&mut home.shared.base, &mut home.shared.rows);
    base.put_split(rows, Split::for_test(Basis::Copy));
    base.note_rule(rows, &rule(old), true);
    change(&mut home, Change::add_rule(rule(new)));
    for (since, count) in [(0, 1), (NOW.0 - 1, 0), (NOW.0, 1)] {
        let found = compare(&home, BaseOf::Home, TimeMs(since), &rules(&[(old, false)]));
        assert_eq!(found.len(), count, "{since}");
    }
}

#[test]
fn an_issuer_is_the_same_whatever_its_audience() {
    let mut home = home();
    home.access.set(&rule("issuer https://i.example"), true);
    let theirs = rules(&[(ROOT, true), ("issuer https://i.example for x", true)]);
    assert_eq!(effects(&home, &theirs), []);
}

#[test]
fn a_lost_share_is_listed_with_the_rules_of_its_keyring() {
    let (state, keyring) = (&home(), &KeyringName::new("a").unwrap());
    let partner = Comparison {
        state,
        keyring,
        base: BaseOf::Home,
        is_signed: true,
        since: NOW,
    };
    let counts = [&[][..], &[(ROOT, true)]].map(|it| partner.states(&rules(it)).len());
    assert_eq!(counts, [1, 0]);
}
