//! What `require` guards from level 4 on, and what its statements bind.

use crate::incidents::approvals::{enrol, suspend};
use crate::incidents::cluster::{
    Cluster, create, destroy, key, key_spec, transition, transition_of, who,
};
use crate::incidents::data_key_lives::{self, ONE};
use crate::incidents::regions::{Pair, sharing, step};
use crate::incidents::rules::add;
use crate::incidents::wrapped_keys::{import, new_key, reusable_job, version};
use conclave_core::access::{ApprovalStep, Export, ExportedTo};
use conclave_core::members::{Goal, Member, MemberChange, Membership};
use conclave_core::regions::{RegionStep, Trust};
use conclave_core::{
    Change, ClusterId, EncryptionContext, ExpectedAlias, KeySpec, KeyState, Level, LifeStep,
    LogIndex, NodeId, ProposalId, Refusal, RegionName, TimeMs, Transition, VersionNumber, Wrapped,
    sha256,
};

const WAITS: &str = "APPROVAL_NEEDED";

fn requiring(acts: &str) -> Change {
    add(&format!("require 2 of ciso,dpo,lead for {acts} on *"))
}

impl Cluster {
    fn with_approvers(mut self) -> Self {
        self.must("root", add("allow lead admin on *"));
        for name in ["ciso", "dpo"] {
            self.must("root", add(&enrol(name, name, "*")));
        }
        self
    }

    fn guarding(self, acts: &str) -> Self {
        let mut it = self.with_approvers();
        it.pass(requiring(acts));
        it
    }

    fn statement_of(&self, id: ProposalId) -> String {
        let lead = who("lead");
        let found = self.state.proposals_for(&lead).find(|it| it.0 == id);
        found.expect("it is open").1.statement.clone()
    }

    #[track_caller]
    fn shows(&mut self, change: Change, texts: &[&str]) -> ProposalId {
        let id = self.propose(change);
        let statement = self.statement_of(id);
        assert!(texts.iter().all(|it| statement.contains(it)), "{statement}");
        id
    }

    fn is_void(&mut self, id: ProposalId) -> bool {
        self.sign(id, "ciso", "ciso")
            .is_err_and(|it| it.reason() == "PROPOSAL_VOID")
    }
}

fn member(n: u64) -> Member {
    Member {
        name: format!("n{n}"),
        api: format!("kms{n}:1"),
        peer: format!("kms{n}:2"),
        ..Member::default()
    }
}

fn with_members() -> Cluster {
    let mut cluster = Cluster::with_custody();
    let members = Membership {
        voters: vec![(1..=3).map(NodeId).collect()],
        nodes: (1..=3).map(|n| (NodeId(n), member(n))).collect(),
    };
    cluster
        .state
        .apply_membership(LogIndex(0), NodeId(1), &members);
    cluster.guarding("members")
}

#[test]
fn earlier_levels_refuse_the_new_rules() {
    let mut cluster = Cluster::at(Level::THIRD).with_approvers();
    for acts in ["members", "import", "compromise"] {
        assert_eq!(cluster.refuses("lead", requiring(acts)), "ABOVE_LEVEL");
    }
    cluster.must("lead", add("deny ann members,import on *"));
}

#[test]
fn a_waiting_proposal_outlasts_the_raise_of_the_level() {
    let mut cluster = Cluster::at(Level::THIRD).joined().initialised();
    cluster.must("root", create("b/old", 7, None));
    let mut cluster = cluster.guarding("state");
    let id = cluster.propose(transition("b/old", Transition::Deactivate));
    assert!(cluster.sign(id, "ciso", "ciso").is_ok());
    cluster.must("root", Change::RaiseLevel { to: Level::FOURTH });
    assert!(cluster.sign(id, "dpo", "dpo").is_ok());
    assert_eq!(cluster.key_state("b/old"), KeyState::Deactivated);
}

#[test]
fn a_waiting_export_to_a_name_ends_with_the_raise_of_the_level() {
    let mut cluster = Cluster::at(Level::THIRD).joined().initialised();
    cluster.must("root", create("b/old", 7, None));
    cluster.must("root", create("b/wrapping", 8, None));
    let mut cluster = cluster.guarding("export");
    let export = Export {
        key: key("b/old"),
        version: VersionNumber(1),
        to: ExportedTo::Key(
            key("b/wrapping"),
            VersionNumber(1),
            EncryptionContext::default(),
        ),
    };
    let id = cluster.propose(Change::Approval(ApprovalStep::Export(export.into())));
    cluster.must("root", Change::RaiseLevel { to: Level::FOURTH });
    assert!(cluster.is_void(id));
}

