//! Compares the state with a reference model and with a second replica, while random commands are applied to all of them.

mod checks;
mod commands;
mod custody;
mod data_keys;
mod finding;
mod grant;
mod history;
mod keys;
mod paging;
mod personal_data;
mod reference;
mod replica;
mod steps;
mod two_keys;
mod uses;
mod writes;

use checks::{check_access, check_agreement, check_uses};
use conclave_core::{Body, Command, LogIndex, NodeId, State, Table, limits, no_signatures};
use proptest::prelude::*;
use reference::{Model, class};
use replica::{Replica, merkle_root};
use steps::{KEYS, PRINCIPALS, Step, principal, step};
use two_keys::{alias_step, data_key_step, destruction_step};

fn run(steps: &[Step]) {
    let mut model = Model::default();
    let (mut one, mut two) = (Replica::default(), Replica::default());
    let mut stale = State::new();
    let mut past: Vec<Command> = Vec::new();
    let mut index = 0;
    for (n, step) in steps.iter().enumerate() {
        index += 1 + u64::from(step.request % 7 == 0);
        let command = step.command(&model, &one.state, &stale, &past);
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).as_ref(), Ok(&command));
        let audit_before = model.audit;
        let outcome = one.apply(index, &bytes);
        check_uses(&model, &command, &outcome, audit_before);
        assert_eq!(
            class(&outcome),
            model.apply(index, &command),
            "of {command:?}"
        );
        assert_eq!(two.apply(index, &bytes), outcome);
        check_agreement(&model, &one.state);
        if step.remember_state {
            stale = one.state.clone();
            two.state = two.restarted();
            check_access(&model, &one.state);
        }
        if n % 8 == 0 {
            assert_eq!(one.restarted(), one.state);
            assert_eq!(one.state.digest(), one.digest());
            assert_eq!(one.state.audit().root(), merkle_root(&one.leaves()));
        }
        past.push(command);
    }
    assert_eq!(one.state, two.state);
    assert_eq!(one.rows, two.rows);
    history::check(&one.leaves(), &one.rows, &model);
    personal_data::check(&one.leaves(), &one.rows, &model);
    assert_eq!(one.restarted(), one.state);
    assert_eq!(one.state.digest(), one.digest());
    assert_eq!(one.leaves().len() as u64, one.state.audit().size());
    assert_eq!(one.state.audit().root(), merkle_root(&one.leaves()));
}

/// The steps of a ceremony that counts, if the cluster has been formed: two custodians join, the ceremony is held, and they
/// confirm.
fn ceremony(like: &Step) -> Vec<Step> {
    let (set, count, threshold, confirmed) = (0, 2, 2, false);
    let init = steps::Kind::InitCustody {
        set,
        count,
        threshold,
        confirmed,
    };
    let confirm = steps::Kind::Confirm { set, proof: set };
    let all = [
        (2, steps::Kind::Join(0)),
        (3, steps::Kind::Join(0)),
        (0, init),
        (2, confirm.clone()),
        (3, confirm),
    ];
    let step = |(request, (actor, kind))| Step {
        actor,
        request,
        source: 9,
        kind,
        ..like.clone()
    };
    (240..).zip(all).map(step).collect()
}

/// Runs the steps in a cluster in which a principal may use two keys.
fn run_with_two_keys(steps: Vec<Step>) {
    let like = &steps[0];
    let with = |kind| Step {
        request: 255,
        time: 0,
        actor: 0,
        kind,
        ..like.clone()
    };
    let role = "user";
    let mut all = vec![with(steps::Kind::Form(vec![0]))];
    all.extend(ceremony(like));
    all.push(with(steps::Kind::Access {
        give: true,
        to: 0,
        scope: 1,
        role,
    }));
    for key in 0..2 {
        let kind = steps::Kind::Create {
            key,
            id: key * 2,
            set: None,
            pre_active: false,
            date: None,
            rotate: None,
            blob: 32,
        };
        all.push(Step {
            request: 250 + key,
            ..with(kind)
        });
    }
    all.extend(steps);
    run(&all);
}

