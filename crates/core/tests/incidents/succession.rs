//! In a cluster that requires signatures, a node's identity is not enough to draw a handover.

use crate::incidents::cluster::{CUSTODIANS, Cluster, PROOF, custody, who, wrapped};
use crate::incidents::handover::{ID, KEK, NEW, confirm_share};
use conclave_core::custody::{Drawn, HandoverKind, HandoverStep, RequireSignatures, Signers};
use conclave_core::refusal::{HandoverRefusal, Malformation};
use conclave_core::{Change, Custodian, Generation, Level, Refusal, sha256};

fn signers(names: [&str; 2]) -> Signers {
    Signers {
        keys: names.map(|it| sha256(it.as_bytes())).into(),
        ..Signers::default()
    }
}

fn proposal() -> Change {
    Change::Handover(HandoverStep::ProposeNewSecrets {
        id: ID,
        overlap_ms: 0,
        threshold: 0,
        custodians: NEW.map(who).into(),
    })
}

pub(crate) fn unconfirmed() -> Cluster {
    let (mut cluster, mut first) = (Cluster::with_joined(), custody());
    first.later.signers = Some(signers(CUSTODIANS));
    cluster.must("root", Change::InitCustody(Box::new(first)));
    cluster
}

pub(crate) fn requiring_signatures() -> Cluster {
    let mut cluster = unconfirmed();
    cluster.confirm(custody().set);
    cluster
}

fn approve(cluster: &mut Cluster, proposal: Change, suffix: &str) -> Drawn {
    cluster.must("root", proposal);
    let recipient = |name| format!("age1{suffix}{name}");
    for name in NEW {
        let recipient = recipient(name);
        cluster.must(name, Change::JoinCustody { recipient });
    }
    for name in CUSTODIANS {
        cluster.must(name, Change::Handover(HandoverStep::Approve { id: ID }));
    }
    let mut custody = custody();
    (custody.set, custody.generation) = (ID, Generation(2));
    (custody.wrapped.software_kek.kek, custody.later.old_kek) = (KEK, Some(wrapped()));
    custody.custodians = NEW
        .map(|name| Custodian::new(who(name), recipient(name), &PROOF))
        .into();
    custody.later.signers = Some(signers(["new1", "new2"]));
    let pending = cluster.state.custodians().succession().handover.as_ref();
    let service = conclave_core::custody::WrappedService {
        number: 1,
        ..Default::default()
    };
    custody.later.service = pending.filter(|it| it.replaces_secrets()).map(|_| service);
    "audit+2".clone_into(&mut custody.audit_verifier_key);
    let shares = vec![vec![1]; 2];
    Drawn { custody, shares }
}

/// `by` has signed `signed`, and the node proposes `drawn`.
fn draw(cluster: &mut Cluster, drawn: &Drawn, signed: &Drawn, by: &[&str]) -> Result<(), Refusal> {
    let custodians = cluster.state.custodians();
    let handover = custodians.succession().handover.as_ref().expect("proposed");
    let statement = signed.statement(handover, custodians.custody().expect("a ceremony"));
    let step = HandoverStep::DrawSigned {
        id: ID,
        drawn: Box::new(drawn.clone()),
        signatures: by.iter().map(|it| format!("{it}{statement}")).collect(),
    };
    cluster.by_node(1, Change::Handover(step)).map(drop)
}

pub(crate) fn replace_secrets(cluster: &mut Cluster) {
    let drawn = approve(cluster, proposal(), "new");
    assert_eq!(draw(cluster, &drawn, &drawn, &CUSTODIANS), Ok(()));
    for name in NEW {
        cluster.must(name, confirm_share());
    }
}

