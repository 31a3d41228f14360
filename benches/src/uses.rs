//! The state of a small cluster, and batches of uses of its keys as a node proposes them. The micro-benchmarks use them.

use conclave_core::{
    Actor, Algorithm, AuditOutcome, AuditRecord, Authentication, BatchId, Body, Call, Change,
    ClusterId, Command, Custodian, Custody, Direction, EncryptionContext, Generation, KekNumber,
    Key, KeyId, KeyName, KeySpec, Labels, Later, Level, LogIndex, NodeId, Operation, PrincipalName,
    Protection, RequestId, RootWrapped, SetId, State, TimeMs, UseBatch, UseRecord, UsedKey,
    VersionNumber, Wrapped, Write, no_signatures,
};

/// Records in one batch: one, as many as callers that usually wait, and as many as fit.
pub const RECORDS: [u64; 3] = [1, 64, 1_024];

/// A prime, so that consecutive uses have keys that are far apart.
const STRIDE: usize = 7_919;

const NODE: NodeId = NodeId(1);
const SET: SetId = SetId([2; 16]);
const KEY: KeyId = KeyId([3; 16]);

fn principal(name: &str) -> PrincipalName {
    PrincipalName::new(name).expect("a good name")
}

fn key_name() -> KeyName {
    KeyName::new("payments/card-pan").expect("a good name")
}

fn wrapped() -> Wrapped {
    Wrapped {
        kek: KekNumber(1),
        blob: vec![7; 60],
        tag: Vec::new(),
    }
}

const CUSTODIANS: [&str; 3] = ["ann", "bob", "cem"];
const PROOF: [u8; 32] = [1; 32];

