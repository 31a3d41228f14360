//! Commands that change the members and the custody.

use crate::golden::values::{CUSTODIANS, PROOF, by, custody, key_name, principal, wrapped, write};
use conclave_core::audit::Reach;
use conclave_core::custody::{Backup, BackupStep, Drawn, HandoverKind, HandoverStep};
use conclave_core::members::{Addresses, Goal, Member, MemberChange, Moved};
use conclave_core::places::{BackupJob, Destination, Leftover, Look, RepositoryErasure, Retention};
use conclave_core::refusal::{HandoverRefusal, MemberRefusal};
use conclave_core::{
    Actor, Body, Change, Command, DiskId, JobId, KekNumber, KeyId, KeyName, Later, LogIndex,
    NodeId, Permission, PlaceId, Refusal, Revision, SetId, TimeMs, VersionNumber,
};

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let members = members()
        .into_iter()
        .map(|(name, actor, it)| (name, actor, Change::Members(it)));
    let archived = Change::Archived(Reach {
        archived: 300,
        expired: 2,
    });
    let all = members.chain(handovers()).chain(backups()).zip(110..);
    all.map(|((name, actor, change), request)| (name, write(request, actor, change)))
        .chain(crate::golden::rules::commands())
        .chain(crate::golden::rules::logins())
        .chain([("confirm-archive", write(250, Actor::Node, archived))])
        .collect()
}

