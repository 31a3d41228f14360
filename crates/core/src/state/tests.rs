//! Checks that each subject asks for its share of the capacity.

use crate::entry::Entry;
use crate::limits::RULES_MAX;
use crate::refusal::SharedThing;
use crate::*;

/// The limits are worth nothing if a change does not check them.
#[test]
#[expect(clippy::too_many_lines, reason = "a list of changes, one of each kind")]
fn every_change_asks_for_its_share() {
    let (set, keyring) = (SetId([2; 16]), KeyringName::new("tenant-0").unwrap());
    let wrapped = || Wrapped {
        kek: KekNumber(1),
        blob: vec![1; 40],
        tag: Vec::new(),
    };
    let key = |name: &str| KeyName::new(&format!("tenant-0/{name}")).unwrap();
    let who = |n: usize| PrincipalName::new(&format!("p{n}")).unwrap();
    let on = |scope: Scope, n: usize| -> Rule {
        format!("allow p{n} admin on {scope}").parse().unwrap()
    };
    let ours = Scope::Keyring(keyring.clone());
    let spec = |name| KeySpec {
        name: key(name),
        algorithm: Algorithm::Aes256Gcm,
        protection: Protection::Software,
        labels: Labels::default(),
        pre_active: false,
        activate_at: None,
        rotate_every: None,
        rewrap: RewrapPolicy::default(),
        exportable: false,
        later: Later::default(),
    };
    let create = |name, id| Change::CreateKey {
        spec: spec(name),
        id: KeyId([id; 16]),
        set,
        material: Box::new(wrapped().into()),
    };
    let rotate = Change::RotateKey {
        name: key("k"),
        id: KeyId([1; 16]),
        version: VersionNumber(2),
        material: Box::new(wrapped().into()),
    };
    let alias = Change::SetAlias {
        alias: key("alias"),
        target: key("k"),
        expected: ExpectedAlias::Absent,
    };
    let job = Change::CreateImportJob(Box::new(NewImportJob {
        id: ImportJobId([5; 16]),
        keyring: keyring.clone(),
        method: ImportMethod::RsaOaep3072Sha256Aes256,
        lives: ImportLife::from_ms(3_600_000).unwrap(),
        set,
        wrapped: wrapped(),
        public: vec![3; 400].into(),
        protection: Protection::Software,
        later: Later::default(),
    }));
    let ask = |state: &mut State, change| {
        let entry = Entry {
            verify: no_signatures,
            revision: Revision(9),
            node: NodeId(1),
            time: TimeMs(1),
            clock: TimeMs(1),
            seed: [0; 32],
        };
        let write = Write {
            request: RequestId([7; 16]),
            attempt: 0,
            actor: Actor::Principal(who(0), Authentication::Certificate([1; 32])),
            source: String::new(),
            change,
            later: Later::default(),
        };
        state.write(entry, &write)
    };
    let mut base = State::new();
    base.custodians.set_custody(
        &mut base.shared,
        Custody {
            set,
            generation: Generation(1),
            threshold: 2,
            custodians: Vec::new(),
            check_value: [4; 32],
            wrapped: RootWrapped {
                hsm_kek: wrapped(),
                software_kek: wrapped(),
                integrity_key: wrapped(),
                audit_signing_key: wrapped(),
            },
            audit_verifier_key: String::new(),
            later: Later::default(),
        },
    );
    base.cluster = Some(ClusterId([1; 16]));
    base.access.set(&on(Scope::All, 0), true);
    let mut first = base.clone();
    ask(&mut first, create("k", 1)).unwrap();
    first.requests = base.requests.clone();
    for (what, change) in [
        (SharedThing::Keys, create("new", 2)),
        (SharedThing::Versions, create("new", 2)),
        (SharedThing::Versions, rotate),
        (SharedThing::Aliases, alias),
        (SharedThing::ImportJobs, job),
        (SharedThing::Rules, Change::add_rule(on(ours.clone(), 0))),
    ] {
        let mut state = first.clone();
        ask(&mut state.clone(), change.clone()).expect("there is room");
        if what == SharedThing::Rules {
            for n in 1..=RULES_MAX {
                state.access.set(&on(ours.clone(), n), true);
            }
            let removal = Change::remove_rule(on(ours.clone(), 1));
            ask(&mut state.clone(), removal).expect("a removal needs no room");
        } else {
            state.shared.capacity.fill(what, &keyring);
        }
        let answer = ask(&mut state, change);
        let is_full = matches!(&answer, Err(Refusal::KeyringFull { what: it, .. }) if *it == what);
        assert!(is_full, "{what:?}: {answer:?}");
    }
}
