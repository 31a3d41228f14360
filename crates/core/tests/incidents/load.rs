//! Tests loading the state. Rows that are damaged, or that do not fit each other, give an error that names the row.

use crate::incidents::cluster::{Cluster, Rows, batch, create, key};
use conclave_core::{
    CorruptRow, KeyId, KeyInfo, KeyState, Later, Level, Pairs, State, Table, TimeMs, limits,
};
use proptest::prelude::*;

/// The current format of rows.
const FORMAT: u8 = 4;

/// A cluster with a root key, two keys, a grant, requests and a batch; and its rows.
fn rows() -> (Cluster, Rows) {
    let mut cluster = Cluster::at(Level::FIRST).joined().initialised();
    cluster.must("root", create("a/k", 1, Some(5_000)));
    cluster.must("root", create("b/k", 2, Some(5_000)));
    cluster.apply(batch(5, 0, Vec::new()));
    let rows = cluster.rows();
    (cluster, rows)
}

fn load(rows: &Rows) -> Result<State, CorruptRow> {
    State::load(
        rows.iter()
            .map(|((table, key), value)| (*table, key.clone(), value.clone())),
    )
}

fn refused(change: impl FnOnce(&mut Rows)) -> Table {
    let (_, mut rows) = rows();
    change(&mut rows);
    load(&rows).expect_err("the rows do not fit").table
}

#[test]
fn rows_load_in_any_order_and_others_of_meta_are_passed_over() {
    let (cluster, mut rows) = rows();
    rows.insert((Table::Meta, b"applied".to_vec()), vec![255; 3]);
    let backwards = rows.iter().rev();
    let loaded = State::load(backwards.map(|((table, key), it)| (*table, key.clone(), it.clone())));
    assert_eq!(loaded, Ok(cluster.state));
    assert_eq!(load(&Rows::new()), Ok(State::new()));
}

#[test]
fn rows_that_do_not_fit_are_refused() {
    let key = |id: u8| (Table::Keys, vec![id; 16]);
    let of = |rows: &Rows, table: Table| {
        let mut names = rows.keys().filter(|(other, _)| *other == table);
        names.next().expect("there is one").clone()
    };
    assert_eq!(
        refused(|rows| rows.retain(|(table, _), _| *table != Table::Meta)),
        Table::Meta
    );
    assert_eq!(
        refused(|rows| rows.retain(|(table, _), _| *table != Table::Keys)),
        Table::Versions
    );
    assert_eq!(
        refused(|rows| rows.retain(|(table, _), _| *table != Table::Versions)),
        Table::Keys
    );
    // Two rows are swapped. Each row says which key it belongs to.
    let swap = |rows: &mut Rows| {
        let (one, two) = (rows[&key(1)].clone(), rows[&key(2)].clone());
        rows.insert(key(1), two);
        rows.insert(key(2), one);
    };
    assert_eq!(refused(swap), Table::Keys);
    let twice = |rows: &mut Rows| {
        let (mut row, version) = (rows[&key(1)].clone(), of(rows, Table::Versions));
        row[1..17].fill(3);
        let name = [vec![3; 16], vec![0, 0, 0, 1]].concat();
        rows.insert((Table::Versions, name), rows[&version].clone());
        rows.insert(key(3), row);
    };
    assert_eq!(refused(twice), Table::Keys, "two keys of one name");
    let not_given = |rows: &mut Rows| {
        let row = rows[&of(rows, Table::Requests)].clone();
        rows.insert((Table::Requests, vec![255; 8]), row);
    };
    assert_eq!(refused(not_given), Table::Requests);
    let too_much_erased = |rows: &mut Rows| {
        rows.insert((Table::Erased, vec![0, 0, 0, 0, 0, 0, 0, 1]), vec![1, 9]);
    };
    assert_eq!(refused(too_much_erased), Table::Erased);
    let use_of_nothing = |rows: &mut Rows| {
        let name = [vec![1; 16], vec![0, 0, 0, 2]].concat();
        rows.insert((Table::Usage, name), vec![1, 3, 3]);
    };
    assert_eq!(refused(use_of_nothing), Table::Usage);
    assert_eq!(refused(data_key_under_nothing), Table::DataKeys);
    let nodeless = |rows: &mut Rows| {
        rows.retain(|(table, name), _| *table != Table::Batches || name.len() == 24);
    };
    assert_eq!(refused(nodeless), Table::Batches);
    let ended = |rows: &mut Rows| {
        let (table, mut name) = rows
            .keys()
            .find(|(_, name)| name.len() == 24)
            .cloned()
            .unwrap();
        let row = rows[&(table, name.clone())].clone();
        name[15] = 9;
        rows.insert((table, name), row);
    };
    assert_eq!(refused(ended), Table::Batches);
    let loaded = |table: &Table| *table != Table::Meta && !Table::ON_DISK_ONLY.contains(table);
    for table in Table::ALL.into_iter().filter(loaded) {
        let strange = |rows: &mut Rows| {
            rows.insert((table, b"strange".to_vec()), vec![1, 0]);
        };
        assert_eq!(refused(strange), table);
    }
}

