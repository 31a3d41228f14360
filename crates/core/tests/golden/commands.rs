//! Commands of every kind.

use crate::golden::values::{
    CUSTODIANS, PROOF, by, command, custody, grant, key_name, keyring, pairs, period, principal,
    record, spec, transition, wrapped, write,
};
use conclave_core::{
    Actor, Algorithm, AttemptId, AuditSequence, BatchId, Body, Change, ClusterId, Command,
    CustodyEvent, DataKeyId, DataKeyUse, EncryptionContext, ExpectedAlias, ImportJobId, ImportLife,
    ImportMethod, ImportTarget, KeyId, KeyName, KeySpec, KeyringName, Later, Level, Material,
    NewDataKey, NewImportJob, Operation, Pairs, Protection, Revision, RewrapPolicy, Rewrapped,
    Scope, SetId, TimeMs, Transition, UseBatch, UseRecord, UseRefusal, UsedKey, VersionNumber,
    WaitingPeriod,
};
use std::collections::BTreeSet;

/// One change of each kind, in an order in which most changes succeed.
pub(crate) fn changes() -> Vec<(&'static str, Change)> {
    let set = SetId([2; 16]);
    let create = |name, id, pre_active| Change::CreateKey {
        spec: spec(name, pre_active),
        id: KeyId([id; 16]),
        set,
        material: Box::new(wrapped(5).into()),
    };
    let rotate = Change::RotateKey {
        name: key_name(),
        id: KeyId([7; 16]),
        version: VersionNumber(2),
        material: Box::new(wrapped(6).into()),
    };
    let attempt = AttemptId([3; 16]);
    let accepted = CustodyEvent::ShareAccepted { set, attempt };
    let refused = CustodyEvent::ShareRefused {
        custodian: Some(principal("second")),
        reason: "SHARE_WRONG".to_owned(),
    };
    vec![
        ("init-custody", Change::InitCustody(Box::new(custody()))),
        ("share-accepted", Change::Custody(accepted)),
        ("share-refused", Change::Custody(refused)),
        (
            "unsealed",
            Change::Custody(CustodyEvent::Unsealed { set, attempt }),
        ),
        ("resumed", Change::Custody(CustodyEvent::Resumed)),
        (
            "cancelled",
            Change::Custody(CustodyEvent::Cancelled { attempt }),
        ),
        (
            "sealed",
            Change::Custody(CustodyEvent::Sealed {
                reason: "operator".to_owned(),
            }),
        ),
        ("create-key", create("payments/card-pan", 7, false)),
        ("create-key-later", create("payments/next", 8, true)),
        ("rotate-key", rotate),
        (
            "suspend-version",
            transition(Some(VersionNumber(1)), Transition::Suspend),
        ),
        ("suspend-key", transition(None, Transition::Suspend)),
        ("resume-key", transition(None, Transition::Resume)),
        ("deactivate-key", transition(None, Transition::Deactivate)),
        ("activate-key", transition(None, Transition::Activate)),
        ("grant", Change::add_rule(grant(&keyring(), "user"))),
        (
            "limit-of-uses",
            Change::add_rule(
                format!("limit * user 900/s, 9000/day on {}", keyring())
                    .parse()
                    .expect("a good rule"),
            ),
        ),
        ("revoke", Change::remove_rule(grant(&Scope::All, "admin"))),
    ]
}

pub(crate) fn set_alias(alias: &str, target: KeyName, expected: ExpectedAlias) -> Change {
    Change::SetAlias {
        alias: KeyName::new(alias).expect("a good name"),
        target,
        expected,
    }
}

/// Kinds of changes that were added later.
pub(crate) fn later_changes() -> Vec<(&'static str, Change)> {
    let set_rotation = Change::SetRotation {
        name: key_name(),
        every: Some(period()),
    };
    vec![
        ("set-rotation", set_rotation),
        (
            "compromise-version",
            transition(Some(VersionNumber(2)), Transition::MarkCompromised),
        ),
        (
            "grant-use-compromised",
            Change::add_rule(grant(&keyring(), "use-compromised")),
        ),
        (
            "create-signing-key",
            Change::CreateKey {
                spec: KeySpec {
                    algorithm: Algorithm::EcdsaP256,
                    protection: Protection::Software,
                    ..spec("payments/documents", false)
                },
                id: KeyId([9; 16]),
                set: SetId([2; 16]),
                material: Box::new(Material {
                    wrapped: wrapped(7),
                    public: Some(vec![8; 91].into_boxed_slice()),
                    later: Later::default(),
                }),
            },
        ),
        (
            "destroy-version",
            Change::ScheduleDestruction {
                name: key_name(),
                version: Some(VersionNumber(2)),
                after: WaitingPeriod::from_ms(30 * 86_400_000).expect("within its bounds"),
                unused_for_ms: Some(7 * 86_400_000),
            },
        ),
        (
            "set-rewrap",
            Change::SetRewrap {
                name: key_name(),
                policy: RewrapPolicy {
                    by_hand: true,
                    deactivate_old: true,
                },
            },
        ),
        ("request-rewrap", Change::RequestRewrap { name: key_name() }),
    ]
}