#[test]
fn only_the_present_custodians_sign_the_exact_result() {
    let mut cluster = requiring_signatures();
    let (drawn, unsigned) = (
        approve(&mut cluster, proposal(), "new"),
        Err(HandoverRefusal::Unsigned.into()),
    );
    let bare = HandoverStep::Draw {
        id: ID,
        drawn: Box::new(drawn.clone()),
    };
    assert_eq!(
        cluster.by_node(1, Change::Handover(bare)).map(drop),
        unsigned
    );
    let too_few: [&[&str]; 5] = [
        &[],
        &["dora"],
        &["dora", "dora"],
        &["new1", "new2"],
        &["dora", "emil", "junk"],
    ];
    for by in too_few {
        assert_eq!(draw(&mut cluster, &drawn, &drawn, by), unsigned, "{by:?}");
    }
    let changes: [fn(&mut Drawn); 5] = [
        |it| it.shares[0].push(2),
        |it| it.custody.check_value[0] ^= 1,
        |it| it.custody.wrapped.hsm_kek.blob[0] ^= 1,
        |it| it.custody.audit_verifier_key.push('0'),
        |it| it.custody.later.signers = Some(signers(["new1", "thief"])),
    ];
    for change in changes {
        let mut forged = drawn.clone();
        change(&mut forged);
        assert_eq!(draw(&mut cluster, &forged, &drawn, &CUSTODIANS), unsigned);
    }
    assert_eq!(draw(&mut cluster, &drawn, &drawn, &CUSTODIANS), Ok(()));

    let beginning = cluster.state.custodians().audit_keys().unwrap();
    for name in NEW {
        assert!(!cluster.state.custodians().has_signed_handovers());
        cluster.must(name, confirm_share());
    }
    // The records of the handover, and of the end of all logins, follow the last one of the old key.
    let last = cluster.state.audit().size() - 2;
    let succession = cluster.reloaded().custodians().audit_keys().unwrap();
    assert!(succession.starts_with(&beginning), "{succession}");
    assert!(
        succession.contains(&format!("\nretired {last} ")),
        "{succession}"
    );
}

#[test]
fn the_id_of_an_abandoned_handover_is_never_drawn_again() {
    let mut cluster = requiring_signatures();
    let drawn = approve(&mut cluster, proposal(), "new");
    assert_eq!(draw(&mut cluster, &drawn, &drawn, &CUSTODIANS), Ok(()));
    cluster.must("root", Change::Handover(HandoverStep::Abandon { id: ID }));
    let drawn = approve(&mut cluster, proposal(), "other");
    assert_eq!(
        draw(&mut cluster, &drawn, &drawn, &CUSTODIANS),
        Err(Refusal::Malformed(Malformation::Custody))
    );
}

#[test]
fn the_audit_key_changes_only_if_the_custodians_have_approved_this() {
    let mut cluster = requiring_signatures();
    let plain = Change::Handover(HandoverStep::Propose {
        id: ID,
        kind: HandoverKind::RotateRoot,
        threshold: 0,
        custodians: NEW.map(who).into(),
    });
    let drawn = approve(&mut cluster, plain, "new");
    assert_eq!(
        draw(&mut cluster, &drawn, &drawn, &CUSTODIANS),
        Err(Refusal::Malformed(Malformation::Custody))
    );
    let plain = cluster.state.custodians().succession().handover.clone();
    let (plain, mut replacing) = (plain.clone().unwrap(), plain.unwrap());
    replacing.later.replaces_secrets = true;
    assert_ne!(plain.digest(), replacing.digest());
}

#[test]
fn new_secrets_need_level_4_and_signatures() {
    assert_eq!(proposal().since(), Level::FOURTH);
    assert_eq!(
        Cluster::with_custody().write("root", proposal()),
        Err(HandoverRefusal::SecretsNeedSignatures.into())
    );
}

#[test]
fn an_older_cluster_requires_signatures_once_and_for_the_shares_and_regions_that_it_has() {
    let mut cluster = Cluster::with_custody();
    let mut require = |it: RequireSignatures| {
        let change = Change::RequireSignatures(Box::new(it));
        cluster.by_node(1, change).map(drop)
    };
    let right = RequireSignatures {
        set: custody().set,
        signers: signers(CUSTODIANS),
        integrity_tag: vec![7; custody().wrapped.integrity_key.tag.len()],
    };
    let changed = |change: fn(&mut RequireSignatures)| {
        let mut wrong = right.clone();
        change(&mut wrong);
        wrong
    };
    let other_shares = changed(|it| it.set = ID);
    let other_regions = changed(|it| it.signers.inherited = [sha256(b"unlinked")].into());
    let too_few_keys = changed(|it| it.signers.keys.truncate(1));
    assert_eq!(require(other_shares), Err(Refusal::Conflict));
    assert_eq!(require(other_regions), Err(Refusal::Conflict));
    assert_eq!(
        require(too_few_keys),
        Err(Refusal::Malformed(Malformation::Custody))
    );

    assert_eq!(require(right.clone()), Ok(()));
    let other_keys = changed(|it| it.signers = signers(["dora", "thief"]));
    assert_eq!(require(other_keys), Err(Refusal::Conflict));
    let state = cluster.reloaded();
    let custody = state.custodians().custody().expect("a ceremony");
    assert_eq!(custody.signers(), Some(&right.signers));
    assert_eq!(custody.wrapped.integrity_key.tag, right.integrity_tag);
}
