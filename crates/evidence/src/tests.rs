//! Logs that no honest cluster writes must give exceptions. Tests with a real cluster show that the records have this form.

use crate::findings::Query;
use crate::words::{self, DAY_MS};
use crate::{Framework, Grade, Report, Scope, Tally};
use conclave_record::{AuditOutcome as Outcome, AuditRecord, CreatedKey, Signature};

/// Days 100 to 199.
const SCOPE: Scope = Scope {
    from_ms: 100 * DAY_MS,
    until_ms: 200 * DAY_MS,
    sample: 0,
    seed: 0,
};

/// In `detail`, `#5f` stands for an id of 16 bytes.
fn on(day: u64, operation: &str, version: u32, detail: &str) -> AuditRecord {
    AuditRecord {
        time_ms: day * DAY_MS,
        operation: operation.to_owned(),
        key: "a/k".to_owned(),
        version,
        detail: detail.replace('#', &"0".repeat(30)),
        principal: "ann".to_owned(),
        credential_id: vec![1],
        outcome: Outcome::Allowed.into(),
        ..AuditRecord::default()
    }
}

fn created(day: u64, period_days: u64) -> AuditRecord {
    let key = CreatedKey {
        rotation_period_ms: period_days * DAY_MS,
        ..CreatedKey::default()
    };
    AuditRecord {
        created_key: Some(key),
        ..on(day, "CreateKey", 1, "")
    }
}

/// The log goes on until day 300.
fn exceptions(query: Query, records: &[AuditRecord]) -> Vec<String> {
    let mut tally = Tally::new(SCOPE);
    for (sequence, record) in (0..).zip(records.iter().cloned().chain([on(300, "Seal", 0, "")])) {
        tally.push(&AuditRecord { sequence, ..record });
    }
    let report = Report::new(
        tally,
        &Framework::parse(Framework::BUILT_IN[0].1).unwrap(),
        ("", ""),
    );
    let line = report
        .lines
        .into_iter()
        .find(|it| it.query == Some(query))
        .unwrap();
    assert_eq!(
        line.grade,
        if line.exceptions.count > 0 {
            Grade::Exception
        } else {
            Grade::Proved
        }
    );
    line.exceptions
        .named
        .into_iter()
        .map(|it| it.what)
        .collect()
}

fn check(query: Query, cases: &[(usize, &[AuditRecord])]) {
    for (place, (expected, records)) in cases.iter().enumerate() {
        let found = exceptions(query, records);
        assert_eq!(found.len(), *expected, "{query:?}, case {place}: {found:?}");
    }
}

#[test]
fn a_late_rotation_is_found_as_far_as_it_lies_in_the_period() {
    let rotated = |day, version| on(day, "RotateKey", version, "");
    assert_eq!(
        exceptions(
            Query::Rotations,
            &[created(30, 90), rotated(126, 2), rotated(216, 3)]
        ),
        ["a/k v1 was due on 1 May 1970, and stayed the primary version for 6 days more"]
    );
    let state = |day, detail| on(day, "SuspendKey", 0, detail);
    #[rustfmt::skip]
    check(Query::Rotations, &[
        (0, &[created(30, 90), rotated(120, 2)]),
        (1, &[created(30, 90)]),
        (0, &[created(150, 90)]),
        (0, &[created(0, 80), rotated(99, 2), rotated(179, 3)]),
        (0, &[created(30, 90), state(110, "ACTIVE -> SUSPENDED"), state(150, "SUSPENDED -> ACTIVE"), rotated(150, 2)]),
        (1, &[created(30, 90), state(130, "ACTIVE -> SUSPENDED")]),
        (1, &[created(30, 90), on(110, "SuspendKey", 1, "ACTIVE -> SUSPENDED")]),
        (0, &[created(0, 90), state(150, "PRE_ACTIVE -> ACTIVE"), rotated(150, 2)]),
        (1, &[created(0, 0), on(150, "SetKeyRotation", 0, "every 36h"), rotated(150, 2)]),
        (1, &[created(30, 90), on(130, "SetKeyRotation", 0, "every 900d")]),
    ]);
    #[rustfmt::skip]
    check(Query::Periods, &[
        (1, &[created(0, 0)]),
        (0, &[created(250, 0)]),
        (0, &[created(0, 0), on(99, "SetKeyRotation", 0, "every 900d")]),
        (1, &[created(0, 900), on(150, "SetKeyRotation", 0, "never"), on(151, "SetKeyRotation", 0, "every 900d")]),
        (0, &[created(0, 0), state(50, "ACTIVE -> DEACTIVATED")]),
    ]);
}

