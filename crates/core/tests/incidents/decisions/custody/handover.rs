//! What a handover may propose and generate, and when the new KEK takes over.

use super::load;
use crate::incidents::cluster::{CUSTODIANS, Cluster, PROOF, create, custody, who, wrapped};
use crate::incidents::handover::{ID, KEK, NEW, by_node, confirm_share, drawn, proposed};
use conclave_core::custody::HandoverKind::{self, Reshare, RotateKek, RotateRoot};
use conclave_core::custody::{Drawn, HandoverStep};
use conclave_core::limits::{OLD_SETS_MAX, REWRAPS_PER_COMMAND_MAX};
use conclave_core::members::{Member, Membership};
use conclave_core::refusal::HandoverRefusal;
use conclave_core::{
    Change, KeyId, LogIndex, NodeId, Refusal, Revision, Table, VersionNumber, Wrapped, sha256,
};

fn propose(kind: HandoverKind, threshold: u8, custodians: usize) -> Change {
    let custodians = (0..custodians).map(|n| who(&format!("c{n}"))).collect();
    Change::Handover(HandoverStep::Propose {
        id: ID,
        kind,
        threshold,
        custodians,
    })
}

/// The root key was rotated, and no node has the new KEK yet.
fn renewing() -> Cluster {
    let mut cluster = drawn();
    for name in NEW {
        cluster.must(name, confirm_share());
    }
    cluster
}

fn rewrap(count: usize) -> HandoverStep {
    let new = Wrapped {
        kek: KEK,
        ..wrapped()
    };
    HandoverStep::Rewrap(vec![(KeyId([1; 16]), VersionNumber(1), new); count])
}

#[test]
fn a_proposal_needs_a_possible_quorum_and_a_new_kek_keeps_the_shares() {
    let cluster = Cluster::with_custody();
    for (kind, threshold, custodians, is_valid) in [
        (Reshare, 1, 3, false),
        (Reshare, 3, 3, true),
        (Reshare, 4, 3, false),
        (Reshare, 2, 255, true),
        (Reshare, 2, 256, false),
        (RotateKek, 0, 0, true),
        (RotateKek, 2, 0, false),
        (RotateKek, 0, 2, false),
    ] {
        let answer = cluster
            .clone()
            .write("root", propose(kind, threshold, custodians));
        let reason = answer.err().map(|refusal| refusal.reason().as_str());
        let expected = (!is_valid).then_some("MALFORMED");
        assert_eq!(reason, expected, "{kind:?}, {threshold} of {custodians}");
    }
}

#[test]
fn only_the_kek_can_be_rotated_without_room_for_another_old_set() {
    let mut cluster = drawn();
    cluster.must("root", Change::Handover(HandoverStep::Abandon { id: ID }));
    let mut succession = cluster.state.custodians().succession().clone();
    succession.old_sets = vec![succession.old_sets[0].clone(); OLD_SETS_MAX];
    let mut rows = cluster.rows();
    let row = rows
        .get_mut(&(Table::Custody, b"succession".into()))
        .unwrap();
    let format = row[0];
    *row = postcard::to_vec(&(format, succession)).unwrap();
    cluster.state = load(rows).unwrap();

    for kind in [Reshare, RotateRoot] {
        let answer = cluster.write("root", propose(kind, 0, 0));
        assert_eq!(answer, Err(HandoverRefusal::TooMany.into()));
    }
    cluster.must("root", propose(RotateKek, 0, 0));
}

/// docs/reference/messages.md tells clients how to compute it.
#[test]
fn the_digest_of_a_handover_is_as_documented() {
    let parts: [&[u8]; 8] = [
        b"conclave/1/handover",
        &ID.0,
        b"rotate-root",
        &[0, 0, 0, 2],
        b"dora",
        b"age1newdora",
        b"fritz",
        b"age1newfritz",
    ];
    let state = proposed().0.state;
    let handover = state.custodians().succession().handover.as_ref().unwrap();
    assert_eq!(handover.digest(), sha256(&parts.map(sha256).concat()));
}

#[test]
fn a_handover_lets_only_its_custodians_confirm_and_only_its_shares() {
    let mut cluster = drawn();
    for (by, set) in [("fritz", custody().set), ("stranger", ID)] {
        let answer = cluster.write(by, Change::ConfirmShare { set, proof: PROOF });
        assert!(matches!(answer, Err(Refusal::PermissionDenied(_))), "{by}");
    }
}

