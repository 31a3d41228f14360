//! Tests that keys can be listed page by page while others are created.

use crate::incidents::cluster::{Cluster, create_as, key_spec, who};
use conclave_core::{
    Algorithm, Call, Change, KeyFilter, KeyListing, KeyName, KeyPage, KeySpec, KeyState,
    LabelFilter, Labels, Protection, Purpose,
};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// `a-` sorts before `a/`.
const KEYRINGS: [&str; 3] = ["a", "a-b", "b"];

impl Cluster {
    fn create_once(&mut self, there: &mut BTreeMap<KeyName, New>, it: New) {
        there.entry(it.name()).or_insert_with(|| {
            self.create(&it);
            it
        });
    }

    fn create(&mut self, it: &New) {
        let spec = KeySpec {
            algorithm: it.algorithm,
            protection: it.protection,
            labels: it.labels(),
            pre_active: it.pre_active,
            ..key_spec(it.name().as_str(), None)
        };
        let id = u128::from(self.index).to_be_bytes();
        self.must("root", create_as(spec, id));
    }
}

#[derive(Clone, Debug)]
struct New {
    keyring: usize,
    number: u8,
    algorithm: Algorithm,
    protection: Protection,
    pre_active: bool,
    labels: BTreeMap<String, String>,
}

impl New {
    fn name(&self) -> KeyName {
        let name = format!("{}/{:02}", KEYRINGS[self.keyring], self.number);
        KeyName::new(&name).expect("a good name")
    }

    fn labels(&self) -> Labels {
        Labels::new(self.labels.clone()).expect("few")
    }
}

fn new() -> impl Strategy<Value = New> {
    let algorithm = prop_oneof![Just(Algorithm::Aes256Gcm), Just(Algorithm::HmacSha256)];
    let protection = prop_oneof![Just(Protection::Software), Just(Protection::Hsm)];
    let labels = prop::collection::btree_map("[xy]", "[12]", 0..3);
    (
        0..3_usize,
        0_u8..40,
        algorithm,
        protection,
        any::<bool>(),
        labels,
    )
        .prop_map(
            |(keyring, number, algorithm, protection, pre_active, labels)| New {
                keyring,
                number,
                algorithm,
                protection,
                pre_active,
                labels,
            },
        )
}

fn filter() -> impl Strategy<Value = KeyFilter> {
    let label = ("[xy]", prop::option::of("[12]"));
    let label = label.prop_map(|(name, value)| LabelFilter { name, value });
    let state = prop_oneof![Just(KeyState::Active), Just(KeyState::PreActive)];
    let purpose = prop_oneof![Just(Purpose::Encrypt), Just(Purpose::Mac)];
    let algorithm = prop_oneof![Just(Algorithm::Aes256Gcm), Just(Algorithm::HmacSha256)];
    let protection = prop_oneof![Just(Protection::Software), Just(Protection::Hsm)];
    (
        prop::collection::btree_set(label, 0..2),
        prop::option::weighted(0.3, state),
        prop::option::weighted(0.2, purpose),
        prop::option::weighted(0.2, algorithm),
        prop::option::weighted(0.2, protection),
        prop_oneof![3 => Just(String::new()), 1 => "[abkAK/1]{1,2}"],
    )
        .prop_map(
            |(labels, state, purpose, algorithm, protection, name_part)| KeyFilter {
                name_part,
                labels,
                state,
                purpose,
                algorithm,
                protection,
            },
        )
}

/// Whether a list contains a key, by the plain rules.
fn is_wanted(it: &New, wanted: &KeyListing, rings: &[usize]) -> bool {
    let filter = &wanted.filter;
    let state = if it.pre_active {
        KeyState::PreActive
    } else {
        KeyState::Active
    };
    let has = |label: &LabelFilter| match (it.labels.get(&label.name), &label.value) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(found), Some(value)) => found == value,
    };
    rings.contains(&it.keyring)
        && it.name().as_str().starts_with(&wanted.prefix)
        && it
            .name()
            .as_str()
            .to_lowercase()
            .contains(&filter.name_part.to_lowercase())
        && filter.labels.iter().all(has)
        && filter.state.is_none_or(|it| it == state)
        && filter.purpose.is_none_or(|purpose| {
            purpose
                == if it.algorithm == Algorithm::Aes256Gcm {
                    Purpose::Encrypt
                } else {
                    Purpose::Mac
                }
        })
        && filter
            .algorithm
            .is_none_or(|algorithm| algorithm == it.algorithm)
        && filter
            .protection
            .is_none_or(|protection| protection == it.protection)
}

