//! Attacks with names, lists and sizes.

use crate::incidents::cluster::{Cluster, ENCRYPT, create, key, permits, ring};
use crate::incidents::rules::add;
use conclave_core::{
    Body, Change, Command, ExpectedAlias, KeyName, KeyringName, NodeId, Pairs, Permission,
    PrincipalName, Refusal, Scope, TimeMs, limits,
};
use proptest::prelude::*;
use std::collections::BTreeMap;

#[test]
fn two_names_one_identity() {
    let twins = [
        "Ann",
        "ANN",
        " ann",
        "ann ",
        "ann\t",
        "ann\n",
        "ann\0",
        "a\u{0430}nn",
        "\u{ff41}nn",
        "ann\u{200b}",
        "a\u{0301}nn",
        "\u{feff}ann",
        "ann%20",
        "ann/",
        "/ann",
        "ann*",
        "*",
        "",
        "-ann",
        ".ann",
        "_ann",
    ];
    for twin in twins {
        assert!(PrincipalName::new(twin).is_err(), "{twin:?}");
        assert!(KeyringName::new(twin).is_err(), "{twin:?}");
        assert!(KeyName::new(&format!("{twin}/k")).is_err(), "{twin:?}");
    }
    // Names that differ by one byte are different principals.
    let mut cluster = Cluster::with_custody();
    cluster.must("root", add("allow ann user on *"));
    cluster.must("root", create("a/k", 1, None));
    for (name, allowed) in [
        ("ann", true),
        ("ann.", false),
        ("ann-", false),
        ("an", false),
    ] {
        let decision = cluster.decide(name, ENCRYPT, "a/k");
        assert_eq!(decision.is_ok(), allowed, "{name}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Names are never normalised. The constructor and the decoder accept a name unchanged, or refuse it.
    #[test]
    fn name_normalised_into_a_privileged_one(text in "\\PC{0,70}|[a-zA-Z0-9./_* %-]{0,70}") {
        let bytes = postcard::to_vec(&text).unwrap();
        if let Ok(name) = PrincipalName::new(&text) {
            prop_assert_eq!(name.as_str(), &text);
            prop_assert!(text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit()
                || b"._-".contains(&b)));
        } else {
            prop_assert!(postcard::from_bytes::<PrincipalName>(&bytes).is_err());
        }
        if let Ok(name) = KeyName::new(&text) {
            prop_assert_eq!(name.as_str(), &text);
            let keyring = name.keyring();
            prop_assert_eq!(Some(keyring.as_str()), text.split('/').next());
            prop_assert!(KeyringName::new(keyring.as_str()).is_ok());
        } else {
            prop_assert!(postcard::from_bytes::<KeyName>(&bytes).is_err());
        }
    }
}

#[test]
fn authorised_before_made_canonical() {
    let spellings = [
        "a/./k",
        "a/../k",
        "a//k",
        "/a/k",
        "a/k/",
        "a/",
        "a",
        "./a/k",
        "../a/k",
        "a/k/..",
        "a/k/.",
        "a%2fk",
        "a/%2e%2e/k",
        "a/%2e/k",
        "a\\k",
        "a/k?x",
        "a/k#x",
        "a;b/k",
        "A/k",
        "aB/K",
        "a/ k",
        "a/k ",
        "a/\u{2024}\u{2024}/k",
        "a\u{2215}k",
        "a/.k",
        "a/-k",
    ];
    for spelling in spellings {
        assert!(KeyName::new(spelling).is_err(), "{spelling:?}");
        let bytes = postcard::to_vec(spelling).unwrap();
        assert!(
            postcard::from_bytes::<KeyName>(&bytes).is_err(),
            "decoded {spelling:?}"
        );
    }
    // Dots inside a segment do not lead to another keyring.
    assert_eq!(key("a/b../k").keyring().as_str(), "a");
    assert_eq!(key("a../k").keyring().as_str(), "a..");
}

fn alias(name: &str) -> Change {
    Change::SetAlias {
        alias: key(name),
        target: key("a/k"),
        expected: ExpectedAlias::Absent,
    }
}

#[test]
fn two_names_that_differ_in_case() {
    for (first, second) in [("a/my", "a/My"), ("a/My", "a/my"), ("a/My", "a/mY")] {
        for made in [create(first, 8, None), alias(first)] {
            let mut cluster = Cluster::with_rules(&[]);
            cluster.must("root", made);
            assert_eq!(cluster.reloaded(), cluster.state);
            for twin in [create(second, 9, None), alias(second)] {
                let refusal = Refusal::NameCase(key(second), key(first));
                assert_eq!(cluster.write("root", twin), Err(refusal));
            }
            assert!(cluster.state.keys().named(&key(first)).is_some());
            assert!(cluster.state.keys().named(&key(second)).is_none());
        }
    }
    let mut cluster = Cluster::with_rules(&[]);
    let delete = |name| Change::DeleteAlias { alias: key(name) };
    cluster.must("root", alias("a/My"));
    assert_eq!(cluster.refuses("root", delete("a/my")), "ALIAS_NOT_FOUND");
    cluster.must("root", delete("a/My"));
    cluster.must("root", create("a/mY", 9, None));
}

#[test]
fn a_rule_dodged_by_another_case() {
    let mut cluster = Cluster::with_rules(&[
        "allow ann user on a",
        "deny ann encrypt on a/master",
        "deny root create on a/Never",
    ]);
    cluster.must("root", create("a/Master", 8, None));
    let master = Scope::Key(key("a/Master"));
    assert!(!permits(
        &cluster.state,
        "ann",
        Permission::Encrypt,
        &master
    ));
    assert!(permits(&cluster.state, "ann", Permission::Decrypt, &master));
    let never = create("a/never", 9, None);
    assert_eq!(cluster.refuses("root", never), "PERMISSION_DENIED");
    // This rule would match nothing.
    cluster.must("root", alias("a/Current"));
    let idle = add("deny ann encrypt on a/current");
    assert_eq!(cluster.refuses("root", idle), "NAMED_BY_ALIAS");
}

#[test]
fn wildcard_through_an_identity() {
    for name in [
        "*", "a*", "a/*", "**", "?", "[a-z]", "a|b", "$", "^a", "a,b", "{a,b}", "a/b",
    ] {
        assert!(PrincipalName::new(name).is_err(), "{name}");
        assert!(KeyringName::new(name).is_err(), "{name}");
    }
    // One keyring's name is a prefix of another. One name has a dot, which stands for any character in a regular expression.
    let mut cluster = Cluster::new();
    cluster.must("root", add("allow ann user on p.y"));
    cluster.must("root", add("allow ann user on pay"));
    for (at, allowed) in [
        ("p.y", true),
        ("pay", true),
        ("pzy", false),
        ("payments", false),
    ] {
        let permits = permits(&cluster.state, "ann", Permission::Encrypt, &ring(at));
        assert_eq!(permits, allowed, "{at}");
    }
}

#[test]
fn range_and_list_bounds() {
    let mut cluster = Cluster::with_custody();
    let names = ["a/k", "a/k-1", "a/k/z", "a/kz", "aa/k", "b/k"];
    for (n, name) in (0..).zip(names) {
        cluster.must("root", create(name, n, None));
    }
    let list = |prefix: &str, after: Option<&str>| -> Vec<String> {
        let after = after.map(key);
        let keys = cluster.state.keys().list(prefix, after.as_ref());
        keys.map(|key| key.info.name.to_string()).collect()
    };
    assert_eq!(list("", None).len(), names.len());
    assert_eq!(list("", Some("b/k")), Vec::<String>::new());
    assert_eq!(list("", Some("a/k")), &list("", None)[1..]);
    assert_eq!(list("a/", None), ["a/k", "a/k-1", "a/k/z", "a/kz"]);
    assert_eq!(list("a", None).len(), 5);
    assert_eq!(
        list("b", Some("a/k")),
        ["b/k"],
        "the prefix begins behind the cursor"
    );
    assert_eq!(
        list("a/", Some("b/k")),
        Vec::<String>::new(),
        "the cursor is behind the prefix"
    );
    assert_eq!(
        list("b/k", Some("b/k")),
        Vec::<String>::new(),
        "the last element"
    );
    assert_eq!(list("b/k", None), ["b/k"]);
    assert_eq!(list("a/k", Some("a/k")), ["a/k-1", "a/k/z", "a/kz"]);
    assert_eq!(list("\u{10ffff}", None), Vec::<String>::new());
    assert_eq!(list("a/k\0", None), Vec::<String>::new());
}

#[test]
fn quota_evaded_by_encoding() {
    // Bytes are counted, not characters. Names count like values, however the bytes are split between them.
    let pairs = |name: String, value: String| Pairs::new(BTreeMap::from([(name, value)]));
    let max = limits::PAIRS_BYTES_MAX;
    for (name, value) in [(1, max - 1), (max - 1, 1), (max, 0), (max / 2, max / 2)] {
        assert!(pairs("n".repeat(name), "v".repeat(value)).is_ok());
        assert!(pairs("n".repeat(name), "v".repeat(value + 1)).is_err());
    }
    assert!(pairs("n".to_owned(), "\u{1f511}".repeat(max / 4 + 1)).is_err());
    assert!(pairs(String::new(), "v".to_owned()).is_err());
    let many = |n: usize| Pairs::new((0..n).map(|n| (format!("{n}"), String::new())).collect());
    assert!(many(limits::PAIRS_MAX).is_ok() && many(limits::PAIRS_MAX + 1).is_err());
    // The decoder has the limits of a key's labels, which are the largest, so no command can avoid them.
    let big = BTreeMap::from([("n".to_owned(), "v".repeat(limits::KEY_LABELS_BYTES_MAX))]);
    assert!(postcard::from_bytes::<Pairs>(&postcard::to_vec(&big).unwrap()).is_err());
    // A number that is encoded with more bytes than necessary gives the same command, or an error.
    let command = Command {
        node: NodeId(1),
        time: TimeMs(1),
        seed: [0; 32],
        body: Body::Tick,
    };
    let canonical = command.encode();
    let padded = [&canonical[..1], &[0x81, 0x00], &canonical[2..]].concat();
    assert!(Command::decode(&padded).is_err() || Command::decode(&padded) == Ok(command));
    assert!(Command::decode(&[canonical.as_slice(), &[0]].concat()).is_err());
}