#[test]
fn a_disabled_key_without_a_way_back_is_refused() {
    let disable = |rows: &mut Rows| {
        let row = rows.get_mut(&(Table::Keys, vec![1; 16])).unwrap();
        let mut info: KeyInfo = postcard::from_bytes(&row[1..]).unwrap();
        (info.state, info.activate_at) = (KeyState::Disabled, None);
        *row = postcard::to_vec(&(FORMAT, info)).unwrap();
    };
    assert_eq!(refused(disable), Table::Keys);
}

#[test]
fn keys_whose_names_differ_in_case_are_refused() {
    let rename = |rows: &mut Rows| {
        let row = rows.get_mut(&(Table::Keys, vec![2; 16])).unwrap();
        let mut info: KeyInfo = postcard::from_bytes(&row[1..]).unwrap();
        info.name = key("a/K");
        *row = postcard::to_vec(&(FORMAT, info)).unwrap();
    };
    assert_eq!(refused(rename), Table::Keys);
}

fn data_key_under_nothing(rows: &mut Rows) {
    let data_key = conclave_core::DataKey {
        key: KeyId([1; 16]),
        version: conclave_core::VersionNumber(2),
        wrapped: vec![1].into(),
        context: Pairs::default(),
        labels: Pairs::default(),
        created_at: TimeMs(1),
        revision: conclave_core::Revision(1),
        later: Later::default(),
    };
    let row = postcard::to_vec(&(FORMAT, data_key)).expect("it can be written");
    rows.insert((Table::DataKeys, vec![1; 16]), row);
}

fn alias(rows: &mut Rows, name: &str, target: u8) {
    let alias = conclave_core::Alias {
        target: KeyId([target; 16]),
        created_at: TimeMs(1),
        changed_at: TimeMs(1),
        revision: conclave_core::Revision(1),
        later: Later::default(),
    };
    let row = postcard::to_vec(&(FORMAT, alias)).expect("it can be written");
    rows.insert((Table::Aliases, name.as_bytes().to_vec()), row);
}

#[test]
fn aliases_that_do_not_fit_are_refused() {
    let loaded = |name: &str, target| {
        let (_, mut rows) = rows();
        alias(&mut rows, name, target);
        load(&rows).map_err(|corrupt| corrupt.table)
    };
    assert!(loaded("a/x", 1).is_ok());
    for (name, target) in [
        ("a/x", 99),
        ("a/k", 1),
        ("a/K", 1),
        ("other/x", 1),
        ("a", 1),
    ] {
        assert_eq!(
            loaded(name, target),
            Err(Table::Aliases),
            "{name} of {target}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_rows_are_an_error_and_not_a_panic(
        which in any::<prop::sample::Index>(), at in any::<prop::sample::Index>(),
        flip in 1_u8.., cut in any::<bool>(),
    ) {
        let (_, mut rows) = rows();
        let name = rows.keys().nth(which.index(rows.len())).unwrap().clone();
        let value = rows.get_mut(&name).unwrap();
        // Some rows have only a name, and an empty value.
        prop_assume!(!value.is_empty());
        let at = at.index(value.len());
        if cut {
            value.truncate(at);
        } else {
            value[at] ^= flip;
        }
        let loaded = load(&rows);
        prop_assert!(!cut || Table::ON_DISK_ONLY.contains(&name.0) || loaded.is_err());
    }
}

#[test]
fn request_memory_of_the_cluster_is_bounded() {
    let (mut cluster, rows) = rows();
    let mut count = rows
        .keys()
        .filter(|(table, _)| *table == Table::Requests)
        .count();
    let per_principal = limits::REQUESTS_PER_PRINCIPAL_MAX as u64;
    for n in 0..limits::REQUESTS_MAX as u64 + 10 {
        let principal = format!("p{}", n / per_principal);
        let _ = cluster.ask(n, &principal, create("a/k", 1, Some(5_000)));
        for change in cluster.state.take_changes() {
            if change.table == Table::Requests {
                count = if change.value.is_some() {
                    count + 1
                } else {
                    count - 1
                };
            }
        }
        assert!(count <= limits::REQUESTS_MAX);
    }
    assert_eq!(count, limits::REQUESTS_MAX);
}
