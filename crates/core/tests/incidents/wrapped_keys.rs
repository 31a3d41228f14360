//! Somebody has seen a wrapped key, and brings it to its reusable import job again.

use crate::incidents::cluster::{
    Cluster, DAY, HOUR, destroy, key, key_spec, transition_of, wrapped,
};
use crate::incidents::imports::{JOB, job};
use conclave_core::{
    Algorithm, Change, ImportMarks, ImportTarget, KeyId, KeySpec, Later, Level, Loan, Material,
    Refusal, SetId, TimeMs, Transition, VersionNumber,
};

const USED: Option<Refusal> = Some(Refusal::WrappedKeyUsed(JOB));

pub(crate) fn reusable_job() -> Change {
    let mut change = job("a");
    if let Change::CreateImportJob(new) = &mut change {
        new.later.is_reusable = true;
    }
    change
}

/// The numbers stand for the material, and for the way in which it was wrapped.
pub(crate) fn import(target: ImportTarget, (fingerprint, wrapping): (u8, u8)) -> Change {
    let mut material = Material::from(wrapped());
    material.later.import = Some(ImportMarks {
        fingerprint: [fingerprint; 32],
        wrapping: [wrapping; 16],
    });
    Change::Import {
        job: JOB,
        target,
        material: material.into(),
        digest: [wrapping; 32],
    }
}

pub(crate) fn new_key(spec: KeySpec, id: u8) -> ImportTarget {
    ImportTarget::Key {
        spec,
        id: KeyId([id; 16]),
        set: SetId([2; 16]),
    }
}

pub(crate) fn version(number: u32) -> ImportTarget {
    ImportTarget::Version {
        name: key("a/k"),
        id: KeyId([1; 16]),
        version: VersionNumber(number),
    }
}

fn imported() -> Cluster {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", reusable_job());
    cluster.must("root", import(new_key(key_spec("a/k", None), 1), (7, 7)));
    cluster
}

#[test]
fn a_wrapped_key_goes_to_no_second_key() {
    let (mut cluster, same) = (imported(), key_spec("a/copy", None));
    cluster.state = cluster.clone().reloaded();
    let exportable = KeySpec {
        exportable: true,
        ..same.clone()
    };
    let other_purpose = KeySpec {
        algorithm: Algorithm::HmacSha256,
        ..same.clone()
    };
    for spec in [same, exportable.clone(), other_purpose] {
        assert_eq!(
            cluster
                .write("root", import(new_key(spec, 2), (7, 7)))
                .err(),
            USED
        );
    }
    // The owner can wrap the material again.
    cluster.must("root", import(new_key(exportable, 2), (7, 8)));
    assert_eq!(
        cluster.write("root", import(version(2), (7, 8))).err(),
        USED
    );
}

#[test]
fn a_wrapped_key_does_not_undo_the_end_of_its_key_or_its_version() {
    let mut cluster = imported();
    let again = || import(new_key(key_spec("a/k", None), 2), (7, 7));
    assert_eq!(cluster.refuses("root", again()), "KEY_EXISTS");
    cluster.must("root", import(version(2), (7, 7)));
    cluster.must(
        "root",
        transition_of("a/k", Some(1), Transition::MarkCompromised),
    );
    assert_eq!(
        cluster.write("root", import(version(3), (7, 7))).err(),
        USED
    );
    cluster.must("root", destroy("a/k", None, 1));
    cluster.must("root", Change::ReleaseName { name: key("a/k") });
    assert_eq!(cluster.write("root", again()).err(), USED);
}

#[test]
fn a_wrapped_key_does_not_lengthen_a_loan_or_undo_a_removal() {
    let mut cluster = Cluster::with_lent_key();
    cluster.must("root", reusable_job());
    let lend = |until: Option<u64>, wrapping| {
        let loan = Loan {
            fingerprint: [7; 32],
            until: until.map(TimeMs),
            later: Later::default(),
        };
        import(
            ImportTarget::Loan {
                name: key("a/lent"),
                id: KeyId([9; 16]),
                loan,
            },
            (7, wrapping),
        )
    };
    for (until, expected) in [
        (Some(DAY), None),
        (Some(DAY), None),
        (Some(DAY + 1), USED),
        (None, USED),
    ] {
        assert_eq!(cluster.write("root", lend(until, 7)).err(), expected);
    }
    cluster.must(
        "root",
        Change::RemoveMaterial {
            name: key("a/lent"),
        },
    );
    assert_eq!(cluster.write("root", lend(Some(DAY), 7)).err(), USED);
    cluster.must("root", lend(None, 8));
}

#[test]
fn wrapped_keys_are_remembered_as_long_as_their_job() {
    let mut cluster = imported();
    let rows = |it: &Cluster| {
        it.clone()
            .rows()
            .keys()
            .filter(|(table, _)| *table == conclave_core::Table::Imports)
            .count()
    };
    assert_eq!(rows(&cluster), 2);
    let mut same = cluster.clone();
    assert_eq!(same.reloaded(), same.state);
    cluster.tick_at(2 * HOUR);
    assert_eq!(rows(&cluster), 0);
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn a_node_that_has_missed_the_level_tries_again() {
    let mut unmarked = import(version(2), (8, 8));
    assert_eq!(unmarked.since(), Level::FOURTH);
    if let Change::Import { material, .. } = &mut unmarked {
        material.later.import = None;
    }
    assert_eq!(imported().write("root", unmarked), Err(Refusal::Conflict));
}
