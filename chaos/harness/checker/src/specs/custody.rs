//! Handovers to other custodians, and the renewal of the KEK that comes with a new root key (docs/adr/0027).

use super::{Spec, failing};
use std::collections::{BTreeMap, BTreeSet};

/// Custodians, nodes and key versions are numbers here.
pub type Ids = BTreeSet<usize>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Custody {
    pub custodians: Ids,
    threshold: usize,
    /// Custodians who may never have got their share.
    unconfirmed: Ids,
    pub handover: Option<Handover>,
    /// The root key wraps this KEK, and during a renewal also the one before it.
    pub kek: u32,
    pub old_kek: Option<u32>,
    /// Nodes that may have only the old KEK.
    pub behind: Ids,
    /// The KEK of each version.
    pub versions: BTreeMap<usize, u32>,
    was_seized: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Handover {
    custodians: Ids,
    threshold: usize,
    approvals: Ids,
    pub is_drawn: bool,
    pub unconfirmed: Ids,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Ceremony {
        custodians: Ids,
        threshold: usize,
        kek: u32,
    },
    /// Without `has_new_shares`, only the KEK changes.
    Propose {
        custodians: Ids,
        threshold: usize,
        has_new_shares: bool,
    },
    Approve(usize),
    Draw,
    Confirm(usize),
    Abandon,
    /// With a new KEK, these nodes must get it.
    Complete {
        kek: u32,
        nodes: Ids,
    },
    /// The node has the new KEK, or no keys at all, or has left.
    Renew(usize),
    /// New material, or a re-wrap. Its node may have wrapped it long ago.
    Wrap {
        version: usize,
        kek: u32,
    },
    Destroy {
        version: usize,
    },
    DropOldKek,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    OnlyCustodiansApprove,
    AQuorumApproves,
    AllConfirm,
    OneRenewalAtATime,
    NodesBeforeVersions,
    RefuseADroppedKek,
    RewrapBeforeTheDrop,
}

impl Custody {
    fn has_kek(&self, kek: u32) -> bool {
        kek == self.kek || Some(kek) == self.old_kek
    }

    fn complete(&mut self, kek: u32, nodes: &Ids) {
        let Some(new) = self.handover.take() else {
            return;
        };
        self.was_seized |= (&new.approvals & &self.custodians).len() < self.threshold;
        (self.custodians, self.threshold) = (new.custodians, new.threshold);
        self.unconfirmed = new.unconfirmed;
        if kek != self.kek {
            (self.old_kek, self.kek) = (Some(self.kek), kek);
            self.behind.clone_from(nodes);
        }
    }
}

impl Spec for Custody {
    type Event = Event;
    type Rule = Rule;

    const PROMISE: &'static str =
        "only a quorum changes the custody, and the custodians and each node can open every key";

    fn broken_by(&self, event: &Event) -> Vec<Rule> {
        let handover = self.handover.as_ref();
        match event {
            Event::Approve(who) => {
                failing([(Rule::OnlyCustodiansApprove, self.custodians.contains(who))])
            }
            Event::Draw => failing([(
                Rule::AQuorumApproves,
                handover.is_some_and(|it| it.approvals.len() >= self.threshold),
            )]),
            Event::Complete { kek, .. } => failing([
                (
                    Rule::AllConfirm,
                    handover.is_some_and(|it| it.is_drawn && it.unconfirmed.is_empty()),
                ),
                (
                    Rule::OneRenewalAtATime,
                    *kek == self.kek || self.old_kek.is_none(),
                ),
            ]),
            Event::Wrap { kek, .. } => failing([
                (Rule::RefuseADroppedKek, self.has_kek(*kek)),
                (
                    Rule::NodesBeforeVersions,
                    *kek != self.kek || self.behind.is_empty(),
                ),
            ]),
            Event::DropOldKek => failing([(
                Rule::RewrapBeforeTheDrop,
                self.versions.values().all(|it| *it == self.kek),
            )]),
            Event::Ceremony { .. }
            | Event::Propose { .. }
            | Event::Confirm(_)
            | Event::Abandon
            | Event::Renew(_)
            | Event::Destroy { .. } => Vec::new(),
        }
    }

    fn apply(&mut self, event: &Event) {
        match (event.clone(), &mut self.handover) {
            (
                Event::Ceremony {
                    custodians,
                    threshold,
                    kek,
                },
                _,
            ) => {
                *self = Self {
                    custodians,
                    threshold,
                    kek,
                    ..Self::default()
                };
            }
            (
                Event::Propose {
                    custodians,
                    threshold,
                    has_new_shares,
                },
                handover,
            ) => {
                let unconfirmed = if has_new_shares {
                    custodians.clone()
                } else {
                    Ids::new()
                };
                *handover = Some(Handover {
                    custodians,
                    threshold,
                    approvals: Ids::new(),
                    is_drawn: false,
                    unconfirmed,
                });
            }
            (Event::Approve(who), Some(handover)) => _ = handover.approvals.insert(who),
            (Event::Draw, Some(handover)) => handover.is_drawn = true,
            (Event::Confirm(who), Some(handover)) if handover.is_drawn => {
                handover.unconfirmed.remove(&who);
            }
            (Event::Approve(_) | Event::Draw | Event::Confirm(_), _) => {}
            (Event::Abandon, handover) => *handover = None,
            (Event::Complete { kek, nodes }, _) => self.complete(kek, &nodes),
            (Event::Renew(node), _) => _ = self.behind.remove(&node),
            (Event::Wrap { version, kek }, _) => _ = self.versions.insert(version, kek),
            (Event::Destroy { version }, _) => _ = self.versions.remove(&version),
            (Event::DropOldKek, _) => self.old_kek = None,
        }
    }

    fn keeps_promise(&self) -> bool {
        let opens_everywhere =
            |kek: &u32| self.has_kek(*kek) && (*kek != self.kek || self.behind.is_empty());
        !self.was_seized
            && (&self.custodians - &self.unconfirmed).len() >= self.threshold
            && self.versions.values().all(opens_everywhere)
    }
}
