//! A formed cluster and its changes, for the tests of incidents, loading, memory and paging.

use crate::incidents::recording::Recording;
use conclave_core::{
    Actor, Algorithm, AuditRecord, Authentication, BatchId, Body, Call, Change, ClusterId, Command,
    Custodian, Custody, Denial, Direction, EncryptionContext, Generation, KekNumber, KeyId,
    KeyName, KeySpec, KeyState, KeyringName, Later, Level, LogIndex, NodeId, Operation, Outcome,
    Pairs, Permission, PrincipalName, Protection, Refusal, RequestId, RootWrapped, RotationPeriod,
    Rule, Scope, SetId, Signature, Signed, State, Table, TimeMs, Transition, UseBatch, UseRecord,
    UseRefusal, UsedKey, VersionNumber, WaitingPeriod, Wrapped, Write, Written,
};
use prost::Message as _;
use std::collections::BTreeMap;

pub(crate) const HOUR: u64 = 3_600_000;
pub(crate) const DAY: u64 = 24 * HOUR;

pub(crate) const ENCRYPT: (Operation, Direction) = (Operation::Encrypt, Direction::Protect);

pub(crate) type Rows = BTreeMap<(Table, Vec<u8>), Vec<u8>>;

pub(crate) fn who(name: &str) -> PrincipalName {
    PrincipalName::new(name).expect("a good name")
}

pub(crate) fn key(name: &str) -> KeyName {
    KeyName::new(name).expect("a good name")
}

pub(crate) fn ring(name: &str) -> Scope {
    Scope::Keyring(KeyringName::new(name).expect("a good name"))
}

pub(crate) fn grant(principal: &str, scope: &Scope, role: &str) -> Rule {
    format!("allow {principal} {role} on {scope}")
        .parse()
        .expect("a good rule")
}

pub(crate) fn permits(state: &State, name: &str, act: Permission, at: &Scope) -> bool {
    state
        .access()
        .decide(&Call::of(&who(name)), act, at.into())
        .is_ok()
}

pub(crate) fn wrapped() -> Wrapped {
    Wrapped {
        kek: KekNumber(1),
        blob: vec![1; 40],
        tag: Vec::new(),
    }
}

pub(crate) fn key_spec(name: &str, activate_at: Option<u64>) -> KeySpec {
    KeySpec {
        name: key(name),
        algorithm: Algorithm::Aes256Gcm,
        protection: Protection::Software,
        labels: Pairs::default(),
        pre_active: activate_at.is_some(),
        activate_at: activate_at.map(TimeMs),
        rotate_every: None,
        rewrap: conclave_core::RewrapPolicy::default(),
        exportable: false,
        later: Later::default(),
    }
}

/// Creates a key under the root key of [`custody`].
pub(crate) fn create_as(spec: KeySpec, id: [u8; 16]) -> Change {
    Change::CreateKey {
        spec,
        id: KeyId(id),
        set: SetId([2; 16]),
        material: Box::new(wrapped().into()),
    }
}

pub(crate) fn create(name: &str, id: u8, activate_at: Option<u64>) -> Change {
    create_as(key_spec(name, activate_at), [id; 16])
}

pub(crate) fn rotate(name: &str, id: u8, version: u32) -> Change {
    Change::RotateKey {
        name: key(name),
        id: KeyId([id; 16]),
        version: VersionNumber(version),
        material: Box::new(wrapped().into()),
    }
}

pub(crate) fn set_rotation(name: &str, hours: u64) -> Change {
    let every = RotationPeriod::from_ms(hours * HOUR).expect("within its bounds");
    Change::SetRotation {
        name: key(name),
        every: Some(every),
    }
}

pub(crate) fn transition(name: &str, transition: Transition) -> Change {
    transition_of(name, None, transition)
}

pub(crate) fn transition_of(name: &str, version: Option<u32>, transition: Transition) -> Change {
    Change::Transition {
        name: key(name),
        version: version.map(VersionNumber),
        transition,
    }
}

pub(crate) fn destroy(name: &str, version: Option<u32>, days: u64) -> Change {
    Change::ScheduleDestruction {
        name: key(name),
        version: version.map(VersionNumber),
        after: WaitingPeriod::from_ms(days * DAY).expect("within its bounds"),
        unused_for_ms: Some(7 * DAY),
    }
}