fn cases() -> u32 {
    let runs_all = std::env::var("ALL_TESTS").is_ok_and(|all| all == "yes");
    if runs_all { 2_048 } else { 512 }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: cases(),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn state_agrees_with_the_model(steps in prop::collection::vec(step(), 1..120)) {
        // Most runs begin with a formed cluster and a root key. Otherwise, little would happen in them.
        let mut all = Vec::new();
        if steps.len() % 10 != 0 {
            all.push(Step { kind: steps::Kind::Form(vec![0]), ..steps[0].clone() });
        }
        // Some runs begin before the ceremony, or before all custodians have confirmed.
        if steps.len() % 10 > 1 {
            let done = (steps.len() % 10).min(5);
            all.extend(ceremony(&steps[0]).into_iter().take(done));
        }
        all.extend(steps);
        run(&all);
    }

    #[test]
    fn data_keys_agree_with_the_model(
        steps in prop::collection::vec(data_key_step(), 1..120),
    ) {
        run_with_two_keys(steps);
    }

    #[test]
    fn aliases_agree_with_the_model(steps in prop::collection::vec(alias_step(), 1..60)) {
        run_with_two_keys(steps);
    }

    #[test]
    fn destructions_agree_with_the_model(
        steps in prop::collection::vec(destruction_step(), 1..60),
    ) {
        run_with_two_keys(steps);
    }

    #[test]
    fn damaged_bytes_are_an_error_and_not_a_panic(
        step in step(), at in any::<prop::sample::Index>(), flip in 1_u8..,
    ) {
        let state = State::new();
        let mut bytes = step.command(&Model::default(), &state, &state, &[]).encode();
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        if let Ok(command) = Command::decode(&bytes) {
            let mut state = State::new();
            state.apply(LogIndex(1), command, no_signatures);
        }
        bytes.truncate(at);
        assert!(Command::decode(&bytes).is_err());
    }

    #[test]
    fn listing_is_the_definition(
        prefix in "[ab]?/?k?", after in prop::option::of(0_u8..4), made in 0_usize..5,
    ) {
        let mut state = State::new();
        let admins = vec![principal(0)];
        let cluster = conclave_core::ClusterId([1; 16]);
        let form = Body::Form { cluster, admins };
        let (node, time) = (NodeId(1), conclave_core::TimeMs(1));
        state.apply(LogIndex(1), Command { node, time, seed: [0; 32], body: form }, no_signatures);
        let tick = Step { node: 1, time: 1, actor: 0, request: 0, source: 1, remember_state: false,
            kind: steps::Kind::Tick };
        let mut all = ceremony(&tick);
        for key in 0..u8::try_from(made).unwrap() {
            let kind = steps::Kind::Create { key, id: key, set: None, pre_active: false, date: None,
                rotate: None, blob: 9 };
            all.push(Step { request: key, kind, ..tick.clone() });
        }
        for (index, step) in (2..).zip(all) {
            let command = step.command(&Model::default(), &state, &state, &[]);
            state.apply(LogIndex(index), command, no_signatures);
        }
        let after = after.map(steps::key_name);
        let mut names: Vec<&str> = KEYS.iter().copied().take(made).collect();
        names.sort_unstable();
        names.retain(|name| name.starts_with(&prefix));
        names.retain(|name| after.as_ref().is_none_or(|after| *name > after.as_str()));
        let listed: Vec<_> = state.keys().list(&prefix, after.as_ref()).map(|k| k.info.name.as_str()).collect();
        assert_eq!(listed, names);
    }
}

/// The node names the attempt, not the client. So a retry in another attempt is the same request.
#[test]
fn a_retry_in_another_attempt_gets_the_first_answer() {
    let unsealed = |custodian| Step {
        node: 1,
        time: 1,
        actor: 0,
        request: 6,
        source: 1,
        remember_state: false,
        kind: steps::Kind::Event {
            event: 2,
            custodian,
            set: 0,
            reason: 9,
        },
    };
    let formed = Step {
        kind: steps::Kind::Form(vec![0]),
        ..unsealed(0)
    };
    run(&[formed, unsealed(0), unsealed(1)]);
}

/// Fills the memories for batches and for requests beyond their limits.
#[test]
fn memories_are_bounded_and_survive_a_restart() {
    let mut steps = vec![Step {
        node: 1,
        time: 1,
        actor: 0,
        request: 0,
        source: 1,
        remember_state: false,
        kind: steps::Kind::Form(vec![0]),
    }];
    // The batches are out of order, return to forgotten ones, and come from three processes of the node.
    for n in 0..200_u8 {
        let sequence = n.wrapping_mul(7) % 150;
        let incarnation = [5, 5, 9, 2][usize::from(n / 51)];
        let kind = steps::Kind::Uses {
            incarnation,
            sequence,
            records: Vec::new(),
        };
        steps.push(Step {
            kind,
            remember_state: n % 50 == 0,
            ..steps[0].clone()
        });
    }
    run(&steps);
    assert_eq!(PRINCIPALS.len(), 4);

    let mut replica = Replica::default();
    let form = steps[0].command(&Model::default(), &replica.state, &replica.state, &[]);
    replica.apply(1, &form.encode());
    for n in 0..limits::REQUESTS_PER_PRINCIPAL_MAX as u64 + 10 {
        let kind = steps::Kind::Access {
            give: true,
            to: 1,
            scope: 1,
            role: "user",
        };
        let step = Step {
            kind,
            ..steps[0].clone()
        };
        let mut command = step.command(&Model::default(), &replica.state, &replica.state, &[]);
        let Body::Write(write) = &mut command.body else {
            unreachable!("a write")
        };
        write.request.0[..8].copy_from_slice(&n.to_be_bytes());
        replica.apply(n + 2, &command.encode());
    }
    let remembered = replica
        .rows
        .keys()
        .filter(|(table, _)| *table == Table::Requests)
        .count();
    assert_eq!(remembered, limits::REQUESTS_PER_PRINCIPAL_MAX);
    assert_eq!(replica.restarted(), replica.state);
}
