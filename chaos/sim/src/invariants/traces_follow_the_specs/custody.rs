//! The steps of handovers, by their audit records, and the KEK of each version, by the state.

use conclave_checker::specs::Spec as _;
use conclave_checker::specs::custody::{Custody, Event, Ids};
use conclave_core::custody::HandoverKind;
use conclave_core::members::Seat;
use conclave_core::{
    AuditOperation as Op, AuditRecord, KeyId, NodeId, State, VersionNumber, Wrapped,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Trace {
    spec: Custody,
    people: Numbers<String>,
    versions: Numbers<(KeyId, VersionNumber)>,
    /// The id of the last handover.
    set: String,
    pub(super) completed: u64,
    /// The first one.
    pub(super) problem: Option<String>,
}

struct Numbers<T>(BTreeMap<T, usize>);

impl<T> Default for Numbers<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Ord> Numbers<T> {
    fn of(&mut self, name: T) -> usize {
        let next = self.0.len();
        *self.0.entry(name).or_insert(next)
    }
}

fn number(node: NodeId) -> usize {
    usize::try_from(node.0).expect("the simulator runs on 64 bits")
}

fn nodes(state: &State) -> Ids {
    let with_keys = state
        .members()
        .those(|it: &Seat| it.has_joined() && !it.member.is_tiebreaker);
    with_keys.into_iter().map(number).collect()
}

impl Trace {
    pub(super) fn note(&mut self, index: u64, state: &State, records: &[&AuditRecord]) {
        let mut events: Vec<_> = records
            .iter()
            .filter_map(|it| self.step(state, it))
            .collect();
        // Its record may come before that of the last confirmation.
        let is_last = |it: &Event| matches!(it, Event::Complete { .. });
        events.sort_by_key(is_last);
        self.completed += u64::from(events.iter().any(is_last));
        events.extend(
            (&self.spec.behind - &nodes(state))
                .into_iter()
                .map(Event::Renew),
        );
        for key in state.keys().list("", None) {
            for (number, it) in key.versions.iter() {
                let version = self.versions.of((key.info.id, number));
                // A lent key begins with a placeholder.
                let kek = it
                    .wrapped
                    .as_ref()
                    .filter(|it| **it != Wrapped::nothing())
                    .map(|it| it.kek.0);
                if self.spec.versions.get(&version) != kek.as_ref() {
                    events.push(kek.map_or(Event::Destroy { version }, |kek| Event::Wrap {
                        version,
                        kek,
                    }));
                }
            }
        }
        if let Err(why) = events.iter().try_for_each(|it| self.spec.follow(it)) {
            self.problem
                .get_or_insert(format!("at entry {index}, {why}"));
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "few operations are about custody"
    )]
    fn step(&mut self, state: &State, record: &AuditRecord) -> Option<Event> {
        let custody = state.custody()?;
        let kek = custody.wrapped.software_kek.kek.0;
        Some(match record.known_operation().ok()? {
            Op::InitCustody => Event::Ceremony {
                custodians: custody
                    .custodians
                    .iter()
                    .map(|it| self.people.of(it.name.to_string()))
                    .collect(),
                threshold: custody.threshold.into(),
                kek,
            },
            Op::ProposeHandover => {
                let it = state.custodians().succession().handover.as_ref()?;
                self.set = it.id.to_string();
                Event::Propose {
                    custodians: it
                        .custodians
                        .keys()
                        .map(|it| self.people.of(it.to_string()))
                        .collect(),
                    threshold: it.threshold.into(),
                    has_new_shares: it.kind != HandoverKind::RotateKek,
                }
            }
            Op::ApproveHandover => Event::Approve(self.people.of(record.principal.clone())),
            Op::DrawHandover => Event::Draw,
            Op::ConfirmShare if record.detail.contains(&self.set) => {
                Event::Confirm(self.people.of(record.principal.clone()))
            }
            Op::AbandonHandover => Event::Abandon,
            Op::CompleteHandover => Event::Complete {
                kek,
                nodes: nodes(state),
            },
            Op::RenewNode => Event::Renew(number(NodeId(record.node_id))),
            Op::DropOldKek => Event::DropOldKek,
            _ => return None,
        })
    }
}