/// The custodians of [`custody`]. Each of them proves a share with [`PROOF`].
pub(crate) const CUSTODIANS: [&str; 2] = ["dora", "emil"];
pub(crate) const PROOF: [u8; 32] = [6; 32];

pub(crate) fn join(name: &str) -> Change {
    let recipient = format!("age1{name}");
    Change::JoinCustody { recipient }
}

/// The custody before any custodian has confirmed.
pub(crate) fn custody() -> Custody {
    let custodian = |name| Custodian::new(who(name), format!("age1{name}"), &PROOF);
    Custody {
        set: SetId([2; 16]),
        generation: Generation(1),
        threshold: 2,
        custodians: CUSTODIANS.map(custodian).into(),
        check_value: [4; 32],
        wrapped: RootWrapped {
            hsm_kek: wrapped(),
            software_kek: wrapped(),
            integrity_key: wrapped(),
            audit_signing_key: wrapped(),
        },
        audit_verifier_key: "audit+1".to_owned(),
        later: Later::default(),
    }
}

pub(crate) fn write_of(request: [u8; 16], by: &str, change: Change) -> Write {
    Write {
        request: RequestId(request),
        attempt: 0,
        actor: Actor::Principal(who(by), Authentication::Certificate([1; 32])),
        source: "test".to_owned(),
        change,
        later: Later::default(),
    }
}

/// A signature is the name of a key, perhaps `@` and the host of a page, and then the statement.
pub(crate) fn verify(signature: &Signature, statement: &str) -> Option<Signed> {
    let mut parts = signature.ssh.strip_suffix(statement)?.split('@');
    let (name, page) = (parts.next()?, parts.next().map(str::to_owned));
    Some(Signed {
        fingerprint: format!("SHA256:{name:0<43}"),
        key: conclave_core::sha256(name.as_bytes()),
        touched: Some(true),
        page,
    })
}

