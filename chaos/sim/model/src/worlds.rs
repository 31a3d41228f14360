//! A small world for each specification of `conclave_checker::specs`. It offers every event that could happen, also those that break
//! a rule. So the rules alone must keep the promise.

use conclave_checker::specs::Spec;
use conclave_checker::specs::custody::{self, Custody, Ids};
use conclave_checker::specs::gated_use::{self, GatedUse};
use conclave_checker::specs::restore::{self, Life, Restore};
use stateright::{Model, Property};
use std::collections::BTreeMap;

pub(crate) trait World: Spec + Send + Sync + 'static {
    const RULES: &'static [Self::Rule];
    /// Some state must be like this, or the rules would forbid too much.
    const GOAL: &'static str;

    fn events(&self) -> Vec<Self::Event>;

    fn has_reached_goal(&self) -> bool;
}

pub(crate) struct Checked<W: World> {
    pub(crate) without: Option<W::Rule>,
}

impl<W: World> Model for Checked<W> {
    type State = W;
    type Action = W::Event;

    fn init_states(&self) -> Vec<W> {
        vec![W::default()]
    }

    fn actions(&self, world: &W, events: &mut Vec<W::Event>) {
        let is_allowed = |event: &W::Event| {
            world
                .broken_by(event)
                .into_iter()
                .all(|it| Some(it) == self.without)
        };
        events.extend(world.events().into_iter().filter(is_allowed));
    }

    fn next_state(&self, world: &W, event: W::Event) -> Option<W> {
        let mut world = world.clone();
        world.apply(&event);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(W::PROMISE, |_, world: &W| world.keeps_promise()),
            Property::sometimes(W::GOAL, |_, world: &W| world.has_reached_goal()),
        ]
    }
}

const CHANGES_MAX: u64 = 5;
/// At the same time.
const USES_MAX: usize = 3;

impl World for GatedUse {
    const RULES: &'static [gated_use::Rule] = {
        use gated_use::Rule::{
            AcknowledgeAfterCommit, CompareRevisions, ObeyTheState, ReleaseAfterRecord,
        };
        &[
            AcknowledgeAfterCommit,
            ObeyTheState,
            CompareRevisions,
            ReleaseAfterRecord,
        ]
    };
    const GOAL: &'static str = "a result may leave after a revocation that it has overlapped";

    fn events(&self) -> Vec<gated_use::Event> {
        use gated_use::Event::{Acknowledge, Begin, Change, Record, Release};
        let next = (self.changes.len() as u64 + 1).min(CHANGES_MAX);
        let mut events: Vec<_> = (1..=next)
            .map(|revision| Acknowledge { revision })
            .collect();
        if !self.changes.contains_key(&next) {
            events.extend([true, false].map(|allows| Change {
                revision: next,
                allows,
            }));
        }
        events.extend(
            (0..USES_MAX)
                .find(|id| !self.uses.contains_key(id))
                .map(|id| Begin { id }),
        );
        for &id in self.uses.keys() {
            events.extend(self.changes.keys().map(|&revision| Record { id, revision }));
            events.push(Release { id });
        }
        events
    }

    fn has_reached_goal(&self) -> bool {
        self.changes.get(&self.acknowledged) == Some(&false)
            && self
                .broken_by(&gated_use::Event::Release { id: 0 })
                .is_empty()
    }
}

const PEOPLE: usize = 4;
const VERSIONS: usize = 2;
const KEK_MAX: u32 = 3;