/// Changes of labels and aliases.
pub(crate) fn finding_changes() -> Vec<(&'static str, Change)> {
    let other = |name| KeyName::new(name).expect("a good name");
    let (next, old) = (other("payments/next"), other("payments/old"));
    vec![
        (
            "set-labels",
            Change::SetLabels {
                name: key_name(),
                set: Pairs::new([("tier".to_owned(), "1".to_owned())].into()).expect("small"),
                remove: BTreeSet::from(["env".to_owned()]),
            },
        ),
        (
            "create-alias",
            set_alias("payments/pan", key_name(), ExpectedAlias::Absent),
        ),
        (
            "create-other-alias",
            set_alias("payments/old", key_name(), ExpectedAlias::Absent),
        ),
        (
            "update-alias",
            set_alias("payments/pan", next, ExpectedAlias::Of(key_name())),
        ),
        ("delete-alias", Change::DeleteAlias { alias: old }),
    ]
}

/// Changes that import material, and the creation of a key for key agreement.
pub(crate) fn import_changes() -> Vec<(&'static str, Change)> {
    vec![
        (
            "create-import-job",
            Change::CreateImportJob(Box::new(NewImportJob {
                id: ImportJobId([12; 16]),
                keyring: KeyringName::new("payments").expect("a good name"),
                method: ImportMethod::RsaOaep3072Sha256Aes256,
                lives: ImportLife::from_ms(7 * 86_400_000).expect("within its bounds"),
                set: SetId([2; 16]),
                wrapped: wrapped(8),
                public: vec![9; 400].into(),
                protection: Protection::Software,
                later: Later::default(),
            })),
        ),
        (
            "import-key",
            Change::Import {
                job: ImportJobId([12; 16]),
                target: ImportTarget::Key {
                    spec: KeySpec {
                        exportable: true,
                        protection: Protection::Software,
                        ..spec("payments/ours", false)
                    },
                    id: KeyId([13; 16]),
                    set: SetId([2; 16]),
                },
                material: Box::new(wrapped(10).into()),
                digest: [14; 32],
            },
        ),
        (
            "import-version",
            Change::Import {
                job: ImportJobId([12; 16]),
                target: ImportTarget::Version {
                    name: key_name(),
                    id: KeyId([7; 16]),
                    version: VersionNumber(3),
                },
                material: Box::new(wrapped(11).into()),
                digest: [15; 32],
            },
        ),
        (
            "create-agreement-key",
            Change::CreateKey {
                spec: KeySpec {
                    algorithm: Algorithm::EcdhP256,
                    protection: Protection::Hsm,
                    ..spec("payments/partners", false)
                },
                id: KeyId([10; 16]),
                set: SetId([2; 16]),
                material: Box::new(Material {
                    wrapped: wrapped(9),
                    public: Some(vec![10; 91].into_boxed_slice()),
                    later: Later::default(),
                }),
            },
        ),
    ]
}

pub(crate) fn batch(sequence: u64, records: Vec<UseRecord>) -> Body {
    let incarnation = 77;
    let id = BatchId {
        incarnation,
        sequence,
    };
    Body::Uses(UseBatch::new(id, records))
}

/// One command of each kind, with all changes above.
pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let form = Body::Form {
        cluster: ClusterId([1; 16]),
        admins: vec![principal("root"), principal("second")],
    };
    let mut all = vec![("form", command(form))];
    let changes = [
        changes(),
        later_changes(),
        import_changes(),
        finding_changes(),
    ]
    .concat();
    for (name, custodian) in ["join-custody", "join-custody-too"]
        .into_iter()
        .zip(CUSTODIANS)
    {
        let recipient = format!("age1{custodian}");
        let join = Change::JoinCustody { recipient };
        all.push((name, write(97, by(custodian), join)));
    }
    for (n, (name, change)) in (1..).zip(changes) {
        all.push((name, write(n, by("root"), change)));
        if name != "init-custody" {
            continue;
        }
        for (name, custodian) in ["confirm-share", "confirm-share-too"]
            .into_iter()
            .zip(CUSTODIANS)
        {
            let (set, proof) = (SetId([2; 16]), PROOF);
            let confirm = Change::ConfirmShare { set, proof };
            all.push((name, write(98, by(custodian), confirm)));
        }
    }
    let node_event = Change::Custody(CustodyEvent::Resumed);
    all.push(("by-node", write(90, Actor::Node, node_event)));
    let refusal = Some(UseRefusal::KeyState);
    all.push((
        "uses",
        command(batch(0, vec![record(3, None), record(0, refusal)])),
    ));
    let random = UseRecord {
        operation: Operation::GenerateRandom,
        key: None,
        destination: None,
        data_key: None,
        context: EncryptionContext::default(),
        destination_context: EncryptionContext::default(),
        aad_replaced: false,
        ..record(0, None)
    };
    all.push(("uses-random", command(batch(1, vec![random]))));
    all.push(("tick", command(Body::Tick)));
    let uses = data_key_uses();
    all.push(("uses-counted", command(batch(2, uses))));
    let later = Command {
        time: TimeMs(1_700_000_000_000 + 30 * 86_400_000),
        ..command(Body::Tick)
    };
    all.push(("tick-that-destroys", later));
    let destroyed = Revision(u64::try_from(all.len()).expect("few"));
    all.extend(last_commands(destroyed));
    let refused = Change::DeleteAlias { alias: key_name() };
    let Body::Write(first) = write(99, by("ann"), refused).body else {
        unreachable!("a write")
    };
    all.push(("refused-writes", command(Body::Refused { first, count: 7 })));
    all.extend(cluster_commands());
    all
}

