//! The world of the custodians' signatures: two regions, a new node, one handover, and a thief.

use crate::worlds::World;
use conclave_checker::specs::Spec as _;
use conclave_checker::specs::signatures::{
    Anchor, Event, Keys, Party, Proof, Rule, Signatures, THIEF,
};

const REGIONS: [Party; 2] = [Party::Region(0), Party::Region(1)];
const HONEST: [usize; 2] = [1, 2];
const ALL: &[usize] = &[THIEF, HONEST[0], HONEST[1]];

/// The right signatures, those for somebody else, and the thief's own three times. Some may not verify.
fn proofs(subject: Party) -> [Proof; 3] {
    let other = REGIONS[usize::from(subject == REGIONS[0])];
    [(subject, ALL), (other, ALL), (subject, &[THIEF; 3])]
        .map(|(subject, signers)| Proof { subject, signers })
}

impl World for Signatures {
    const RULES: &'static [Rule] = &[
        Rule::AThresholdSignsALink,
        Rule::AThresholdSignsAHandover,
        Rule::EachCustodianCountsOnce,
        Rule::StatementsAreExact,
        Rule::KeysMatchTheAnchor,
        Rule::TheRootKeyAuthenticatesTheAnchor,
        Rule::RefuseStrippedKeys,
        Rule::CarryOnlyVerifiedLinks,
        Rule::SharesGoToPinnedNodes,
    ];
    const GOAL: &'static str = "a node is unsealed, and a region keeps its link after a handover";

    fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        // To keep the world small, custodians sign in order, and the second set signs only for one region.
        let subjects: &[_] = match self.set {
            0 => &[REGIONS[0], REGIONS[1], Party::Node, Party::NextCustodians],
            _ => &[REGIONS[1]],
        };
        for &subject in subjects {
            let next = HONEST
                .into_iter()
                .find(|it| !self.signed.contains(&(self.set, subject, *it)));
            events.extend(next.map(|custodian| Event::Sign { custodian, subject }));
        }
        let sets = (0..=self.set).map(Keys::OfSet);
        events.extend(
            sets.chain([Keys::OfThief, Keys::Stripped])
                .map(Event::WriteKeys),
        );
        let forged = [
            (Keys::OfThief, None),
            (Keys::OfSet(self.set), Some(REGIONS[1])),
        ];
        let forged = forged.map(|(keys, region)| Anchor {
            keys,
            regions: region.into_iter().collect(),
        });
        events.extend(
            self.authentic
                .iter()
                .cloned()
                .chain(forged)
                .map(Event::WriteAnchor),
        );
        for region in REGIONS {
            events.extend(proofs(region).map(|proof| Event::Release { region, proof }));
        }
        if self.set == 0 {
            events.extend(HONEST.map(|custodian| Event::SendShare { custodian }));
            for link in [None, Some((REGIONS[0], proofs(REGIONS[0])[0]))] {
                events
                    .extend(proofs(Party::NextCustodians).map(|proof| Event::Draw { proof, link }));
            }
        }
        events
    }

    fn has_reached_goal(&self) -> bool {
        let proof = Proof {
            subject: REGIONS[0],
            signers: &[],
        };
        let release = Event::Release {
            region: REGIONS[0],
            proof,
        };
        self.holders.contains(&Party::Node) && self.broken_by(&release).is_empty()
    }
}
