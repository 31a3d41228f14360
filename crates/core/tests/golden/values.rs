//! The values that golden records are made of.

use conclave_core::{
    Actor, Algorithm, Authentication, Body, Change, Command, Custodian, Custody, Generation,
    KekNumber, KeyId, KeyName, KeySpec, KeyringName, Later, NodeId, Operation, Pairs,
    PrincipalName, Protection, RequestId, Revision, RewrapPolicy, RootWrapped, RotationPeriod,
    Rule, Scope, SetId, TimeMs, Transition, UseRecord, UseRefusal, UsedKey, VersionNumber, Wrapped,
    Write,
};

pub(crate) fn principal(name: &str) -> PrincipalName {
    PrincipalName::new(name).expect("a good name")
}

pub(crate) fn key_name() -> KeyName {
    KeyName::new("payments/card-pan").expect("a good name")
}

pub(crate) fn pairs() -> Pairs {
    let pairs = [("env", "prod"), ("team", "cards")];
    Pairs::new(pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).into()).expect("small")
}

pub(crate) fn wrapped(fill: u8) -> Wrapped {
    Wrapped {
        kek: KekNumber(3),
        blob: vec![fill; 40],
        tag: vec![fill; 32],
    }
}

pub(crate) fn spec(name: &str, pre_active: bool) -> KeySpec {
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

pub(crate) fn period() -> RotationPeriod {
    RotationPeriod::from_ms(90 * 86_400_000).expect("within its bounds")
}

pub(crate) fn grant(scope: &Scope, role: &str) -> Rule {
    format!("allow ann {role} on {scope}")
        .parse()
        .expect("a good rule")
}

pub(crate) fn keyring() -> Scope {
    Scope::Keyring(KeyringName::new("payments").expect("a good name"))
}

/// Both are also admins.
pub(crate) const CUSTODIANS: [&str; 2] = ["root", "second"];
pub(crate) const PROOF: [u8; 32] = [6; 32];

pub(crate) fn custody() -> Custody {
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

pub(crate) fn record(revision: u64, refusal: Option<UseRefusal>) -> UseRecord {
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
        holds: None,
    }
}

pub(crate) fn by(name: &str) -> Actor {
    Actor::Principal(principal(name), Authentication::Certificate([1; 32]))
}

pub(crate) fn command(body: Body) -> Command {
    Command {
        node: NodeId(2),
        time: TimeMs(1_700_000_000_000),
        seed: [3; 32],
        body,
    }
}

pub(crate) fn write(request: u8, actor: Actor, change: Change) -> Command {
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

pub(crate) fn transition(version: Option<VersionNumber>, transition: Transition) -> Change {
    Change::Transition {
        name: key_name(),
        version,
        transition,
    }
}