#[test]
fn a_use_against_the_state_of_its_key_is_found() {
    let (new, used) = (created(0, 0), |operation, version| {
        on(150, operation, version, "")
    });
    let data_key = AuditRecord {
        data_key_id: vec![1],
        ..on(120, "MarkDataKeyCompromised", 1, "ACTIVE -> COMPROMISED")
    };
    let second = AuditRecord {
        destination_key: "a/k".to_owned(),
        destination_version: 1,
        ..used("ReEncrypt", 2)
    };
    let (retired, gone) = (
        on(50, "DeactivateKey", 1, "ACTIVE -> DEACTIVATED, idle"),
        on(50, "DestroyKey", 0, "DESTROY_SCHEDULED -> DESTROYED, as"),
    );
    #[rustfmt::skip]
    check(Query::RetiredKeys, &[
        (1, &[used("Encrypt", 1)]),
        (1, &[new.clone(), retired.clone(), used("Sign", 1), used("Sign", 2), used("Verify", 1)]),
        (1, &[new.clone(), retired, second]),
        (1, &[new.clone(), gone, used("Decrypt", 1)]),
        // The state of a data key is not that of its key.
        (0, &[new, data_key.clone(), used("Encrypt", 1)]),
    ]);
    check(Query::Compromises, &[(1, &[data_key])]);
    check(
        Query::NamedUsers,
        &[(
            1,
            &[AuditRecord {
                principal: String::new(),
                ..used("Encrypt", 1)
            }],
        )],
    );
}

#[test]
fn an_unseal_by_too_few_people_is_found() {
    let share = |name: &str, attempt| AuditRecord {
        principal: name.to_owned(),
        ..on(99, "SubmitShare", 0, attempt)
    };
    let (attempt, init) = (
        "set #5f, attempt #01",
        on(0, "InitCustody", 0, "2 of 3, set #5f"),
    );
    let unseal = on(100, "Unseal", 0, attempt);
    #[rustfmt::skip]
    check(Query::Unseals, &[
        (0, &[init.clone(), share("ann", attempt), share("bob", attempt), unseal.clone()]),
        (1, &[init.clone(), share("ann", attempt), share("ann", attempt), unseal.clone()]),
        (1, &[init.clone(), share("ann", attempt), share("bob", "set #5f, attempt #02"), unseal.clone()]),
        (1, &[share("ann", attempt), share("bob", attempt), unseal]),
    ]);
    let (lost, handover) = (on(50, "DeclareCustodianLost", 0, "bob"), |day, detail| {
        on(day, "CompleteHandover", 0, detail)
    });
    #[rustfmt::skip]
    check(Query::Custodians, &[
        (0, &[init.clone(), lost.clone(), handover(150, "2 of 3, set #60, generation 1, KEK 1")]),
        (1, &[init.clone(), lost.clone(), handover(250, "2 of 3, set #60, generation 1, KEK 1")]),
        (1, &[init, lost, handover(150, "2 of 3, set #5f, generation 1, KEK 2")]),
    ]);
}

#[test]
fn exports_and_destructions_have_their_exceptions() {
    let mut exportable = created(0, 0);
    exportable.created_key.as_mut().unwrap().exportable = true;
    let (bare, wrapped) = (
        on(150, "ExportKey", 1, ""),
        AuditRecord {
            exported_to: vec![1],
            ..on(150, "ExportKey", 1, "")
        },
    );
    check(
        Query::Exports,
        &[
            (0, &[exportable.clone(), wrapped.clone()]),
            (1, &[exportable, bare]),
            (1, &[created(0, 0), wrapped]),
        ],
    );

    let at = |operation, destruction_revision| AuditRecord {
        destruction_revision,
        ..on(150, operation, 0, "")
    };
    let [destroyed, early, erased] = [
        ("DestroyKey", 9),
        ("EraseKeyMaterial", 8),
        ("EraseKeyMaterial", 9),
    ]
    .map(|(it, revision)| at(it, revision));
    check(
        Query::Destructions,
        &[
            (0, &[destroyed.clone(), erased]),
            (1, &[destroyed.clone(), early]),
            (
                1,
                &[
                    destroyed,
                    on(150, "JoinCluster", 0, ""),
                    at("EraseKeyMaterial", 9),
                ],
            ),
            (0, &[at("RemoveKeyMaterial", 0)]),
        ],
    );
}

