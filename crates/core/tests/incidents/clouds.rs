//! A cluster with a target in a cloud, for the attacks on copies. `crates/bridge/tests` has the bridge, and the checks of wrapping keys.

mod attacks;

use crate::incidents::cluster::{Cluster, create_as, key, key_spec, rotate, use_record, who};
use conclave_core::clouds::{
    Cloud, CloudCopy, CloudStep, CloudTarget, CopyReport, ObservedKey, ObservedVersion, Order,
    RemoteState, Report, Trust, Wanted,
};
use conclave_core::{
    Call, Change, KeySpec, Later, Operation, Revision, UseFields, UseRecord, VersionNumber,
};

pub(crate) const KEY: &str = "a/out";
pub(crate) const TARGET: &str = "a/google";

fn place(trust: Trust, needs_approvals: bool) -> CloudTarget {
    let [project, region, key_ring] = ["p", "r", "k"].map(str::to_owned);
    CloudTarget {
        cloud: Cloud::Google {
            project,
            region,
            key_ring,
        },
        prefix: String::new(),
        trust,
        needs_approvals,
        revision: Revision(0),
        later: Later(()),
    }
}

pub(crate) fn step(it: CloudStep) -> Change {
    Change::Cloud(it.into())
}

fn add_target(it: CloudTarget) -> Change {
    step(CloudStep::AddTarget(key(TARGET), it))
}

fn exportable(name: &str, id: u8) -> Change {
    create_as(
        KeySpec {
            exportable: true,
            ..key_spec(name, None)
        },
        [id; 16],
    )
}

impl Cluster {
    fn with_target() -> Self {
        let mut it = Self::with_rules(&["allow bridge bridge on a"]);
        it.must("root", exportable(KEY, 9));
        it.must(
            "root",
            add_target(place(Trust::Bridge(who("bridge")), false)),
        );
        it
    }

    /// Version 1 is in the cloud, and version 2 waits.
    pub(crate) fn with_copy() -> Self {
        let mut it = Self::with_target();
        it.must("root", it.order(KEY, Wanted::Enabled));
        it.deliver(&[1]);
        it.must("root", rotate(KEY, 9, 2));
        it
    }

    fn report(&self, copies: Vec<CopyReport>, others: Vec<ObservedKey>) -> Change {
        let revision = self
            .state
            .clouds()
            .target(&key(TARGET))
            .expect("it exists")
            .target
            .revision;
        step(CloudStep::Report(Report {
            target: key(TARGET),
            revision,
            copies,
            others,
            end: Some(String::new()),
            later: Later(()),
        }))
    }

    /// The bridge fetches these versions, and says that the cloud has them.
    pub(crate) fn deliver(&mut self, versions: &[u32]) {
        for it in versions {
            assert!(
                self.fetch("bridge", KEY, *it)
                    .is_none_or(|it| self.records(it))
            );
        }
        self.see(versions);
    }

    pub(crate) fn copy(&self) -> &CloudCopy {
        self.state
            .clouds()
            .copy(&key(TARGET), &key(KEY))
            .expect("it exists")
    }

    /// Builds an order, and fills in the place and the lost versions as a node does.
    pub(crate) fn order(&self, name: &str, wanted: Wanted) -> Change {
        let (key, target) = (key(name), key(TARGET));
        let place = self
            .state
            .clouds()
            .target(&target)
            .ok()
            .map(|it| it.target.clone());
        let again = self
            .state
            .clouds()
            .copy(&target, &key)
            .zip(place.as_ref())
            .map(|(it, place)| {
                it.lost(place, self.state.keys().get(&key).expect("it exists"), None)
            });
        step(CloudStep::Order(Order {
            key,
            version: None,
            wanted,
            target,
            place,
            sends_again: true,
            again: again
                .filter(|_| wanted == Wanted::Enabled)
                .unwrap_or_default(),
            later: Later(()),
        }))
    }

    /// The bridge says that it has carried out the open order, and that the cloud has these versions.
    fn see(&mut self, versions: &[u32]) {
        let state = RemoteState::Enabled;
        let version = |it: &u32| ObservedVersion {
            id: it.to_string(),
            number: Some(VersionNumber(*it)),
            state,
            later: Later(()),
        };
        let seen = ObservedKey {
            id: "id".to_owned(),
            name: "out".to_owned(),
            mark: self.copy().mark.clone(),
            state,
            versions: versions.iter().map(version).collect(),
            ..ObservedKey::default()
        };
        let done = self.copy().order.as_ref().map_or(Revision(0), |it| it.id);
        let copy = CopyReport {
            key: key(KEY),
            seen,
            arrived: versions.iter().copied().map(VersionNumber).collect(),
            done,
            later: Later(()),
        };
        self.must("bridge", self.report(vec![copy], Vec::new()));
    }

    /// The record of an export to the bridge, if this state allows it.
    pub(crate) fn fetch(&self, by: &str, name: &str, version: u32) -> Option<UseRecord> {
        let permit = self.state.decide_delivery(
            &Call::of(&who(by)),
            &key(name),
            VersionNumber(version),
            &key(TARGET),
        );
        Some(UseRecord {
            principal: who(by),
            operation: Operation::ExportKey,
            key: Some(permit.ok()?.used_key()),
            refusal: None,
            exported_to: Some([1; 32]),
            later: Later(UseFields {
                target: Some(key(TARGET)),
                later: Later(()),
            }),
            ..use_record(&self.state, "")
        })
    }

    pub(crate) fn fetchable(&self) -> Vec<u32> {
        (0..9)
            .filter(|it| self.fetch("bridge", KEY, *it).is_some())
            .collect()
    }

    fn differences(&self) -> Vec<&'static str> {
        let target = &self
            .state
            .clouds()
            .target(&key(TARGET))
            .expect("it exists")
            .target;
        let all = self
            .copy()
            .differences(target, self.state.keys().get(&key(KEY)).expect("it exists"));
        all.iter()
            .map(conclave_core::clouds::Difference::kind)
            .collect()
    }
}