impl World for Custody {
    const RULES: &'static [custody::Rule] = {
        use custody::Rule::{
            AQuorumApproves, AllConfirm, NodesBeforeVersions, OneRenewalAtATime,
            OnlyCustodiansApprove, RefuseADroppedKek, RewrapBeforeTheDrop,
        };
        &[
            OnlyCustodiansApprove,
            AQuorumApproves,
            AllConfirm,
            OneRenewalAtATime,
            NodesBeforeVersions,
            RefuseADroppedKek,
            RewrapBeforeTheDrop,
        ]
    };
    const GOAL: &'static str = "other custodians have all keys under the last KEK";

    fn events(&self) -> Vec<custody::Event> {
        use custody::Event::{
            Abandon, Approve, Ceremony, Complete, Confirm, Destroy, Draw, DropOldKek, Propose,
            Renew, Wrap,
        };
        let (teams, threshold) = ([Ids::from([0, 1, 2]), Ids::from([2, 3])], 2);
        if self.custodians.is_empty() {
            return vec![Ceremony {
                custodians: teams[0].clone(),
                threshold,
                kek: 1,
            }];
        }
        let mut events = vec![DropOldKek];
        events.extend(self.behind.iter().copied().map(Renew));
        for version in 0..VERSIONS {
            events.push(Destroy { version });
            events.extend((1..=self.kek).map(|kek| Wrap { version, kek }));
        }
        let Some(handover) = &self.handover else {
            let proposals = teams
                .map(|it| (it, true))
                .into_iter()
                .chain([(self.custodians.clone(), false)]);
            events.extend(proposals.map(|(custodians, has_new_shares)| Propose {
                custodians,
                threshold,
                has_new_shares,
            }));
            return events;
        };
        events.push(Abandon);
        if handover.is_drawn {
            events.extend(handover.unconfirmed.iter().copied().map(Confirm));
            events.extend((self.kek..=KEK_MAX).take(2).map(|kek| Complete {
                kek,
                nodes: Ids::from([0, 1]),
            }));
        } else {
            events.extend((0..PEOPLE).map(Approve).chain([Draw]));
        }
        events
    }

    fn has_reached_goal(&self) -> bool {
        self.custodians.contains(&3)
            && self.old_kek.is_none()
            && self.versions.values().eq(&[KEK_MAX; VERSIONS])
    }
}

const NUMBER_MAX: u32 = 4;
const LIVES: [Life; 4] = [Life::Open, Life::Stopped, Life::Scheduled, Life::Ended];

impl World for Restore {
    const RULES: &'static [restore::Rule] = {
        use restore::Rule::{ReplayEachChange, SkipLostNumbers, WithholdAnEndAfterALostRotation};
        &[
            ReplayEachChange,
            WithholdAnEndAfterALostRotation,
            SkipLostNumbers,
        ]
    };
    const GOAL: &'static str = "a version ends again in a restore";

    fn events(&self) -> Vec<restore::Event> {
        use restore::Event::{Backup, Set};
        let mut events = Vec::new();
        if self.restored.is_some() {
            return events;
        }
        if self.next() <= NUMBER_MAX {
            events.push(Set {
                version: self.next(),
                to: Life::Open,
            });
        }
        for (&version, from) in self.versions.iter().filter(|(_, it)| **it != Life::Ended) {
            events.extend(
                LIVES
                    .into_iter()
                    .filter(|it| it != from)
                    .map(|to| Set { version, to }),
            );
        }
        let Some(backup) = &self.backup else {
            // The last number is left for a lost version.
            events.extend((2..=NUMBER_MAX).contains(&self.next()).then_some(Backup));
            return events;
        };
        let outcomes = backup
            .keys()
            .fold(vec![BTreeMap::new()], |outcomes, version| {
                let with = |others: &BTreeMap<u32, Life>| {
                    LIVES.map(|life| {
                        others
                            .clone()
                            .into_iter()
                            .chain([(*version, life)])
                            .collect()
                    })
                };
                outcomes.iter().flat_map(with).collect()
            });
        for next in 2..=self.next() {
            events.extend(
                outcomes
                    .iter()
                    .cloned()
                    .map(|versions| restore::Event::Restore { versions, next }),
            );
        }
        events
    }

    fn has_reached_goal(&self) -> bool {
        self.restored
            .as_ref()
            .is_some_and(|(versions, _)| versions.values().any(|it| *it == Life::Ended))
    }
}
