//! Sharing a keyring must be no way round a rule that denies `export`.

use crate::incidents::cluster::{Cluster, DAY, create, create_as, key_spec, rotate, set_rotation};
use crate::incidents::regions::{Pair, sharing};
use crate::incidents::rules::{add, label, remove};
use crate::incidents::wrapped_keys::{import, new_key, reusable_job, version};
use conclave_core::{Change, ExpectedKey, KeySpec, KeyUpdate, Labels, TimeMs};

const BY_LABEL: &str = "deny * export on * when label.class = pci";
const REFUSED: &str = "KEY_NOT_SHAREABLE";

fn linked() -> Pair {
    Pair::linked(Cluster::with_rules(&[]))
}

fn pci(name: &str) -> KeySpec {
    let labels = Labels::new([("class".into(), "pci".into())].into()).expect("it is short");
    KeySpec {
        labels,
        ..key_spec(name, None)
    }
}

#[test]
fn a_keyring_is_not_shared_against_a_denial() {
    let mut base = linked().home;
    base.must("root", label("class", "pci"));
    for (rule, expected) in [
        ("deny * export on a", Some("PERMISSION_DENIED")),
        ("deny * export on a/K", Some(REFUSED)),
        ("deny root admin on a/l", Some(REFUSED)),
        (BY_LABEL, Some(REFUSED)),
        (
            "deny root export on a when label.class = pci",
            Some(REFUSED),
        ),
        ("deny ann export on a/k", None),
        ("deny * export on b/k", None),
        ("deny * export on * when label.class = other", None),
    ] {
        let mut home = base.clone();
        home.must("root", add(rule));
        let refusal = home.write("root", sharing("a", 2_000)).err();
        assert_eq!(refusal.map(|it| it.reason().as_str()), expected, "{rule}");
    }
}

#[test]
fn no_later_key_reaches_a_region_against_a_denial() {
    let mut pair = linked();
    pair.share("a");
    let home = &mut pair.home;
    for change in [
        add(BY_LABEL),
        add("deny * export on a/named"),
        reusable_job(),
    ] {
        home.must("root", change);
    }
    let update = KeyUpdate {
        set_labels: pci("a/k").labels,
        ..KeyUpdate::new(pci("a/k").name, ExpectedKey::default())
    };
    for change in [
        create_as(pci("a/new"), [8; 16]),
        create("a/named", 8, None),
        import(new_key(pci("a/new"), 8), (1, 1)),
        label("class", "pci"),
        Change::UpdateKey(update.into()),
    ] {
        assert_eq!(home.refuses("root", change), REFUSED);
    }
    home.must("root", create("a/new", 8, None));
    home.must("root", create_as(pci("b/new"), [9; 16]));
}

#[test]
fn a_later_denial_is_accepted_and_stops_new_versions() {
    let mut pair = linked();
    pair.share("a");
    let home = &mut pair.home;
    for change in [
        reusable_job(),
        set_rotation("a/k", 24),
        add("deny * export on a/k"),
        label("team", "x"),
        sharing("a", 3_000),
    ] {
        home.must("root", change);
    }
    let due = |it: &Cluster| it.state.due_rotations(TimeMs(2 * DAY)).count();
    for change in [rotate("a/k", 1, 2), import(version(2), (1, 1))] {
        assert_eq!(home.refuses("root", change), REFUSED);
    }
    assert_eq!(due(home), 0);
    home.must("root", remove("deny * export on a/k"));
    assert_eq!(due(home), 1);
    home.must("root", rotate("a/k", 1, 2));
}
