//! Which lines are rules, and when their conditions hold.

use crate::incidents::cluster::{Cluster, DAY, HOUR, ring, who};
use conclave_core::rules::RuleError;
use conclave_core::{Call, Pairs, Permission, Rule, TimeMs};

fn error(line: &str) -> Option<RuleError> {
    line.parse::<Rule>().err()
}

fn allows(cluster: &Cluster, call: &Call<'_>, act: Permission) -> bool {
    cluster
        .state
        .access()
        .decide(call, act, (&ring("a")).into())
        .is_ok()
}

#[test]
fn a_rule_has_at_most_512_bytes_as_typed_and_as_shown() {
    for bytes in 511..=514 {
        let typed = format!("{:bytes$}", "allow ann read on a");
        let shown = format!("{:x<bytes$}", "allow ann read on a when label.l = ");
        for line in [typed, shown.replace(" = ", "=")] {
            assert_eq!(
                error(&line),
                (bytes > 512).then_some(RuleError::Length),
                "{line}"
            );
        }
    }
}

#[test]
fn a_rule_has_at_most_8_conditions_and_16_approvers() {
    for (start, item, end, max, too_many) in [
        (
            "allow ann read on a when label.l = x",
            " and label.l# = x",
            "",
            8,
            RuleError::Length,
        ),
        (
            "bind ann to https://i.example when sub = x",
            " and c# = x",
            "",
            8,
            RuleError::Length,
        ),
        (
            "require 2 of p",
            ",p#",
            " for state on a",
            16,
            RuleError::Approvers,
        ),
    ] {
        for count in max - 1..=max + 2 {
            let more: String = (1..count)
                .map(|n: u8| item.replace('#', &n.to_string()))
                .collect();
            let line = format!("{start}{more}{end}");
            assert_eq!(
                error(&line).as_ref(),
                (count > max).then_some(&too_many),
                "{line}"
            );
        }
    }
}

#[test]
fn a_refused_line_names_its_one_mistake() {
    let enrol = |name, place| format!("enrol {name} SHA256:{:0<43} on {place}", "");
    let hash = |text: String| format!("enrol ann SHA256:{text} on a");
    let when = |conditions| format!("allow ann read on a when {conditions}");
    let until = |time| format!("credential ann {:032} for a until {time}", 1);
    for (line, words) in [
        (enrol("*", "a"), "names one principal"),
        (enrol("ann", "a/k"), "is on a keyring"),
        (enrol("ann", "a when label.l = x"), "has no conditions"),
        (hash("A".repeat(42)), "a fingerprint"),
        (hash("A".repeat(44)), "a fingerprint"),
        (hash("-".repeat(43)), "a fingerprint"),
        (when("hours mon 08:00-08:00"), "expected hours"),
        (when("hours mon 24:00-06:00"), "expected hours"),
        (
            when("hours mon 08:00-09:00 and hours tue 08:00-09:00"),
            "one rule for each",
        ),
        (
            when("source in 10.1.0.0/16 and source in 10.2.0.0/16"),
            "one rule for each",
        ),
        // RFC 3339 has only years of four digits.
        (until("+10000-01-01T00:00:00Z"), "a time in UTC"),
        (until("2027-03-01T12:00:00.5Z"), "a time in UTC"),
        ("limit ann read 1/s on a".into(), "limits count only"),
        (
            "limit ann sign 1/s on a when context.t = x".into(),
            "have a context",
        ),
    ] {
        let error = error(&line).expect(&line).to_string();
        assert!(error.contains(words), "{line}: {error}");
    }
}

#[test]
fn hours_include_their_beginning_and_not_their_end() {
    // 2 January 1970 was a Friday.
    for (hours, begin, end) in [
        ("08:00-18:00", 8, 18),
        ("22:00-06:00", 22, 30),
        ("00:00-24:00", 0, 24),
    ] {
        let cluster =
            Cluster::with_rules(&[&format!("allow ann read on a when hours fri {hours}")]);
        let (ann, begin, end) = (who("ann"), DAY + begin * HOUR, DAY + end * HOUR);
        let calls = [begin - 1, begin, end - 1, end].map(|time| Call {
            time: TimeMs(time),
            ..Call::of(&ann)
        });
        let allowed = calls.map(|call| allows(&cluster, &call, Permission::ReadKey));
        assert_eq!(allowed, [false, true, true, false], "{hours}");
    }
}

#[test]
fn a_context_counts_only_if_it_matches_and_the_act_has_one() {
    let cluster = Cluster::with_rules(&["allow ann user on a when context.tenant = acme"]);
    let ann = who("ann");
    for (act, tenant, expected) in [
        (Permission::Encrypt, "acme", true),
        (Permission::Encrypt, "other", false),
        (Permission::Sign, "acme", false),
    ] {
        let context = Pairs::new([("tenant".into(), tenant.into())].into()).unwrap();
        let call = Call {
            context: Some(&context),
            ..Call::of(&ann)
        };
        assert_eq!(allows(&cluster, &call, act), expected, "{act:?} {tenant}");
    }
}
