//! What nodes observe gets one record, however often it is reported.

use crate::incidents::cluster::Cluster;
use conclave_core::audit::details::TrustChange;
use conclave_core::observations::{
    CertificateEvent, EventKind, Holder, LoginKind, Observation, Report, ReportId, Trusted,
    TrustedKind, plain,
};
use conclave_core::{Change, Later, Level, Pairs, Refusal, Table, TimeMs};

fn report(process: u64, number: u64, observation: Observation) -> Change {
    Change::Observed(Box::new(Report {
        id: ReportId { process, number },
        at: TimeMs(5),
        observation,
        later: Later::default(),
    }))
}

/// All have the same serial number.
fn certificate(kind: EventKind, which: u8, name: &str) -> Change {
    let holder = Holder {
        is_node: false,
        name: name.to_owned(),
        key_sha256: [which; 32],
        sha256: [which; 32],
        begins: TimeMs(1),
        ends: TimeMs(2),
    };
    let event = CertificateEvent {
        kind,
        issuer: "CN=ca".to_owned(),
        serial: "01".to_owned(),
        holder: Some(holder),
        later: Later::default(),
    };
    report(0, 0, Observation::Certificate(event))
}

fn trust(authorities: &[u8]) -> Observation {
    let authority = |it: &u8| Trusted {
        kind: TrustedKind::Authority,
        name: it.to_string(),
        sha256: [*it; 32],
    };
    let (all, at_start) = (authorities.iter().map(authority).collect(), false);
    Observation::Trust { all, at_start }
}

#[test]
fn a_certificate_has_one_record_of_each_kind_and_cannot_hide_behind_a_serial_number() {
    use EventKind::{Issued, Revoked, Seen};
    let mut it = Cluster::new();
    for (kind, which, is_new) in [
        (Issued, 1, true),
        (Seen, 1, false),
        (Seen, 2, true),
        (Issued, 2, true),
        (Revoked, 1, true),
    ] {
        assert_eq!(
            it.by_node(1, certificate(kind, which, "app")).is_ok(),
            is_new
        );
        assert_eq!(
            it.by_node(2, certificate(kind, which, "app")),
            Err(Refusal::Conflict)
        );
    }
    let mut copy = it.clone();
    assert_eq!(copy.reloaded(), copy.state);
    let operations: Vec<_> = it
        .leaves()
        .into_iter()
        .skip(1)
        .map(|it| it.operation)
        .collect();
    assert_eq!(
        operations,
        [
            "CertificateIssued",
            "CertificateSeen",
            "CertificateIssued",
            "CertificateRevoked"
        ]
    );
}

#[test]
fn only_nodes_report_and_only_plain_short_texts() {
    let mut it = Cluster::new();
    let change = certificate(EventKind::Issued, 1, "app");
    assert_eq!(change.since(), Level::FOURTH);
    assert!(matches!(
        it.write("root", change),
        Err(Refusal::PermissionDenied(_))
    ));
    for (which, name) in (2..).zip(["a\nb".to_owned(), "\u{202e}".repeat(300)]) {
        let refused = it.by_node(1, certificate(EventKind::Seen, which, &name));
        assert!(matches!(refused, Err(Refusal::Malformed(_))));
        it.by_node(1, certificate(EventKind::Seen, which, &plain(&name)))
            .unwrap();
    }
}

#[test]
fn a_record_has_the_difference_to_the_trust_of_the_same_node() {
    let mut it = Cluster::new();
    it.by_node(1, report(7, 1, trust(&[1, 2]))).unwrap();
    it.by_node(2, report(8, 1, trust(&[3]))).unwrap();
    assert_eq!(
        it.by_node(1, report(9, 1, trust(&[1, 2]))),
        Err(Refusal::Conflict)
    );
    it.by_node(1, report(9, 3, trust(&[2, 3]))).unwrap();
    assert_eq!(
        it.by_node(1, report(9, 2, trust(&[4]))),
        Err(Refusal::Conflict),
        "it comes too late"
    );
    let mut copy = it.clone();
    assert_eq!(copy.reloaded(), copy.state);
    let last: TrustChange = it.leaves().pop().unwrap().read().unwrap();
    let names =
        [last.added, last.removed].map(|all| all.into_iter().map(|it| it.name).collect::<Vec<_>>());
    assert_eq!(names, [["3"], ["1"]]);
}

#[test]
fn a_repeated_summary_counts_once_and_only_personal_data_has_its_addresses() {
    let mut it = Cluster::new();
    let summary = Observation::FailedLogins {
        from: TimeMs(1),
        counts: [(LoginKind::ApiKey, 3)].into(),
        sources: Pairs::new([("203.0.113.7".to_owned(), "3".to_owned())].into()).unwrap(),
    };
    it.by_node(1, report(7, 1, summary.clone())).unwrap();
    assert_eq!(it.by_node(1, report(7, 1, summary)), Err(Refusal::Conflict));
    let has_address = |row: &Vec<u8>| row.windows(11).any(|it| it == b"203.0.113.7");
    let found = it.rows().into_iter().filter(|(_, row)| has_address(row));
    assert_eq!(
        found.map(|((table, _), _)| table).collect::<Vec<_>>(),
        [Table::PersonalData]
    );
}
