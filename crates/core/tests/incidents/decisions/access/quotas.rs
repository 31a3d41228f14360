//! What a limit counts, what its refusals say, and how its counts are stored.

use super::{check_listed_rows, rules};
use crate::incidents::cluster::{Cluster, key, who};
use crate::incidents::regions::{Pair, sharing};
use crate::incidents::rules::{add, remove, rule};
use conclave_core::refusal::RegionRefusal;
use conclave_core::{AuditOperation, Call, Permission, Refusal, State, Table, Target, TimeMs};

const LIMIT: &str = "limit * encrypt 100/day on a";

fn limited() -> Cluster {
    Cluster::with_rules(&["allow * user on a", LIMIT])
}

#[test]
fn a_limit_counts_only_the_uses_that_it_matches() {
    let (ann, name) = (who("ann"), key("a/k"));
    for (line, act, expected) in [
        ("limit ann user 1/s on a", Permission::Sign, 1),
        ("limit ann user 1/s on a", Permission::ReadKey, 0),
        ("limit ann verify 1/s on a", Permission::Sign, 0),
        ("limit ann user 1/s on a/l", Permission::Sign, 0),
        (
            "limit ann user 1/s on a when label.env = dev",
            Permission::Sign,
            0,
        ),
    ] {
        let access = rules(line);
        let limits = access.limits(Call::of(&ann), act, Target::key(&name, None));
        assert_eq!(limits.count(), expected, "{line} {act:?}");
    }
}

#[test]
fn a_principal_has_at_most_eight_limits_on_a_keyring() {
    let mut cluster = Cluster::new();
    let limit = |rate: u32| add(&format!("limit ann sign {rate}/s on a"));
    for rate in 1..=8 {
        cluster.must("root", limit(rate));
    }
    assert_eq!(cluster.refuses("root", limit(9)), "LIMIT_REACHED");
}

#[test]
fn a_refusal_says_whether_waiting_helps_and_whether_regions_have_a_part() {
    let mut alone = limited();
    assert!(alone.encrypts("ann", 50));
    let mut pair = Pair::linked(alone.clone());
    pair.share("a");
    for (cluster, items, advice, names_part) in [
        (&alone, 100, "00:00 UTC", false),
        (&alone, 101, "fewer items", false),
        (&pair.home, 90, "00:00 UTC", true),
        (&pair.home, 91, "another cluster", true),
    ] {
        let mut record = cluster.encryption("ann", items);
        let checked = cluster.state.check_quotas(&mut record, || TimeMs(0));
        let refusal = checked.unwrap_err().to_string();
        assert!(refusal.contains(advice), "{refusal}");
        assert_eq!(refusal.contains("part"), names_part, "{refusal}");
    }
}

#[test]
fn a_share_needs_room_for_the_regions_part_in_the_quota_of_each_principal() {
    let mut home = Pair::linked(limited()).home;
    assert!(home.encrypts("ann", 5) && home.encrypts("bob", 90));
    home.clone().must("root", sharing("a", 2_000));
    assert!(home.encrypts("bob", 1));
    assert!(matches!(
        home.write("root", sharing("a", 2_000)),
        Err(Refusal::Region(RegionRefusal::QuotaUsed(..)))
    ));
}

#[test]
fn an_alert_is_in_the_audit_log_of_the_limits_keyring() {
    let mut cluster = limited();
    assert!(cluster.encrypts("ann", 80));
    let mut records = cluster.leaves().into_iter();
    let alert = records.find(|record| {
        matches!(
            record.known_operation(),
            Ok(AuditOperation::QuotaNearlyUsed)
        )
    });
    assert_eq!(alert.unwrap().keyring, "a");
}

#[test]
fn counts_are_stored_and_end_with_their_limit() {
    let mut cluster = limited();
    assert!(cluster.encrypts("ann", 7));
    check_listed_rows(&cluster, Table::Meters);
    let mut counts = cluster.clone().rows();
    counts.retain(|(table, _), _| *table == Table::Meters);

    cluster.must("root", remove(LIMIT));
    cluster.check_reload();
    let damaged = cluster.clone().rows().into_iter().chain(counts);
    assert!(State::load(damaged.map(|((table, name), row)| (table, name, row))).is_err());

    cluster.must("root", add(LIMIT));
    let state = &cluster.state;
    assert_eq!(state.used_today(&rule(LIMIT), &who("ann"), state.time()), 0);
}