fn custody() -> Custody {
    let custodian = |name| Custodian::new(principal(name), format!("age1{name}"), &PROOF);
    Custody {
        set: SET,
        generation: Generation(1),
        threshold: 2,
        custodians: CUSTODIANS.map(custodian).to_vec(),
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

fn command(body: Body) -> Command {
    let time = TimeMs(1_750_000_000_000);
    Command {
        node: NODE,
        time,
        seed: [0; 32],
        body,
    }
}

fn write(number: u8, by: &str, change: Change) -> Command {
    command(Body::Write(Write {
        request: RequestId([number; 16]),
        attempt: 0,
        actor: Actor::Principal(principal(by), Authentication::Certificate([1; 32])),
        source: "127.0.0.1:40000".to_owned(),
        change,
        later: Later::default(),
    }))
}

fn create(name: KeyName, id: KeyId) -> Change {
    let spec = KeySpec {
        name,
        algorithm: Algorithm::Aes256Gcm,
        protection: Protection::Software,
        labels: Labels::default(),
        pre_active: false,
        activate_at: None,
        rotate_every: None,
        rewrap: conclave_core::RewrapPolicy::default(),
        exportable: false,
        later: Later::default(),
    };
    Change::CreateKey {
        spec,
        id,
        set: SET,
        material: Box::new(wrapped().into()),
    }
}

/// After these commands, principal `app` may use the key `payments/card-pan`. Revisions are places in the log, so the
/// commands must be applied in this order, from index 1 on.
pub fn forming() -> Vec<Command> {
    let grant = "allow app user on payments".parse().expect("a good rule");
    let create = create(key_name(), KEY);
    let mut all = vec![command(Body::FormAt {
        cluster: ClusterId([1; 16]),
        admins: vec![principal("admin")],
        level: Level::NEWEST,
    })];
    all.extend(CUSTODIANS.map(|name| {
        let recipient = format!("age1{name}");
        write(4, name, Change::JoinCustody { recipient })
    }));
    all.push(write(1, "admin", Change::InitCustody(Box::new(custody()))));
    all.extend(CUSTODIANS.map(|name| {
        let (set, proof) = (SET, PROOF);
        write(5, name, Change::ConfirmShare { set, proof })
    }));
    all.push(write(2, "admin", Change::add_rule(grant)));
    all.push(write(3, "admin", create));
    all
}

/// Returns the state after [`forming`], and the index of the next command.
pub fn formed() -> (State, LogIndex) {
    let (mut state, mut next) = (State::new(), LogIndex(1));
    for command in forming() {
        state.apply(next, command, no_signatures);
        next.0 += 1;
    }
    state.take_changes();
    (state, next)
}

/// Like [`formed`], with `count` more keys.
pub fn with_keys(count: u32) -> State {
    let (mut state, mut next) = formed();
    for number in 0..count {
        let name = KeyName::new(&format!("payments/key-{number}")).expect("a good name");
        let mut id = [9; 16];
        id[..4].copy_from_slice(&number.to_be_bytes());
        let mut command = write(0, "admin", create(name, KeyId(id)));
        if let Body::Write(write) = &mut command.body {
            write.request = RequestId(id);
        }
        state.apply(next, command, no_signatures);
        next.0 += 1;
        state.take_changes();
    }
    state
}

/// All uses are current after [`forming`], and each batch has its own id.
pub struct Batches {
    /// Callers take turns with these.
    used: Vec<UsedKey>,
    sequence: u64,
    requests: usize,
}

impl Default for Batches {
    fn default() -> Self {
        Self::new()
    }
}

impl Batches {
    /// For the one key of [`formed`].
    pub fn new() -> Self {
        Self::of(&formed().0)
    }

    /// For all keys of the state.
    pub fn of(state: &State) -> Self {
        let app = principal("app");
        let decide = |key: &Key| {
            let (call, name) = (Call::of(&app), &key.info.name);
            let permit =
                state.decide_use(&call, Operation::Encrypt, Direction::Protect, name, None);
            permit.expect("forming allows it").used_key()
        };
        Self {
            used: state.keys().list("", None).map(decide).collect(),
            sequence: 0,
            requests: 0,
        }
    }

    fn record(&mut self) -> UseRecord {
        self.requests += 1;
        let mut id = [0xa5; 16];
        id[..8].copy_from_slice(&(self.requests as u64).to_be_bytes());
        let context = [("order".to_owned(), self.requests.to_string())].into();
        UseRecord {
            request: RequestId(id),
            attempt: 0,
            principal: principal("app"),
            source: "127.0.0.1:54321".to_owned(),
            operation: Operation::Encrypt,
            key: Some(self.used[self.requests * STRIDE % self.used.len()].clone()),
            destination: None,
            data_key: None,
            context: EncryptionContext::new(context).expect("the pair is short"),
            destination_context: EncryptionContext::default(),
            aad_replaced: false,
            count: 1,
            refusal: None,
            later: Later::default(),
            authentication: Authentication::Certificate([1; 32]),
            exported_to: None,
            holds: None,
        }
    }

    pub fn next(&mut self, records: u64) -> Command {
        let records = self.records(records);
        self.batch(records)
    }

    /// Each has a context of its own.
    pub fn records(&mut self, count: u64) -> Vec<UseRecord> {
        (0..count).map(|_| self.record()).collect()
    }

    pub fn batch(&mut self, records: Vec<UseRecord>) -> Command {
        let id = BatchId {
            incarnation: 1,
            sequence: self.sequence,
        };
        self.sequence += 1;
        command(Body::Uses(UseBatch::new(id, records)))
    }
}

/// Like the audit record that `apply` makes of such a use.
pub fn audit_record(sequence: u64) -> AuditRecord {
    AuditRecord {
        sequence,
        time_ms: 1_750_000_000_000,
        node_id: NODE.0,
        request_id: vec![0xa5; 16],
        principal: "app".to_owned(),
        authentication: "mtls".to_owned(),
        operation: Operation::Encrypt.as_str().to_owned(),
        key: key_name().to_string(),
        key_id: KEY.as_bytes().to_vec(),
        version: VersionNumber(1).0,
        count: 1,
        outcome: AuditOutcome::Allowed.into(),
        key_revision: 4,
        access_revision: 3,
        personal_data_hash: vec![0xa5; 32],
        ..AuditRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_core::{Outcome, Verdict};

    #[test]
    fn batches_are_recorded_and_leaves_are_like_those_of_apply() {
        let (mut state, index) = formed();
        let outcome = state.apply(index, Batches::new().next(64), no_signatures);
        let Outcome::Verdicts(verdicts) = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(verdicts.len(), 64);
        assert!(
            verdicts
                .iter()
                .all(|verdict| matches!(verdict, Verdict::Recorded(_)))
        );
        let leaf = audit_record(4).to_leaf();
        assert!((100..250).contains(&leaf.len()), "{} bytes", leaf.len());
    }
}
