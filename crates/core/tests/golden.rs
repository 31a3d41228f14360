//! Tests that everything that is stored or sent keeps its bytes. In a rolling upgrade, new nodes read what older nodes wrote.
//!
//! Set `CONCLAVE_REWRITE_GOLDEN=1` to write the files again. Never do this for a format that was released.

use conclave_core::{
    Action, Actor, Algorithm, AttemptId, AuditOutcome, AuditRecord, AuditSequence, Authentication,
    BatchId, Body, Change, ClusterId, Command, CreatedKey, Custodian, Custody, CustodyEvent,
    DataKeyId, DataKeyUse, EncryptionContext, ExpectedAlias, Generation, Grant, ImportJobId,
    ImportLife, ImportMethod, ImportTarget, KekNumber, KeyId, KeyName, KeySpec, KeyState,
    KeyringName, Later, Level, LogIndex, Material, Missing, NewDataKey, NewImportJob, NodeId,
    Operation, Outcome, Pairs, PrincipalName, Protection, Purpose, Refusal, RequestId, Revision,
    RewrapPolicy, Rewrapped, Role, RootWrapped, RotationPeriod, Scope, SetId, State, Table, TimeMs,
    Transition, UseBatch, UseRecord, UseRefusal, UsedKey, Verdict, VersionNumber, WaitingPeriod,
    Wrapped, Write, Written,
    outcome::{LimitedThing, Malformation, SharedThing},
};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Checks that a file has exactly the `written` records, and returns the bytes of its records. Each line has a name and the bytes.
fn golden(file: &str, written: &[(String, Vec<u8>)]) -> Vec<Vec<u8>> {
    // Relative to the package, where tests run, because a test that was built in one clone may run in another.
    let path = PathBuf::from("tests/golden").join(file);
    let lines = written
        .iter()
        .map(|(name, bytes)| format!("{name} {}\n", hex::encode(bytes)));
    if std::env::var("CONCLAVE_REWRITE_GOLDEN").is_ok_and(|it| it == "1") {
        std::fs::write(&path, lines.clone().collect::<String>()).expect("the tree is writable");
    }
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    assert_eq!(text.lines().count(), written.len(), "records in {file}");
    let read = text.lines().zip(lines).map(|(golden, written)| {
        assert_eq!(written.trim_end(), golden, "{file}");
        let (_, bytes) = golden.split_once(' ').expect("a name and bytes");
        hex::decode(bytes).expect("golden files are hexadecimal")
    });
    read.collect()
}

fn principal(name: &str) -> PrincipalName {
    PrincipalName::new(name).expect("a good name")
}

fn key_name() -> KeyName {
    KeyName::new("payments/card-pan").expect("a good name")
}

fn pairs() -> Pairs {
    let pairs = [("env", "prod"), ("team", "cards")];
    Pairs::new(pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).into()).expect("small")
}

fn wrapped(fill: u8) -> Wrapped {
    Wrapped {
        kek: KekNumber(3),
        blob: vec![fill; 40],
        tag: vec![fill; 32],
    }
}

fn spec(name: &str, pre_active: bool) -> KeySpec {
    KeySpec {
        name: KeyName::new(name).expect("a good name"),
        algorithm: Algorithm::Aes256Gcm,
        protection: Protection::Hsm,
        labels: pairs(),
        pre_active,
        activate_at: pre_active.then_some(TimeMs(1_700_000_900_000)),
        rotate_every: pre_active.then(period),
        rewrap: RewrapPolicy::default(),
        exportable: false,
        later: Later::default(),
    }
}

fn period() -> RotationPeriod {
    RotationPeriod::from_ms(90 * 86_400_000).expect("within its bounds")
}

fn grant(scope: Scope, role: Role) -> Grant {
    Grant {
        principal: principal("ann"),
        scope,
        role,
    }
}

fn keyring() -> Scope {
    Scope::Keyring(KeyringName::new("payments").expect("a good name"))
}

/// Both are also admins.
const CUSTODIANS: [&str; 2] = ["root", "second"];
const PROOF: [u8; 32] = [6; 32];

fn custody() -> Custody {
    let custodian = |name| Custodian::new(principal(name), format!("age1{name}"), &PROOF);
    Custody {
        set: SetId([2; 16]),
        generation: Generation(1),
        threshold: 2,
        custodians: CUSTODIANS.map(custodian).into(),
        check_value: [4; 32],
        wrapped: RootWrapped {
            hsm_kek: wrapped(1),
            software_kek: wrapped(2),
            integrity_key: wrapped(3),
            audit_signing_key: wrapped(4),
        },
        audit_verifier_key: "audit.example+1a2b3c4d+key".to_owned(),
        later: Later::default(),
    }
}