pub(crate) fn planned_repositories() -> [(&'static str, Command); 3] {
    let to = Destination {
        name: "s3://backups/kms".to_owned(),
        repository: Some(PlaceId([7; 16])),
        has_older_backups: true,
        later: Later::default(),
    };
    let look = Look {
        location: to.name.clone(),
        at: TimeMs(7_000),
        newest: Some(Backup::default()),
        undo_ms: 5_000,
        ..Look::default()
    };
    let job = Box::new(BackupJob {
        repository: to.repository,
        later: Later(Some(look)),
        ..BackupJob::default()
    });
    let erased = RepositoryErasure {
        repository: to.clone(),
        through: Revision(90),
        left: Vec::new(),
        later: Later(Retention {
            oldest_records: 3,
            observed_at: TimeMs(7_000),
            is_unknown: true,
            is_erasing: true,
        }),
    };
    let step = |step| write(252, by("root"), Change::Backup(step));
    let id = JobId([8; 16]);
    [
        ("look", Command::new(NodeId(2), Body::BackupJob { id, job })),
        ("dated-erasure", step(BackupStep::Erased(Box::new(erased)))),
        ("give-up", step(BackupStep::GiveUp(Box::new(to)))),
    ]
}

pub(crate) fn backup_jobs() -> [(&'static str, Command); 4] {
    let (repository, later) = (Some(PlaceId([7; 16])), Later::default());
    let to = Destination {
        name: "s3://backups/kms".to_owned(),
        repository,
        has_older_backups: true,
        later,
    };
    let job = BackupJob {
        machine: "kms1".to_owned(),
        place: to.name.clone(),
        repository,
        takes_turns: true,
        problem: "it is full".to_owned(),
        erases_after_ms: Some(5_000),
        lease_ms: 40_000,
        ..BackupJob::default()
    };
    let erased = RepositoryErasure {
        repository: to.clone(),
        through: Revision(90),
        left: vec![Leftover {
            first: Revision(40),
            last: Revision(50),
            locked_until: Some(TimeMs(6_000)),
        }],
        later: Later::default(),
    };
    let (id, job) = (JobId([8; 16]), Box::new(job));
    let step = |it| write(251, by("root"), Change::Backup(it));
    [
        ("take-backup-to", step(BackupStep::TakeTo(Box::new(to)))),
        ("read-backup-identity", step(BackupStep::ReadIdentity)),
        ("erase-backups", step(BackupStep::Erased(Box::new(erased)))),
        (
            "backup-job",
            Command::new(NodeId(2), Body::BackupJob { id, job }),
        ),
    ]
}

fn members() -> Vec<(&'static str, Actor, MemberChange)> {
    let member = Member {
        name: "n".into(),
        api: "a:1".into(),
        peer: "p:1".into(),
        ..Member::default()
    };
    let node = NodeId(300);
    vec![
        (
            "add-member",
            by("root"),
            MemberChange::Add {
                member,
                is_learner: false,
                replaces: None,
                force: true,
            },
        ),
        (
            "claim-seat",
            Actor::Node,
            MemberChange::Claim {
                node,
                disk: DiskId([1; 16]),
            },
        ),
        (
            "set-goal",
            by("root"),
            MemberChange::SetGoal {
                nodes: [node].into(),
                goal: Goal::Leave,
                force: false,
            },
        ),
        (
            "transfer-leader",
            by("root"),
            MemberChange::TransferLeader { to: node },
        ),
    ]
}

/// A move, and what it adds to a seat.
pub(crate) fn moved() -> (Command, Later<Moved>) {
    let at = |host: &str| Addresses {
        api: format!("{host}:1"),
        peer: format!("{host}:2"),
    };
    let change = MemberChange::Move([(NodeId(300), at("b"))].into());
    let moved = Moved {
        moves: 1,
        first: Some(at("a")),
        ..Moved::default()
    };
    (
        write(251, by("root"), Change::Members(change)),
        Later(moved),
    )
}

type Asked = (&'static str, Actor, Change);

fn backups() -> [Asked; 2] {
    let backup = Backup {
        index: LogIndex(7),
        time: TimeMs(8),
        set: SetId([9; 16]),
        ..Backup::default()
    };
    [
        ("take-backup", BackupStep::Take),
        ("confirm-backup", BackupStep::Confirm(backup)),
    ]
    .map(|(name, step)| (name, by("root"), Change::Backup(step)))
}

fn step(name: &'static str, actor: Actor, step: HandoverStep) -> Asked {
    (name, actor, Change::Handover(step))
}

/// The steps up to the drawn custody.
fn handover(kind: HandoverKind, id: SetId) -> Vec<Asked> {
    let mut all = vec![step(
        "propose-handover",
        by("root"),
        HandoverStep::Propose {
            id,
            kind,
            threshold: 0,
            custodians: [].into(),
        },
    )];
    let mut drawn = Box::new(Drawn {
        custody: custody(),
        shares: Vec::new(),
    });
    for custodian in &mut drawn.custody.custodians {
        if kind == HandoverKind::Reshare {
            let recipient = format!("age1{id}");
            custodian.recipient.clone_from(&recipient);
            drawn.custody.set = id;
            drawn.shares.push(PROOF.to_vec());
            all.push((
                "join-handover",
                by(custodian.name.as_str()),
                Change::JoinCustody { recipient },
            ));
        } else {
            custodian.confirmed = true;
            drawn.custody.wrapped.software_kek.kek = KekNumber(4);
            drawn.custody.later.old_kek = Some(wrapped(2));
        }
    }
    all.extend(
        CUSTODIANS.map(|name| step("approve-handover", by(name), HandoverStep::Approve { id })),
    );
    all.push(step(
        "draw-handover",
        Actor::Node,
        HandoverStep::Draw { id, drawn },
    ));
    all
}

fn handovers() -> Vec<Asked> {
    let (id, kek, custodian) = (SetId([7; 16]), KekNumber(4), principal("second"));
    let rewrap = HandoverStep::Rewrap(vec![(KeyId([7; 16]), VersionNumber(1), wrapped(5))]);
    [
        handover(HandoverKind::Reshare, id),
        vec![step(
            "abandon-handover",
            by("root"),
            HandoverStep::Abandon { id },
        )],
        handover(HandoverKind::RotateKek, SetId([8; 16])),
        handover(HandoverKind::Reshare, SetId([9; 16])),
        vec![
            step(
                "drop-old-kek",
                Actor::Node,
                HandoverStep::DropOldKek { kek },
            ),
            step(
                "node-renewed",
                Actor::Node,
                HandoverStep::NodeRenewed { kek },
            ),
            step("rewrap-versions", Actor::Node, rewrap),
            step(
                "declare-lost",
                by("root"),
                HandoverStep::DeclareLost { custodian },
            ),
            step(
                "discard-share",
                by("root"),
                HandoverStep::Discard { set: id },
            ),
        ],
    ]
    .concat()
}

/// The last variants, so that nobody inserts one before them.
pub(crate) fn refusals() -> [Refusal; 5] {
    [
        Refusal::PermissionDenied(Permission::ChangeCustody.into()),
        MemberRefusal::Claimed(NodeId(300)).into(),
        HandoverRefusal::TooMany.into(),
        conclave_core::refusal::ApprovalRefusal::Twice.into(),
        Refusal::NameCase(
            KeyName::new("payments/Card-PAN").expect("a good name"),
            key_name(),
        ),
    ]
}