#[test]
fn a_rotation_of_the_kek_brings_a_newer_kek_and_keeps_the_old_kek_and_the_shares() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", propose(RotateKek, 0, 0));
    for name in CUSTODIANS {
        cluster.must(name, Change::Handover(HandoverStep::Approve { id: ID }));
    }
    let mut custody = cluster.state.custody().unwrap().clone();
    (custody.later.old_kek, custody.wrapped.software_kek.kek) = (Some(wrapped()), KEK);
    let mut draw = |damage: fn(&mut Drawn)| {
        let (custody, shares) = (custody.clone(), Vec::new());
        let mut drawn = Box::new(Drawn { custody, shares });
        damage(&mut drawn);
        by_node(&mut cluster, HandoverStep::Draw { id: ID, drawn })
    };
    let answers = [
        draw(|new| new.shares.push(vec![1])),
        draw(|new| new.custody.set = ID),
        draw(|new| new.custody.wrapped.software_kek = wrapped()),
        draw(|new| new.custody.later.old_kek = None),
        draw(|new| new.custody.later.old_kek.as_mut().unwrap().kek = KEK),
        draw(|new| new.custody.later.old_kek.as_mut().unwrap().blob.clear()),
    ];
    assert_eq!(answers, [Err("MALFORMED"); 6]);
    assert_eq!(draw(|_| ()), Ok(()));
}

#[test]
fn the_new_kek_wraps_once_all_members_but_tiebreakers_have_it() {
    let member = |id| {
        (
            NodeId(id),
            Member {
                is_tiebreaker: id == 3,
                ..Member::default()
            },
        )
    };
    let members = Membership {
        voters: vec![[1, 2, 3].map(NodeId).into()],
        nodes: [1, 2, 3].map(member).into(),
    };
    let mut cluster = renewing();
    cluster
        .state
        .apply_membership(LogIndex(0), NodeId(1), &members);
    for (node, awaited, kek) in [(1, Some(NodeId(2)), wrapped().kek), (2, None, KEK)] {
        let renewed = Change::Handover(HandoverStep::NodeRenewed { kek: KEK });
        cluster.by_node(node, renewed).unwrap();
        assert!(cluster.state.unrenewed().into_iter().eq(awaited));
        assert_eq!(cluster.state.custodians().wrapping_kek(), Some(kek));
    }
}

#[test]
fn one_command_rewraps_a_bounded_number_of_versions() {
    let mut cluster = renewing();
    by_node(&mut cluster, HandoverStep::NodeRenewed { kek: KEK }).unwrap();
    let answers = [1, 0].map(|more| by_node(&mut cluster, rewrap(REWRAPS_PER_COMMAND_MAX + more)));
    assert_eq!(answers, [Err("MALFORMED"), Ok(())]);
}

#[test]
fn a_complete_rotation_takes_new_keys_and_covers_only_destructions_before_its_proposal() {
    let mut cluster = renewing();
    for step in [
        HandoverStep::NodeRenewed { kek: KEK },
        rewrap(1),
        HandoverStep::DropOldKek { kek: KEK },
    ] {
        by_node(&mut cluster, step).unwrap();
    }
    let mut creation = create("a/new", 2, None);
    if let Change::CreateKey { material, .. } = &mut creation {
        material.wrapped.kek = KEK;
    }
    cluster.must("root", creation);

    let state = cluster.state;
    let proposal = state.custodians().succession().old_sets[0]
        .root_replaced
        .unwrap();
    assert_eq!(state.sets_that_open(Revision(proposal.0 - 1)).len(), 1);
    assert!(state.sets_that_open(proposal).is_empty());
}

#[test]
fn a_restore_abandons_a_handover_again() {
    let mut old = drawn();
    let mut new = old.backup();
    old.must("root", Change::Handover(HandoverStep::Abandon { id: ID }));
    new.restore(&mut old, None);
    assert_eq!(new.state.custodians(), old.state.custodians());
}

#[test]
fn a_handover_without_its_custody_does_not_load() {
    let mut rows = drawn().rows();
    rows.remove(&(Table::Custody, b"custody".into())).unwrap();
    assert!(load(rows).is_err());
}
