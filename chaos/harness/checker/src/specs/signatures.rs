//! The custodians' signatures: who gets key material, although a thief can write any replicated state. The thief has a node's identity,
//! and one share of each set.

use super::{Spec, failing};
use std::collections::BTreeSet;

pub const THRESHOLD: usize = 3;
/// The custodian whose share the thief has.
pub const THIEF: usize = 0;

/// Somebody who could get key material, and so the subject of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    Region(usize),
    Node,
    NextCustodians,
}

/// Whose public keys the state has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Keys {
    OfSet(usize),
    OfThief,
    /// As in a cluster that requires no signatures.
    Stripped,
}

/// Under the root key, it names the custodians' keys, and the regions that earlier custodians have signed for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Anchor {
    pub keys: Keys,
    pub regions: BTreeSet<Party>,
}

/// Signatures of one statement, as a link or a handover in the state has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    pub subject: Party,
    pub signers: &'static [usize],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Signatures {
    /// The present set of shares.
    pub set: usize,
    /// By honest custodians: the set, the subject and the custodian. For a node, a signature is a pin.
    pub signed: BTreeSet<(usize, Party, usize)>,
    /// The replicated state has these two.
    pub keys: Keys,
    pub anchor: Anchor,
    /// The anchors that the root key has authenticated, one for each set.
    pub authentic: Vec<Anchor>,
    /// The honest custodians who have sent their shares to the node.
    sent: BTreeSet<usize>,
    pub holders: BTreeSet<Party>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Sign {
        custodian: usize,
        subject: Party,
    },
    WriteKeys(Keys),
    WriteAnchor(Anchor),
    /// An unsealed node serves a link that it finds in the state.
    Release {
        region: Party,
        proof: Proof,
    },
    /// An unsealed node makes the next shares and the next anchor. This takes one link along.
    Draw {
        proof: Proof,
        link: Option<(Party, Proof)>,
    },
    SendShare {
        custodian: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    AThresholdSignsALink,
    AThresholdSignsAHandover,
    EachCustodianCountsOnce,
    StatementsAreExact,
    KeysMatchTheAnchor,
    TheRootKeyAuthenticatesTheAnchor,
    RefuseStrippedKeys,
    CarryOnlyVerifiedLinks,
    SharesGoToPinnedNodes,
}

impl Default for Signatures {
    fn default() -> Self {
        let (keys, regions) = (Keys::OfSet(0), BTreeSet::new());
        let anchor = Anchor { keys, regions };
        Self {
            set: 0,
            signed: BTreeSet::new(),
            keys,
            authentic: vec![anchor.clone()],
            anchor,
            sent: BTreeSet::new(),
            holders: BTreeSet::new(),
        }
    }
}

impl Signatures {
    /// The rules that a node breaks if it believes the proof. Without enough signatures, this is `threshold`.
    fn judge(&self, party: Party, proof: Proof, threshold: Rule) -> Vec<Rule> {
        let verifies = |custodian: &&usize| match self.keys {
            Keys::OfSet(set) => {
                **custodian == THIEF || self.signed.contains(&(set, proof.subject, **custodian))
            }
            Keys::OfThief => true,
            Keys::Stripped => false,
        };
        if self.keys == Keys::Stripped {
            return vec![Rule::RefuseStrippedKeys];
        }
        let valid: Vec<_> = proof.signers.iter().filter(verifies).collect();
        let distinct: BTreeSet<_> = valid.iter().collect();
        let is_listed = self.anchor.regions.contains(&party);
        failing([
            (
                Rule::TheRootKeyAuthenticatesTheAnchor,
                self.authentic.contains(&self.anchor),
            ),
            (Rule::KeysMatchTheAnchor, self.keys == self.anchor.keys),
            (threshold, is_listed || valid.len() >= THRESHOLD),
            (Rule::EachCustodianCountsOnce, distinct.len() == valid.len()),
            (Rule::StatementsAreExact, proof.subject == party),
        ])
    }

    /// The thief signs for everybody.
    fn has_threshold(&self, party: Party) -> bool {
        (0..=self.set).any(|set| {
            let honest = self.signed.iter().filter(|it| (it.0, it.1) == (set, party));
            honest.count() + 1 >= THRESHOLD
        })
    }
}

impl Spec for Signatures {
    type Event = Event;
    type Rule = Rule;

    const PROMISE: &'static str =
        "nobody holds key material whom a threshold of custodians did not sign for";

    fn broken_by(&self, event: &Event) -> Vec<Rule> {
        match *event {
            Event::Release { region, proof } => {
                self.judge(region, proof, Rule::AThresholdSignsALink)
            }
            Event::Draw { proof, link } => {
                let mut broken =
                    self.judge(Party::NextCustodians, proof, Rule::AThresholdSignsAHandover);
                let verifies = |(region, proof)| {
                    self.judge(region, proof, Rule::AThresholdSignsALink)
                        .is_empty()
                };
                broken.extend(failing([(
                    Rule::CarryOnlyVerifiedLinks,
                    link.is_none_or(verifies),
                )]));
                broken
            }
            Event::SendShare { custodian } => failing([(
                Rule::SharesGoToPinnedNodes,
                self.signed.contains(&(self.set, Party::Node, custodian)),
            )]),
            Event::Sign { .. } | Event::WriteKeys(_) | Event::WriteAnchor(_) => Vec::new(),
        }
    }

    fn apply(&mut self, event: &Event) {
        match event.clone() {
            Event::Sign { custodian, subject } => {
                self.signed.insert((self.set, subject, custodian));
            }
            Event::WriteKeys(keys) => self.keys = keys,
            Event::WriteAnchor(anchor) => self.anchor = anchor,
            Event::Release { region, .. } => _ = self.holders.insert(region),
            Event::Draw { link, .. } => {
                self.set += 1;
                self.keys = Keys::OfSet(self.set);
                self.anchor = Anchor {
                    keys: self.keys,
                    regions: link.map(|(region, _)| region).into_iter().collect(),
                };
                self.authentic.push(self.anchor.clone());
                self.holders.insert(Party::NextCustodians);
                self.sent.clear();
            }
            Event::SendShare { custodian } => {
                self.sent.insert(custodian);
                if self.sent.len() + 1 >= THRESHOLD {
                    self.holders.insert(Party::Node);
                }
            }
        }
    }

    fn keeps_promise(&self) -> bool {
        self.holders.iter().all(|it| self.has_threshold(*it))
    }
}
