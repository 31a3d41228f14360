//! A key's properties are set at its creation and by updates, and only from their level.

use crate::incidents::cluster::{Cluster, create_as, key, key_spec};
use conclave_core::{Change, ExpectedKey, KeyUpdate, Level, Pairs};

fn pairs(pairs: &[(&str, &str)]) -> Pairs {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    Pairs::new(pairs.iter().map(owned).collect()).expect("within the limits")
}

fn creation(properties: &[(&str, &str)]) -> Change {
    let mut spec = key_spec("a/k", None);
    spec.later.properties = pairs(properties);
    create_as(spec, [1; 16])
}

fn update(properties: &[(&str, &str)]) -> Change {
    let mut update = KeyUpdate::new(key("a/k"), ExpectedKey::default());
    update.later.properties = pairs(properties);
    Change::UpdateKey(update.into())
}

fn properties(cluster: &Cluster) -> Pairs {
    let key = cluster
        .state
        .keys()
        .get(&key("a/k"))
        .expect("it was created");
    key.info.fields().properties.clone()
}

#[test]
fn an_update_sets_some_properties_and_removes_the_empty_ones() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", creation(&[("a", "1"), ("b", "2"), ("c", "3")]));
    cluster.must("root", update(&[("a", "4"), ("b", "")]));
    assert_eq!(properties(&cluster), pairs(&[("a", "4"), ("c", "3")]));
    cluster.check_reload();
    let leaves = cluster.leaves();
    let [record, whole] = leaves.last_chunk().unwrap();
    assert_eq!(whole.operation, "UpdateKey");
    assert_eq!(record.operation, "UpdateKeyProperties");
    assert_eq!(record.detail, r#"a=4, b="""#);
}

#[test]
fn a_reader_cannot_set_properties() {
    let mut cluster = Cluster::with_rules(&["allow ann read on a"]);
    assert!(cluster.write("ann", update(&[])).is_ok());
    assert!(cluster.write("ann", update(&[("a", "1")])).is_err());
    assert_eq!(properties(&cluster), Pairs::default());
}

#[test]
fn the_part_of_an_update_follows_the_same_rules_alone() {
    let mut cluster = Cluster::with_rules(&["allow ann read on a"]);
    let alone = || Change::SetProperties {
        name: key("a/k"),
        set: pairs(&[("a", "1")]),
    };
    assert!(cluster.write("ann", alone()).is_err());
    assert_eq!(properties(&cluster), Pairs::default());
    cluster.must("root", alone());
    assert_eq!(properties(&cluster), pairs(&[("a", "1")]));
}

#[test]
fn a_released_level_has_no_properties() {
    let mut cluster = Cluster::at(Level::FOURTH).joined().initialised();
    assert!(cluster.write("root", creation(&[("a", "1")])).is_err());
    cluster.must("root", creation(&[]));
    assert!(cluster.write("root", update(&[("a", "1")])).is_err());
    assert_eq!(properties(&cluster), Pairs::default());
}
