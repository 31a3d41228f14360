//! The commands about targets in clouds, and what their rows hold.

use crate::golden::{golden, values};
use conclave_core::clouds::{
    Cloud, CloudStep, CloudTarget, CopyReport, ObservedKey, ObservedVersion, Order, RemoteState,
    Report, Trust, Wanted,
};
use conclave_core::{
    Actor, Change, KeyName, Later, PrincipalName, Revision, TimeMs, VersionNumber,
};

#[test]
fn the_clouds_are_written_as_before() {
    let ([key, target], text) = (
        ["a/k", "a/t"].map(|it| KeyName::new(it).unwrap()),
        str::to_owned,
    );
    let places = places();
    let number = VersionNumber(3);
    let seen = sighting(number);
    let copies = vec![CopyReport {
        key: key.clone(),
        seen: seen.clone(),
        arrived: [number].into(),
        done: Revision(7),
        later: Later(()),
    }];
    let order = |wanted| {
        let (key, target, place) = (key.clone(), target.clone(), Some(places[0].clone()));
        CloudStep::Order(Order {
            key,
            version: Some(number),
            wanted,
            target,
            place,
            sends_again: true,
            again: [number].into(),
            later: Later(()),
        })
    };
    let steps = (places
        .iter()
        .map(|it| CloudStep::AddTarget(target.clone(), it.clone())))
    .chain([Wanted::Enabled, Wanted::Disabled, Wanted::Deleted].map(order))
    .chain([
        CloudStep::Report(Report {
            target: target.clone(),
            revision: Revision(8),
            copies,
            others: vec![seen],
            end: Some(text("e")),
            later: Later(()),
        }),
        CloudStep::RemoveTarget {
            target: target.clone(),
            force: true,
        },
    ]);
    let written: Vec<_> = steps
        .map(|it| {
            (
                text("command"),
                values::write(1, Actor::Node, Change::Cloud(it.into())).encode(),
            )
        })
        .collect();
    golden("clouds.txt", &written);
}

fn sighting(number: VersionNumber) -> ObservedKey {
    let text = str::to_owned;
    let version = |state| ObservedVersion {
        id: text("v"),
        number: Some(number),
        state,
        later: Later(()),
    };
    ObservedKey {
        id: text("i"),
        name: text("n"),
        state: RemoteState::Enabled,
        algorithm: text("a"),
        mark: text("m"),
        current: text("c"),
        versions: RemoteState::ALL.map(version).into(),
        expires: true,
        rotates: false,
        created_at: Some(TimeMs(4)),
        used_at: Some(TimeMs(5)),
        inspected_at: Some(TimeMs(6)),
        problem: text("p"),
        later: Later(()),
    }
}

fn places() -> [CloudTarget; 3] {
    let text = str::to_owned;
    [
        (
            Cloud::Aws {
                account: text("1"),
                region: text("r"),
            },
            Trust::Bridge(PrincipalName::new("b").expect("it is a name")),
        ),
        (Cloud::Azure { vault: text("v") }, Trust::Key([1; 32])),
        (
            Cloud::Google {
                project: text("p"),
                region: text("r"),
                key_ring: text("k"),
            },
            Trust::Roots(vec![vec![2]]),
        ),
    ]
    .map(|(cloud, trust)| CloudTarget {
        cloud,
        prefix: text("c-"),
        trust,
        needs_approvals: true,
        revision: Revision(9),
        later: Later(()),
    })
}