#[test]
fn a_compromise_waits_and_a_suspension_does_not() {
    let data_key =
        || Change::DataKey(data_key_lives::change(ONE, Some(LifeStep::MarkCompromised)).into());
    let mut cluster = data_key_lives::cluster().guarding("compromise");
    for version in [None, Some(1)] {
        assert_eq!(
            cluster.refuses(
                "lead",
                transition_of("a/k", version, Transition::MarkCompromised)
            ),
            WAITS
        );
    }
    cluster.shows(
        data_key(),
        &[
            &format!("mark data key {ONE} as compromised"),
            "under key a/k with the id 0909",
        ],
    );
    cluster.pass(data_key());
    assert_eq!(cluster.refuses("lead", data_key()), "KEY_STATE");
    for change in [suspend(), transition("a/k", Transition::Disable)] {
        cluster.must("lead", change);
    }
    cluster.pass(transition("a/k", Transition::MarkCompromised));
    assert_eq!(cluster.key_state("a/k"), KeyState::Compromised);

    // Rules with `state` mean what they meant.
    let mut cluster = data_key_lives::cluster().guarding("state");
    for line in ["allow bob state on a", "deny root state on a"] {
        cluster.must("lead", add(line));
    }
    let compromise = || transition("a/k", Transition::MarkCompromised);
    assert_eq!(cluster.refuses("bob", compromise()), WAITS);
    assert_eq!(cluster.refuses("root", compromise()), "PERMISSION_DENIED");
    assert_eq!(cluster.refuses("bob", data_key()), "PERMISSION_DENIED");
    cluster.must("root", data_key());
}

#[test]
fn an_approved_member_is_added_by_its_requester_once() {
    let adding = |member| {
        Change::Members(MemberChange::Add {
            member,
            is_learner: true,
            replaces: None,
            force: false,
        })
    };
    let mut cluster = with_members();
    cluster.shows(adding(member(4)), &["add learner n4 at kms4:1 and kms4:2"]);
    cluster.pass(adding(member(4)));
    assert_eq!(cluster.refuses("root", adding(member(4))), WAITS);
    assert_eq!(
        cluster.refuses(
            "lead",
            adding(Member {
                peer: "evil:2".into(),
                ..member(4)
            })
        ),
        WAITS
    );
    // The second time only prints the join file.
    for _ in 0..2 {
        cluster.must("lead", adding(member(4)));
    }
    let goal = |goal| {
        Change::Members(MemberChange::SetGoal {
            nodes: [NodeId(3)].into(),
            goal,
            force: true,
        })
    };
    cluster.shows(
        goal(Goal::Learn),
        &[
            "take the vote from node 3, forced",
            "where node 3 is n3 at kms3:1",
        ],
    );
    for change in [goal(Goal::Learn), goal(Goal::Vote)] {
        cluster.pass(change.clone());
        cluster.must("lead", change);
    }
    assert_eq!(cluster.refuses("lead", goal(Goal::Learn)), WAITS);
    cluster.must(
        "lead",
        Change::Members(MemberChange::TransferLeader { to: NodeId(2) }),
    );
}

#[test]
fn a_move_shows_both_addresses_and_ends_other_proposals_about_its_node() {
    let mut cluster = with_members();
    let moving = |n| {
        Change::Members(MemberChange::Move(
            [(NodeId(3), member(n).addresses())].into(),
        ))
    };
    let other = cluster.shows(moving(8), &["move node 3 to kms8:1", "is n3 at kms3:1"]);
    cluster.pass(moving(9));
    cluster.must("lead", moving(9));
    assert!(cluster.is_void(other));
}

