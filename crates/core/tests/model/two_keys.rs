//! Random steps that change and use two keys, which a principal may use from the beginning.

use crate::model::steps::{DataKeyStep, FindingStep, Kind, Step, UseStep, expected_alias};
use conclave_core::Transition;
use proptest::prelude::*;

/// Aliases that move while keys are used through them.
pub(crate) fn alias_step() -> impl Strategy<Value = Step> {
    let use_step = (
        prop_oneof![1 => 0_u8..2, 4 => 4_u8..6],
        any::<bool>(),
        any::<bool>(),
    );
    let use_step = use_step.prop_map(|(key, process, stale)| UseStep {
        principal: 0,
        key,
        destination: None,
        version: None,
        process,
        of_macs: false,
        data_key: None,
        stale,
        lie: 0,
    });
    let transition = prop_oneof![Just(Transition::Suspend), Just(Transition::Resume)];
    let kind = prop_oneof![
        6 => (any::<u8>(), prop::collection::vec(use_step, 1..5)).prop_map(
            |(sequence, records)| Kind::Uses { incarnation: 5, sequence, records }),
        6 => (4_u8..6, 0_u8..2, expected_alias(2)).prop_map(
            |(alias, target, expected)| Kind::Finding(FindingStep::SetAlias { alias, target, expected })),
        2 => (4_u8..6).prop_map(|alias| Kind::Finding(FindingStep::DeleteAlias { alias })),
        1 => (0_u8..2, transition).prop_map(
            |(key, transition)| Kind::Transition { key, version: None, transition }),
        1 => (0_u8..2).prop_map(|key| Kind::Rotate { key, wrong_id: false, offset: 1, blob: 32 }),
    ];
    let kept = prop::bool::weighted(0.2);
    (0_i64..2_000, any::<u8>(), kept, kind).prop_map(|(time, request, remember_state, kind)| Step {
        node: 1,
        time,
        actor: 0,
        request,
        source: 9,
        remember_state,
        kind,
    })
}

/// Uses of registered data keys by a principal who may use them.
fn data_key_use() -> impl Strategy<Value = UseStep> {
    let stale = prop::bool::weighted(0.3);
    (0_u8..2, prop::bool::weighted(0.4), 0_u8..12, stale).prop_map(
        |(key, process, data_key, stale)| UseStep {
            principal: 0,
            key,
            destination: None,
            version: None,
            process,
            of_macs: false,
            data_key: Some(data_key),
            stale,
            lie: 0,
        },
    )
}

fn version_transition() -> impl Strategy<Value = Transition> {
    prop_oneof![
        2 => Just(Transition::Suspend),
        2 => Just(Transition::Resume),
        1 => Just(Transition::Disable),
        2 => Just(Transition::Enable),
        1 => Just(Transition::Deactivate),
        2 => Just(Transition::MarkCompromised),
    ]
}

/// Changes and uses of registered data keys, under two keys that can be used.
pub(crate) fn data_key_step() -> impl Strategy<Value = Step> {
    let kind = prop_oneof![
        10 => (any::<u8>(), prop::collection::vec(data_key_use(), 1..6)).prop_map(
            |(sequence, records)| Kind::Uses { incarnation: 5, sequence, records }),
        4 => (0_u8..2).prop_map(
            |key| Kind::Rotate { key, wrong_id: false, offset: 1, blob: 32 }),
        8 => (0_u8..2, 1_u8..9, prop_oneof![9 => Just(0_u8), 1 => 1_u8..6]).prop_map(
            |(key, count, lie)| Kind::OfDataKeys(DataKeyStep::Rewrap { key, count, lie })),
        4 => (0_u8..2, (1_u8..5).prop_map(Some), version_transition()).prop_map(
            |(key, version, transition)| Kind::Transition { key, version, transition }),
        1 => (0_u8..2, prop_oneof![Just(Transition::Suspend), Just(Transition::Resume)]).prop_map(
            |(key, transition)| Kind::Transition { key, version: None, transition }),
        3 => (0_u8..2, any::<bool>(), any::<bool>()).prop_map(
            |(key, by_hand, deactivate_old)| Kind::OfDataKeys(DataKeyStep::SetRewrap { key, by_hand, deactivate_old })),
        2 => (0_u8..2).prop_map(|key| Kind::OfDataKeys(DataKeyStep::RequestRewrap { key })),
        1 => (0_u8..2, prop::option::of(1_u8..5), prop_oneof![Just(None), Just(Some(0))]).prop_map(
            |(key, version, unused_for_ms)| Kind::Destroy { key, version, days: 1, unused_for_ms }),
        2 => (0_u8..12).prop_map(|id| Kind::OfDataKeys(DataKeyStep::DeleteDataKey { id })),
        1 => (prop::bool::weighted(0.5)).prop_map(|give| {
            let role = "use-compromised";
            Kind::Access { give, to: 0, scope: 1, role }
        }),
        3 => Just(Kind::Tick),
    ];
    let time = prop_oneof![20 => 0_i64..2_000, 1 => Just(86_400_000_i64)];
    let kept = prop::bool::weighted(0.3);
    (1_u8..3, time, any::<u8>(), kept, kind).prop_map(
        |(node, time, request, remember_state, kind)| Step {
            node,
            time,
            actor: 0,
            request,
            source: 9,
            remember_state,
            kind,
        },
    )
}

/// The destruction of two keys and of their versions, in every order, and the erasure by two nodes.
pub(crate) fn destruction_step() -> impl Strategy<Value = Step> {
    let version = || prop_oneof![2 => Just(None), 3 => (1_u8..4).prop_map(Some)];
    let transition = prop_oneof![
        6 => Just(Transition::Deactivate),
        2 => Just(Transition::MarkCompromised),
        3 => Just(Transition::CancelDestruction),
        1 => Just(Transition::Suspend),
        1 => Just(Transition::Disable),
        2 => Just(Transition::Enable),
    ];
    let kind = prop_oneof![
        1 => (0_u8..2).prop_map(|key| Kind::Rotate { key, wrong_id: false, offset: 1, blob: 32 }),
        6 => (0_u8..2, version(), transition).prop_map(
            |(key, version, transition)| Kind::Transition { key, version, transition }),
        6 => (0_u8..2, version()).prop_map(
            |(key, version)| Kind::Destroy { key, version, days: 1, unused_for_ms: None }),
        3 => prop_oneof![6 => Just(0_i8), 1 => -3_i8..3].prop_map(Kind::Erased),
        4 => Just(Kind::Tick),
    ];
    let time = prop_oneof![3 => 0_i64..2_000, 1 => Just(86_400_000_i64)];
    let kept = prop::bool::weighted(0.2);
    (1_u8..3, time, any::<u8>(), kept, kind).prop_map(
        |(node, time, request, remember_state, kind)| Step {
            node,
            time,
            actor: 0,
            request,
            source: 9,
            remember_state,
            kind,
        },
    )
}