#[test]
fn approvals_and_time_have_their_exceptions() {
    let signed = AuditRecord {
        proposal_id: 7,
        signature: Some(Signature::default()),
        ..on(99, "Approve", 0, "")
    };
    let done = AuditRecord {
        proposal_id: 7,
        ..on(100, "ChangeRules", 0, "")
    };
    check(
        Query::Approvals,
        &[(0, &[signed, done.clone()]), (1, &[done])],
    );

    let alive = on(150, "Seal", 0, "");
    let back = |day, days: u64| {
        on(
            day,
            "CorrectTime",
            0,
            &format!("set back by {} ms", days * DAY_MS),
        )
    };
    check(
        Query::Coverage,
        &[
            (0, &[back(50, 49), alive.clone()]),
            (1, &[back(50, 900), alive.clone()]),
            (0, &[alive, back(200, 9)]),
            (1, &[]),
        ],
    );
}

#[test]
fn a_restore_takes_back_what_it_has_lost() {
    let restore = |day| {
        on(
            day,
            "RestoreCluster",
            0,
            "from entry 9 with 1 records; later changes: 0 made again, 0 to repeat, 2 lost",
        )
    };
    let (alive, yearly) = (
        on(150, "Seal", 0, ""),
        on(1, "SetKeyRotation", 0, "every 365d"),
    );
    let init = on(0, "InitCustody", 0, "2 of 3, set #5f");
    check(
        Query::Periods,
        &[
            (1, &[created(0, 0), yearly, restore(2)]),
            (0, &[init.clone(), created(1, 0), restore(2)]),
        ],
    );
    check(
        Query::Rotations,
        &[(
            1,
            &[created(0, 150), on(90, "RotateKey", 2, ""), restore(91)],
        )],
    );
    let (lost, handover) = (
        on(1, "DeclareCustodianLost", 0, "ann"),
        on(1, "CompleteHandover", 0, "2 of 3, set #60"),
    );
    let found = on(2, "ConfirmShare", 0, "");
    check(
        Query::Custodians,
        &[
            (1, &[init.clone(), lost.clone(), handover, restore(2)]),
            (0, &[init, lost, found]),
        ],
    );
    // A restore has the time of the last record that it found.
    let later = on(99, "Seal", 0, "");
    #[rustfmt::skip]
    check(Query::Coverage, &[(1, &[restore(150)]), (1, &[restore(99), alive.clone()]), (0, &[restore(98), later, alive])]);
}

#[test]
fn neither_a_wrong_clock_nor_new_periods_hide_a_key() {
    let back = on(90, "CorrectTime", 0, "set back by 1 ms");
    check(Query::Periods, &[(1, &[created(250, 0), back.clone()])]);
    check(Query::Rotations, &[(1, &[created(250, 30), back])]);
    let again = |half_hour: u64| AuditRecord {
        time_ms: 199 * DAY_MS + half_hour * 1_800_000,
        ..on(0, "SetKeyRotation", 0, "every 90d")
    };
    let records: Vec<_> = [created(109, 90)]
        .into_iter()
        .chain((0..48).map(again))
        .collect();
    check(Query::Rotations, &[(1, &records)]);
    let (set, activated) = (
        on(150, "SetKeyRotation", 0, "every 90d"),
        on(151, "ActivateKey", 0, "PRE_ACTIVE -> ACTIVE"),
    );
    check(Query::Periods, &[(0, &[created(149, 0), set, activated])]);
}

#[test]
fn each_framework_reads_and_a_wrong_one_says_why() {
    for (name, text) in Framework::BUILT_IN {
        assert!(
            Framework::parse(text).unwrap().controls.len() > 10,
            "{name}"
        );
    }
    let error =
        Framework::parse(&Framework::BUILT_IN[0].1.replace("\"unseals\"", "\"luck\"")).unwrap_err();
    assert!(
        error.to_string().contains("expected one of `new-keys`"),
        "{error}"
    );
}