fn record(revision: u64, refusal: Option<UseRefusal>) -> UseRecord {
    let used = UsedKey {
        name: key_name(),
        id: Some(KeyId([7; 16])),
        version: Some(VersionNumber(1)),
        revision: Revision(revision),
        alias: None,
        access_revision: Revision(1),
    };
    UseRecord {
        request: RequestId([9; 16]),
        attempt: 2,
        principal: principal("ann"),
        source: "192.0.2.7:4711".to_owned(),
        operation: Operation::ReEncrypt,
        key: Some(used.clone()),
        destination: Some(used),
        data_key: None,
        context: pairs(),
        destination_context: pairs(),
        aad_replaced: true,
        count: 3,
        refusal,
        later: Later::default(),
        authentication: Authentication::Certificate([1; 32]),
        exported_to: None,
    }
}

fn by(name: &str) -> Actor {
    Actor::Principal(principal(name), Authentication::Certificate([1; 32]))
}

fn command(body: Body) -> Command {
    Command {
        node: NodeId(2),
        time: TimeMs(1_700_000_000_000),
        seed: [3; 32],
        body,
    }
}

fn write(request: u8, actor: Actor, change: Change) -> Command {
    let source = "192.0.2.7:4711".to_owned();
    let request = RequestId([request; 16]);
    command(Body::Write(Write {
        request,
        attempt: 1,
        actor,
        source,
        change,
        later: Later::default(),
    }))
}

fn transition(version: Option<VersionNumber>, transition: Transition) -> Change {
    Change::Transition {
        name: key_name(),
        version,
        transition,
    }
}

/// One change of each kind, in an order in which most changes succeed.
fn changes() -> Vec<(&'static str, Change)> {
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
        ("grant", Change::Grant(grant(keyring(), Role::User))),
        (
            "grant-operator",
            Change::Grant(grant(keyring(), Role::Operator)),
        ),
        ("revoke", Change::Revoke(grant(Scope::All, Role::Admin))),
    ]
}

fn set_alias(alias: &str, target: KeyName, expected: ExpectedAlias) -> Change {
    Change::SetAlias {
        alias: KeyName::new(alias).expect("a good name"),
        target,
        expected,
    }
}