fn names(page: &KeyPage<'_>) -> Vec<String> {
    page.keys
        .iter()
        .map(|key| key.info.name.to_string())
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Keys that exist all the time are listed exactly once, and others at most once. Keys that do not match are never listed.
    #[test]
    fn pages_neither_repeat_nor_skip(
        before in prop::collection::vec(new(), 0..60),
        between in prop::collection::vec(prop::collection::vec(new(), 0..4), 0..40),
        filter in filter(),
        prefix in prop_oneof![Just(String::new()), "a", "a/[0-3]", "a-", "[ab]/", "c"],
        rings in prop::option::of(prop::sample::subsequence(vec![0_usize, 1, 2], 0..3)),
        size in 1_usize..7, examined in 1_usize..9,
    ) {
        let mut cluster = Cluster::with_custody();
        let mut there = BTreeMap::new();
        for it in before {
            cluster.create_once(&mut there, it);
        }
        let wanted = KeyListing { prefix, filter };
        let all: Vec<usize> = rings.clone().unwrap_or_else(|| vec![0, 1, 2]);
        for ring in rings.map_or(vec!["*"], |it| it.iter().map(|ring| KEYRINGS[*ring]).collect()) {
            cluster.must("root", Change::add_rule(format!("allow ann read on {ring}").parse().unwrap()));
        }
        let ann = who("ann");
        let seen = Call::of(&ann);
        let always: BTreeSet<String> = there.values()
            .filter(|it| is_wanted(it, &wanted, &all)).map(|it| it.name().to_string()).collect();
        let mut listed = Vec::new();
        let mut after = None;
        let mut between = between.into_iter();
        loop {
            let page = cluster.state.keys().page(cluster.state.access(), &wanted, &seen, after.as_ref(), size, examined);
            prop_assert!(page.keys.len() <= size.min(examined));
            listed.extend(names(&page));
            let Some(next) = page.next else { break };
            prop_assert!(after.as_ref().is_none_or(|after| next > *after), "it goes on");
            let visible = all.iter().any(|ring| next.keyring().as_str() == KEYRINGS[*ring]);
            prop_assert!(visible, "where a page ends says nothing of other keyrings: {next}");
            after = Some(next);
            for it in between.next().unwrap_or_default() {
                cluster.create_once(&mut there, it);
            }
        }
        prop_assert!(listed.is_sorted());
        let once: BTreeSet<String> = listed.iter().cloned().collect();
        prop_assert_eq!(once.len(), listed.len(), "none twice");
        prop_assert!(always.is_subset(&once), "{:?} lacks some of {:?}", once, always);
        for name in &once {
            let it = &there[&KeyName::new(name).unwrap()];
            prop_assert!(is_wanted(it, &wanted, &all), "{name} is not wanted");
        }
    }

    #[test]
    fn lists_are_told_apart(one in filter(), other in filter(), a in "[ab]{0,2}", b in "[ab]{0,2}") {
        let one = KeyListing { prefix: a, filter: one };
        let other = KeyListing { prefix: b, filter: other };
        prop_assert_eq!(one.digest() == other.digest(), one == other);
    }
}

/// If no key matches a filter, a request still holds the state only for a bounded time.
#[test]
fn an_empty_page_may_not_be_the_last_one() {
    let mut cluster = Cluster::with_custody();
    for number in 0..10 {
        cluster.create(&New {
            keyring: 0,
            number,
            algorithm: Algorithm::Aes256Gcm,
            protection: Protection::Software,
            pre_active: false,
            labels: BTreeMap::new(),
        });
    }
    let state = Some(KeyState::Destroyed);
    let filter = KeyFilter {
        state,
        ..KeyFilter::default()
    };
    let prefix = String::new();
    let wanted = KeyListing { prefix, filter };
    let page = |after: Option<&KeyName>| {
        let page = cluster.state.keys().page(
            cluster.state.access(),
            &wanted,
            &Call::of(&who("root")),
            after,
            5,
            6,
        );
        (page.keys.len(), page.next)
    };
    let next = KeyName::new("a/05").unwrap();
    assert_eq!(page(None), (0, Some(next.clone())));
    assert_eq!(page(Some(&next)), (0, None));
}