#[test]
fn the_last_day_belongs_to_the_period() {
    let (from_ms, until_ms) = (
        Scope::parse_from("2026-10-01").unwrap(),
        Scope::parse_to("2026-12-31").unwrap(),
    );
    assert_eq!(
        Scope {
            from_ms,
            until_ms,
            ..SCOPE
        }
        .period(),
        "1 October 2026 to 31 December 2026"
    );
    assert_eq!(Scope::parse_to("2027-01-01T00:00:00Z"), Ok(until_ms));
    assert!(
        ["2026-02-30", "1969-12-31", "yesterday"]
            .iter()
            .all(|it| Scope::parse_from(it).is_err())
    );
    assert_eq!(words::count(1_004_050_u64, "key"), "1,004,050 keys");
}

#[test]
fn a_record_that_cannot_be_read_proves_nothing() {
    let unreadable = [created(0, 90), on(1, "SetKeyRotation", 0, "quarterly")];
    let found = exceptions(Query::Periods, &unreadable);
    assert!(
        found.iter().any(|it| it.contains("audit record 1")),
        "{found:?}"
    );
}

#[test]
fn a_report_names_the_logs_of_regions_and_their_gaps() {
    let of_keyring = |day, operation, detail| AuditRecord {
        keyring: "a".to_owned(),
        ..on(day, operation, 0, detail)
    };
    let gap = of_keyring(120, "LeaseEnded", "region eu has no lease any more");
    assert_eq!(
        exceptions(Query::Log, &[gap]),
        ["keyring a: region eu has no lease any more"]
    );

    let root = conclave_record::details::RegionRoot {
        region: "eu".to_owned(),
        records: 17,
        ..Default::default()
    };
    let mut tally = Tally::new(SCOPE);
    tally.push(&of_keyring(10, "ReceiveKeyring", ""));
    tally.push(&on(110, "Encrypt", 1, ""));
    tally.push(&AuditRecord {
        details: Some(root.into()),
        ..on(120, "RegionRoot", 0, "")
    });
    assert_eq!(tally.keys.misused.count, 0);
    tally.push(&of_keyring(130, "ShareKeyring", ""));
    assert_eq!(
        tally.regions.shared(),
        " Regions have got all keys of these keyrings: a."
    );
    let basis = tally.regions.basis().collect::<Vec<_>>().join(" ");
    assert!(
        basis.contains("region eu")
            && basis.contains("17 records")
            && basis.contains("the keys in a,"),
        "{basis}"
    );
}

#[test]
#[rustfmt::skip]
fn a_report_judges_only_what_its_own_log_can_know_of_a_keyring_that_changes_its_home() {
    let moved = |day, operation| AuditRecord {
        key: String::new(),
        keyring: "a".to_owned(),
        ..on(day, operation, 0, "")
    };
    let (down, up, used) = (moved(110, "StepDown"), moved(150, "StepUp"), on(160, "Encrypt", 1, ""));
    let (received, taken) = (moved(10, "ReceiveKeyring"), on(150, "TakeOver", 0, ""));
    let suspended = on(120, "ReceiveKey", 0, "ACTIVE -> SUSPENDED");
    let changed = on(145, "ReceiveKey", 0, "ACTIVE -> ACTIVE");
    check(
        Query::RetiredKeys,
        &[
            (0, &[received.clone(), up.clone(), used.clone()]),
            (0, &[received, taken, used.clone()]),
            (0, &[created(100, 0), down.clone(), up.clone(), used.clone()]),
            (1, &[created(100, 0), down.clone(), suspended, up.clone(), used]),
        ],
    );
    check(
        Query::Rotations,
        &[
            (0, &[created(100, 30), down.clone()]),
            (0, &[created(100, 30), moved(110, "Fence")]),
            (0, &[created(100, 60), down.clone(), changed, up.clone()]),
            (1, &[created(100, 5), down.clone()]),
            (1, &[created(100, 60), down, up]),
        ],
    );
    let share = AuditRecord { principal: String::new(), ..moved(150, "ShareKeyring") };
    check(Query::NamedUsers, &[(0, &[moved(10, "ApprovePair"), share.clone()]), (1, &[share])]);
    assert_eq!(
        exceptions(Query::Coverage, &[created(10, 0), moved(110, "Fence")]),
        ["another cluster took keyring a over, and only its log has the later changes"]
    );
}