/// Kinds of changes that were added later.
fn later_changes() -> Vec<(&'static str, Change)> {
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
            Change::Grant(grant(keyring(), Role::UseCompromised)),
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
fn finding_changes() -> Vec<(&'static str, Change)> {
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
fn import_changes() -> Vec<(&'static str, Change)> {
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

fn batch(sequence: u64, records: Vec<UseRecord>) -> Body {
    let incarnation = 77;
    let id = BatchId {
        incarnation,
        sequence,
    };
    Body::Uses(UseBatch { id, records })
}

/// One command of each kind, with all changes above.
fn commands() -> Vec<(&'static str, Command)> {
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
fn cluster_commands() -> Vec<(&'static str, Command)> {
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
fn last_commands(destroyed: Revision) -> Vec<(&'static str, Command)> {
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
    let remembered = Change::Grant(grant(keyring(), Role::Admin));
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
fn data_key_uses() -> Vec<UseRecord> {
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
fn counted() -> UseRecord {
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

#[test]
fn commands_are_read_and_written_as_before() {
    let all = commands();
    let written = all
        .iter()
        .map(|(name, command)| ((*name).to_owned(), command.encode()));
    let read = golden("commands.txt", &written.collect::<Vec<_>>());
    for (bytes, (name, command)) in read.into_iter().zip(all) {
        assert_eq!(Command::decode(&bytes), Ok(command), "{name}");
    }
}

fn refusals() -> Vec<Refusal> {
    let (name, version) = (key_name(), VersionNumber(9));
    let state = KeyState::Suspended;
    let mut all = vec![
        Refusal::NotFormed,
        Refusal::KeyNotFound(name.clone()),
        Refusal::KeyExists(name.clone()),
        Refusal::VersionNotFound {
            name: name.clone(),
            version,
        },
        Refusal::WrongState {
            what: "key payments/card-pan".to_owned(),
            from: KeyState::PreActive,
            transition: Transition::Deactivate,
        },
        Refusal::NotRotatable { name, state },
        Refusal::Conflict,
        Refusal::CustodySettled,
        Refusal::NoCustody,
        Refusal::StaleSet,
        Refusal::LastAdmin,
        Refusal::RequestReused,
    ];
    all.extend(
        [
            Action::CreateKey,
            Action::RotateKey,
            Action::ChangeState,
            Action::ManageAccess,
            Action::InitCustody,
            Action::Seal,
            Action::Unseal,
        ]
        .map(Refusal::PermissionDenied),
    );
    all.extend(
        [LimitedThing::Versions, LimitedThing::Grants]
            .map(|what| Refusal::LimitReached { what, max: 10_000 }),
    );
    all.extend(
        [
            Malformation::Wrapped,
            Malformation::Custody,
            Malformation::Text,
            Malformation::ActivationDate,
            Malformation::AlgorithmProtection,
        ]
        .map(Refusal::Malformed),
    );
    all.extend(later_refusals());
    all
}

fn later_refusals() -> Vec<Refusal> {
    vec![
        Refusal::Malformed(Malformation::Transition),
        Refusal::PermissionDenied(Action::DestroyKey),
        Refusal::RecentlyUsed {
            what: "key payments/card-pan".to_owned(),
            ago_ms: 86_400_000,
            unused_for_ms: 7 * 86_400_000,
        },
        Refusal::DataKeysLeft {
            what: "key payments/card-pan".to_owned(),
            count: 20_000,
        },
        Refusal::DataKeyNotFound(DataKeyId([10; 16])),
        Refusal::Destroyed(key_name()),
        Refusal::PermissionDenied(Action::DeleteDataKey),
        Refusal::ImportJobNotFound(ImportJobId([12; 16])),
        Refusal::ImportJobExpired {
            id: ImportJobId([12; 16]),
            at: TimeMs(1_700_000_000_000),
        },
        Refusal::ImportJobUsed(ImportJobId([12; 16])),
        Refusal::ImportJobElsewhere {
            id: ImportJobId([12; 16]),
            keyring: KeyringName::new("payments").expect("a good name"),
        },
        Refusal::PermissionDenied(Action::ImportKey),
        Refusal::Malformed(Malformation::Exportable),
    ]
}

fn full_keyrings() -> Vec<Refusal> {
    let full = |what| Refusal::KeyringFull {
        keyring: KeyringName::new("payments").expect("a good name"),
        what,
        held: 500,
        free: 400,
    };
    let things = [
        SharedThing::Keys,
        SharedThing::Versions,
        SharedThing::DataKeys,
        SharedThing::Aliases,
        SharedThing::ImportJobs,
        SharedThing::Grants,
        SharedThing::Memory,
    ];
    things.map(full).into()
}

/// Refusals that were added with labels and aliases, or later.
fn finding_refusals() -> Vec<Refusal> {
    let limit = |what| Refusal::LimitReached { what, max: 32 };
    let (alias, key) = (
        KeyName::new("payments/pan").expect("a good name"),
        key_name(),
    );
    vec![
        Refusal::PermissionDenied(Action::LabelKey),
        Refusal::Malformed(Malformation::Labels),
        limit(LimitedThing::Labels),
        limit(LimitedThing::LabelBytes),
        Refusal::PermissionDenied(Action::ManageAliases),
        limit(LimitedThing::AliasesOfKey),
        Refusal::AliasNotFound(alias.clone()),
        Refusal::AliasExists {
            alias: alias.clone(),
            key: key.clone(),
        },
        Refusal::NamedByAlias {
            alias: alias.clone(),
            key: key.clone(),
        },
        Refusal::AliasKeyring {
            alias: alias.clone(),
            key: key.clone(),
        },
        Refusal::AliasPurpose {
            alias: alias.clone(),
            earlier: key.clone(),
            from: Purpose::Encrypt,
            key: key.clone(),
            to: Purpose::Sign,
        },
        Refusal::AliasMoved { alias, key },
        Refusal::ImportJobProtection {
            id: ImportJobId([17; 16]),
            protection: Protection::Hsm,
            asked: Protection::Software,
        },
        Refusal::NotJoined(missing()),
        Refusal::Unconfirmed(missing()),
        Refusal::ShareUnproved,
        limit(LimitedThing::Joined),
        Refusal::PermissionDenied(Action::CorrectTime),
        Refusal::TimeIsRight,
        Refusal::PermissionDenied(Action::RaiseLevel),
        Refusal::AboveLevel {
            needs: Level::FIRST.next(),
            level: Level::FIRST,
        },
        Refusal::NotNextLevel {
            asked: Level::FIRST,
            level: Level::FIRST,
        },
        Refusal::PermissionDenied(Action::ForgetPersonalData),
        Refusal::Malformed(Malformation::ForgottenRecords),
        Refusal::RecordNotFound {
            record: AuditSequence(300),
            size: 300,
        },
    ]
}

fn missing() -> Missing {
    Missing::of(&CUSTODIANS.map(principal)).expect("there are two")
}

#[test]
fn outcomes_are_read_and_written_as_before() {
    let mut state = State::new();
    let (mut key, mut alias) = (None, None);
    for (index, (_, command)) in (1..).zip(commands()) {
        match state.apply(LogIndex(index), command) {
            Outcome::Written(Ok(Written::Key(view))) => key = Some(view),
            Outcome::Written(Ok(Written::Alias(view))) => alias = Some(view),
            Outcome::None
            | Outcome::Written(_)
            | Outcome::Verdicts(_)
            | Outcome::BatchRefused
            | Outcome::Compared(_) => {}
        }
    }
    let key = key.expect("keys were created");
    let alias = alias.expect("aliases were set");
    let verdicts = vec![Verdict::Recorded(AuditSequence(300)), Verdict::Retry];
    let mut all = vec![
        ("none".to_owned(), Outcome::None),
        ("done".to_owned(), Outcome::Written(Ok(Written::Done))),
        ("key".to_owned(), Outcome::Written(Ok(Written::Key(key)))),
        (
            "alias".to_owned(),
            Outcome::Written(Ok(Written::Alias(alias))),
        ),
        ("verdicts".to_owned(), Outcome::Verdicts(verdicts)),
        ("batch-refused".to_owned(), Outcome::BatchRefused),
        ("compared".to_owned(), Outcome::Compared(LogIndex(300))),
    ];
    for (n, refusal) in refusals()
        .into_iter()
        .chain(finding_refusals())
        .chain(full_keyrings())
        .enumerate()
    {
        let reason = refusal.reason().to_lowercase().replace('_', "-");
        all.push((
            format!("refusal-{n:02}-{reason}"),
            Outcome::Written(Err(refusal)),
        ));
    }
    let written = all
        .iter()
        .map(|(name, outcome)| (name.clone(), outcome.encode()));
    let read = golden("outcomes.txt", &written.collect::<Vec<_>>());
    for (bytes, (name, outcome)) in read.into_iter().zip(all) {
        assert_eq!(Outcome::decode(&bytes), Ok(outcome), "{name}");
    }
}

/// All rows that the commands above leave. Each line has the table, and the name and the value of the row.
#[test]
fn rows_are_read_and_written_as_before() {
    let mut state = State::new();
    let mut rows = BTreeMap::new();
    for (index, (_, command)) in (1..).zip(commands()) {
        state.apply(LogIndex(index), command);
    }
    for change in state.take_changes() {
        let key = (change.table, change.key);
        match change.value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
    }
    let tables: BTreeSet<Table> = rows.keys().map(|(table, _)| *table).collect();
    // The first root of a subtree is stored with 256 records. Another test covers its row.
    let all = Table::ALL.into_iter();
    let all = all.filter(|table| *table != Table::AuditTree).collect();
    assert_eq!(tables, all, "a row of each table");
    let written = rows.iter().map(|((table, key), value)| {
        let length = u32::try_from(key.len()).expect("short").to_be_bytes();
        let row = [&length, key.as_slice(), value].concat();
        (table.name().to_owned(), row)
    });
    let read = golden("rows.txt", &written.collect::<Vec<_>>());
    let read = read.iter().zip(rows.keys()).map(|(bytes, (table, _))| {
        let (length, rest) = bytes.split_at(4);
        let length = u32::from_be_bytes(length.try_into().expect("four bytes"));
        let (key, value) = rest.split_at(length as usize);
        (*table, key.to_vec(), value.to_vec())
    });
    assert_eq!(State::load(read).expect("the rows fit"), state);
}

#[test]
fn audit_record_is_read_and_written_as_before() {
    let record = AuditRecord {
        sequence: 41,
        time_ms: 1_700_000_000_000,
        node_id: 2,
        request_id: vec![9; 16],
        attempt: 1,
        principal: "ann".to_owned(),
        authentication: "mtls".to_owned(),
        operation: "ReEncrypt".to_owned(),
        key: "payments/card-pan".to_owned(),
        key_id: vec![7; 16],
        version: 1,
        count: 3,
        outcome: AuditOutcome::Denied.into(),
        reason: "KEY_STATE".to_owned(),
        key_revision: 3,
        access_revision: 1,
        detail: "ACTIVE -> SUSPENDED".to_owned(),
        destination_key: "payments/next".to_owned(),
        destination_version: 2,
        data_key_id: vec![6; 16],
        alias: "payments/pan".to_owned(),
        destination_alias: "payments/new".to_owned(),
        destruction_revision: 77,
        aad_replaced: true,
        credential_id: vec![5; 32],
        created_key: Some(CreatedKey {
            algorithm: "aes-256-gcm".to_owned(),
            protection: "SOFTWARE".to_owned(),
            rotation_period_ms: 90 * 86_400_000,
            exportable: true,
        }),
        exported_to: vec![8; 32],
        personal_data_hash: vec![4; 32],
        forgotten_records: vec![1, 300],
    };
    let written = [("record".to_owned(), record.encode_to_vec())];
    let bytes = golden("audit.txt", &written).remove(0);
    assert_eq!(AuditRecord::decode(bytes.as_slice()), Ok(record));
}