/// Commands about the cluster itself that were added later.
pub(crate) fn cluster_commands() -> Vec<(&'static str, Command)> {
    let raise = Change::RaiseLevel {
        to: Level::FIRST.next(),
    };
    let forget = Change::ForgetPersonalData {
        records: [1, 2].map(AuditSequence).into(),
    };
    vec![
        ("compare", command(Body::Compare)),
        ("raise-level", write(100, by("root"), raise)),
        ("forget-personal-data", write(101, by("root"), forget)),
    ]
}

/// Commands for the time when most earlier requests are forgotten.
pub(crate) fn last_commands(destroyed: Revision) -> Vec<(&'static str, Command)> {
    let root = || by("root");
    let mut all = Vec::new();
    let erased = Change::Erased { through: destroyed };
    let rewrapped = Change::RewrapDataKeys {
        name: key_name(),
        id: KeyId([7; 16]),
        to: VersionNumber(2),
        items: vec![Rewrapped {
            id: DataKeyId([8; 16]),
            from: VersionNumber(1),
            wrapped: vec![9; 20].into(),
        }],
    };
    all.push(("rewrap-data-keys", write(93, Actor::Node, rewrapped)));
    let id = DataKeyId([11; 16]);
    all.push((
        "delete-data-key",
        write(94, root(), Change::DeleteDataKey { id }),
    ));
    all.push(("erased", write(91, Actor::Node, erased)));
    let left = Change::CreateImportJob(Box::new(NewImportJob {
        id: ImportJobId([16; 16]),
        keyring: KeyringName::new("payments").expect("a good name"),
        method: ImportMethod::RsaOaep4096Sha256Aes256,
        lives: ImportLife::from_ms(600_000).expect("within its bounds"),
        set: SetId([2; 16]),
        wrapped: wrapped(12),
        public: vec![9; 400].into(),
        protection: Protection::Software,
        later: Later::default(),
    }));
    all.push(("create-another-import-job", write(95, root(), left)));
    // By now, the earlier requests are forgotten.
    let remembered = Change::add_rule(grant(&keyring(), "admin"));
    all.push(("grant-admin", write(92, root(), remembered)));
    let agreement = UseRecord {
        operation: Operation::DeriveSharedSecret,
        ..record(0, Some(UseRefusal::PublicKeyInvalid))
    };
    all.push(("uses-agreement", command(batch(3, vec![agreement]))));
    let inside = Change::CreateImportJob(Box::new(NewImportJob {
        id: ImportJobId([17; 16]),
        keyring: KeyringName::new("payments").expect("a good name"),
        method: ImportMethod::RsaOaep3072Sha1Aes256,
        lives: ImportLife::from_ms(600_000).expect("within its bounds"),
        set: SetId([2; 16]),
        wrapped: wrapped(13),
        public: vec![9; 400].into(),
        protection: Protection::Hsm,
        later: Later::default(),
    }));
    all.push(("create-hsm-import-job", write(96, root(), inside)));
    all.push(("correct-time", write(97, root(), Change::CorrectTime)));
    all
}

/// One use of each kind that concerns data keys, after one that has nothing to do with them.
pub(crate) fn data_key_uses() -> Vec<UseRecord> {
    let new = |id| {
        Some(Box::new(DataKeyUse::Register(NewDataKey {
            id: DataKeyId([id; 16]),
            wrapped: vec![id; 134].into(),
            labels: pairs(),
            later: Later::default(),
        })))
    };
    let registered = |id| UseRecord {
        operation: Operation::GenerateDataKey,
        data_key: new(id),
        count: 1,
        ..counted()
    };
    let (id, revision) = (DataKeyId([10; 16]), Revision(0));
    let of = UseRecord {
        operation: Operation::DecryptDataKey,
        data_key: Some(Box::new(DataKeyUse::Of { id, revision })),
        ..counted()
    };
    vec![counted(), registered(10), registered(11), of]
}

/// A use with the revisions that the state has by then, so that the use is recorded.
pub(crate) fn counted() -> UseRecord {
    let used = UsedKey {
        revision: Revision(43),
        alias: Some(KeyName::new("payments/pan").expect("a good name")),
        access_revision: Revision(26),
        ..record(0, None).key.expect("it has one")
    };
    UseRecord {
        key: Some(used),
        destination: None,
        ..record(0, None)
    }
}