/// A formed cluster whose admin is `root`.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) state: State,
    pub(crate) index: u64,
    pub(crate) time: u64,
    pub(crate) requests: u64,
    recording: Recording,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::at(Level::NEWEST)
    }

    pub(crate) fn at(level: Level) -> Self {
        let mut it = Self {
            state: State::new(),
            index: 0,
            time: 1_000,
            requests: 0,
            recording: Recording::new(verify),
        };
        let (cluster, admins) = (ClusterId([1; 16]), vec![who("root")]);
        it.apply(Body::FormAt {
            cluster,
            admins,
            level,
        });
        it
    }

    /// With a root key, so that keys can be created.
    pub(crate) fn with_custody() -> Self {
        Self::with_joined().initialised()
    }

    pub(crate) fn initialised(mut self) -> Self {
        self.must("root", Change::InitCustody(Box::new(custody())));
        self.confirm(custody().set);
        self
    }

    /// With custodians who have joined, so that a ceremony can be held.
    pub(crate) fn with_joined() -> Self {
        Self::new().joined()
    }

    pub(crate) fn joined(mut self) -> Self {
        for name in CUSTODIANS {
            self.must(name, join(name));
        }
        self
    }

    pub(crate) fn confirm(&mut self, set: SetId) {
        for name in CUSTODIANS {
            self.must(name, Change::ConfirmShare { set, proof: PROOF });
        }
    }

    pub(crate) fn apply(&mut self, body: Body) -> Outcome {
        self.apply_from(1, body)
    }

    fn apply_from(&mut self, node: u64, body: Body) -> Outcome {
        self.index += 1;
        let command = Command {
            node: NodeId(node),
            time: TimeMs(self.time),
            seed: [0; 32],
            body,
        };
        self.recording.add(self.index, &command);
        self.state.apply(LogIndex(self.index), command, verify)
    }

    pub(crate) fn tick_at(&mut self, time: u64) {
        self.time = time;
        self.apply(Body::Tick);
    }

    pub(crate) fn ask(
        &mut self,
        request: u64,
        by: &str,
        change: Change,
    ) -> Result<Written, Refusal> {
        self.ask_by(request, (by, Authentication::Certificate([1; 32])), change)
    }

    pub(crate) fn write_by(
        &mut self,
        by: (&str, Authentication),
        change: Change,
    ) -> Result<Written, Refusal> {
        self.requests += 1;
        self.ask_by(self.requests, by, change)
    }

    pub(crate) fn ask_by(
        &mut self,
        request: u64,
        (by, authentication): (&str, Authentication),
        change: Change,
    ) -> Result<Written, Refusal> {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&request.to_be_bytes());
        let mut write = write_of(id, by, change);
        write.actor = Actor::Principal(who(by), authentication);
        self.answer(1, write)
    }

    /// A change that a node proposes by itself.
    pub(crate) fn by_node(&mut self, node: u64, change: Change) -> Result<Written, Refusal> {
        let mut write = write_of([8; 16], "root", change);
        (write.actor, write.source) = (Actor::Node, String::new());
        self.answer(node, write)
    }

    fn answer(&mut self, node: u64, write: Write) -> Result<Written, Refusal> {
        let (Outcome::Written(answer) | Outcome::WrittenAtHome(answer)) =
            self.apply_from(node, Body::Write(write))
        else {
            panic!("a write is answered as a write");
        };
        answer
    }

    /// Decides a use of the primary version.
    pub(crate) fn decide(
        &self,
        by: &str,
        (operation, direction): (Operation, Direction),
        name: &str,
    ) -> Result<UsedKey, Denial> {
        let (by, name, state) = (who(by), key(name), &self.state);
        let permit = state.decide_use(&Call::of(&by), operation, direction, &name, None)?;
        Ok(permit.used_key())
    }

    pub(crate) fn write(&mut self, by: &str, change: Change) -> Result<Written, Refusal> {
        self.requests += 1;
        self.ask(self.requests, by, change)
    }

    pub(crate) fn must(&mut self, by: &str, change: Change) {
        self.write(by, change).expect("it is allowed");
    }

    pub(crate) fn leaves(&mut self) -> Vec<AuditRecord> {
        let changes = self.state.take_changes().into_iter();
        let leaves = changes.filter(|change| change.table == Table::Audit);
        let decode = |leaf: Vec<u8>| AuditRecord::decode(leaf.as_slice()).expect("a record");
        leaves
            .map(|change| decode(change.value.expect("leaves stay")))
            .collect()
    }

    /// The state that a node loads from its rows when it starts. Do not call [`Cluster::leaves`] before, because that takes the
    /// rows away.
    pub(crate) fn reloaded(&mut self) -> State {
        let rows = self.rows().into_iter();
        let rows = rows.map(|((table, key), row)| (table, key, row));
        State::load(rows).expect("what was saved loads")
    }

    /// The rows that a node has on its disk. This takes the rows away, too.
    pub(crate) fn rows(&mut self) -> Rows {
        let mut rows = BTreeMap::new();
        for change in self.state.take_changes() {
            let name = (change.table, change.key);
            match change.value {
                Some(value) => rows.insert(name, value),
                None => rows.remove(&name),
            };
        }
        rows
    }

    pub(crate) fn key_state(&self, name: &str) -> KeyState {
        self.state
            .keys()
            .get(&key(name))
            .expect("it was created")
            .info
            .state
    }
}

/// A record of random bytes for ann, as a node decides on this state.
pub(crate) fn use_record(state: &State, source: &str) -> UseRecord {
    let is_allowed = state
        .access()
        .decide_anywhere(&Call::of(&who("ann")), Permission::Random)
        .is_ok();
    UseRecord {
        request: RequestId([3; 16]),
        attempt: 0,
        principal: who("ann"),
        source: source.to_owned(),
        operation: Operation::GenerateRandom,
        key: None,
        destination: None,
        data_key: None,
        context: EncryptionContext::default(),
        destination_context: EncryptionContext::default(),
        aad_replaced: false,
        count: 1,
        refusal: (!is_allowed).then_some(UseRefusal::PermissionDenied),
        later: Later::default(),
        authentication: Authentication::Certificate([1; 32]),
        exported_to: None,
        holds: None,
    }
}

pub(crate) fn batch(incarnation: u64, sequence: u64, records: Vec<UseRecord>) -> Body {
    let id = BatchId {
        incarnation,
        sequence,
    };
    Body::Uses(UseBatch::new(id, records))
}