#[test]
fn regions_wait_and_are_named_by_their_fingerprints() {
    let pair = Pair::linked(Cluster::with_rules(&[]));
    let (mut home, mut region) = (
        pair.home.guarding("members"),
        pair.region.guarding("members"),
    );
    let name = RegionName::new("eu").unwrap();
    let link = home.state.regions().links()[&name].clone();
    let fingerprint = format!("fingerprint {}", link.id);
    let removal = |force| {
        step(RegionStep::Remove {
            name: name.clone(),
            force,
        })
    };
    home.shows(sharing("a", 2_000), &[&fingerprint, "later keys"]);
    let stale = home.shows(removal(true), &[&fingerprint]);
    let mut offer = link.offer;
    offer.region = ClusterId([4; 16]);
    let another = step(RegionStep::Add {
        name: name.clone(),
        offer,
        quota_percent: 10,
        has_credentials: true,
    });
    for change in [removal(false), another] {
        home.pass(change.clone());
        home.must("lead", change);
    }
    assert!(home.is_void(stale));

    let trust = Trust {
        authorities: vec![vec![5]],
        ..Trust::default()
    };
    let follow = step(RegionStep::Follow {
        home: ClusterId([3; 16]),
        web: vec!["evil:1".into()],
        trust,
    });
    let digest = format!(
        "authority with SHA-256 {:02x}{:02x}",
        sha256(&[5])[0],
        sha256(&[5])[1]
    );
    region.shows(follow, &["at evil:1", &digest]);
    region.shows(step(RegionStep::Leave), &["where home is cluster 0303"]);
}

#[test]
fn an_approval_of_an_import_is_for_its_material_and_its_properties() {
    let mut cluster = Cluster::with_rules(&[]).guarding("import");
    cluster.must("lead", reusable_job());
    let spec = key_spec("a/new", None);
    let asked = |id, marks| import(new_key(spec.clone(), id), marks);
    let texts = [
        "import the new key a/new, which is not exportable",
        "aes-256-gcm",
        "SHA-256 0101",
        "fingerprint 0707",
    ];
    cluster.shows(asked(8, (7, 1)), &texts);
    let takes = |it: &Cluster| {
        it.state
            .takes_material(&who("lead"), &asked(9, (7, 2)), TimeMs(0))
    };
    assert!(!takes(&cluster));
    cluster.pass(asked(8, (7, 1)));
    assert!(takes(&cluster) && cluster.state.keys().get(&spec.name).is_none());
    let lead = who("lead");
    let has_material = |(_, it): (_, &conclave_core::proposal::Proposal)| matches!(&it.write.change, Change::Import { material, .. } if material.wrapped != Wrapped::nothing());
    assert!(!cluster.state.proposals_for(&lead).any(has_material));

    let exportable = import(
        new_key(
            KeySpec {
                exportable: true,
                ..spec.clone()
            },
            9,
        ),
        (7, 1),
    );
    for (by, other) in [
        ("lead", asked(9, (6, 1))),
        ("lead", exportable),
        ("root", asked(9, (7, 1))),
    ] {
        assert_eq!(cluster.refuses(by, other), WAITS);
    }
    // A conflict keeps the approval, and a success ends it.
    assert_eq!(
        cluster.write("lead", asked(1, (7, 2))),
        Err(Refusal::Conflict)
    );
    for change in [
        asked(9, (7, 2)),
        destroy("a/new", None, 1),
        Change::ReleaseName { name: key("a/new") },
    ] {
        cluster.must("lead", change);
    }
    assert_eq!(cluster.refuses("lead", asked(10, (7, 3))), WAITS);
    cluster.shows(
        import(version(2), (7, 4)),
        &[
            "import version 2 of key a/k",
            "has the id 0101",
            "is not exportable",
        ],
    );
}

#[test]
fn a_proposal_does_not_follow_a_name_or_an_alias() {
    let alias = |target, expected| Change::SetAlias {
        alias: key("a/alias"),
        target: key(target),
        expected,
    };
    let mut cluster = Cluster::with_rules(&[]);
    cluster.must("root", alias("a/k", ExpectedAlias::Absent));
    cluster.must("root", create("a/newer", 7, None));
    let mut cluster = cluster.guarding("alias");
    let moving = || alias("a/newer", ExpectedAlias::Present);
    let id = cluster.shows(
        moving(),
        &[
            "key a/newer has the id 0707",
            "leads to key a/k with the id 0101",
        ],
    );
    let mut deleted = cluster.clone();
    deleted.pass(Change::DeleteAlias {
        alias: key("a/alias"),
    });
    assert!(deleted.is_void(id));
    for change in [
        destroy("a/newer", None, 1),
        Change::ReleaseName {
            name: key("a/newer"),
        },
        create("a/newer", 8, None),
    ] {
        cluster.must("root", change);
    }
    assert!(cluster.is_void(id));
}
