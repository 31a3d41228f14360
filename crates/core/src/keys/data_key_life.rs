//! The life of a registered data key. Only data keys that ask for a life at their registration have one (docs/adr/0044).

use super::labels::describe_labels;
use crate::codec::Later;
use crate::context::Labels;
use crate::descriptor::{About, Descriptor};
use crate::erasure::RecoveryFields;
use crate::ids::{DataKeyId, Revision, TimeMs};
use crate::level::{Feature, Level};
use crate::lifecycle::{Direction, KeyState};
use crate::rules::Permission;
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Range;

/// A label name that begins like this is unique: under one key, no two data keys with a life have it.
pub const UNIQUE_PREFIX: &str = "unique:";

/// The fields of a data key that came with the second level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKeyFields {
    pub life: Option<Box<DataKeyLife>>,
    pub later: Later<RecoveryFields>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKeyLife {
    /// The state at the registration or at the last change. So a correction of the time cannot undo a step.
    pub reached: KeyState,
    pub activate_at: Option<TimeMs>,
    pub deactivate_at: Option<TimeMs>,
    pub compromised_at: Option<TimeMs>,
    /// `None` if nobody has changed the data key since its registration.
    pub changed_at: Option<TimeMs>,
}

/// A step without a time happens at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifeStep {
    Activate(Option<TimeMs>),
    Deactivate(Option<TimeMs>),
    MarkCompromised,
}

/// Changes the labels of a data key, or its state, or both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKeyChange {
    pub id: DataKeyId,
    /// The revision that the data key must have.
    pub expected: Option<Revision>,
    pub set: Labels,
    pub remove: BTreeSet<String>,
    /// The data key that loses the unique labels of `set`, if it has them.
    pub take_from: Option<DataKeyId>,
    pub step: Option<LifeStep>,
    pub later: Later<()>,
}

impl DataKeyFields {
    pub fn with(life: Option<DataKeyLife>) -> Later<Self> {
        Later(Self {
            life: life.map(Box::new),
            later: Later::default(),
        })
    }

    pub(crate) fn recoveries(&self) -> u32 {
        self.later.recoveries
    }

    pub(crate) fn since(&self) -> Level {
        if self.recoveries() > 0 {
            Feature::ProtectionPeriod.level()
        } else {
            Level::FIRST
        }
    }
}

impl DataKeyLife {
    pub fn new(activate_at: Option<TimeMs>, deactivate_at: Option<TimeMs>) -> Self {
        Self {
            reached: KeyState::PreActive,
            activate_at,
            deactivate_at,
            compromised_at: None,
            changed_at: None,
        }
    }

    pub fn state(&self, now: TimeMs) -> KeyState {
        let has_reached =
            |state, date: Option<TimeMs>| self.reached == state || date.is_some_and(|it| it <= now);
        if self.reached == KeyState::Compromised {
            KeyState::Compromised
        } else if has_reached(KeyState::Deactivated, self.deactivate_at) {
            KeyState::Deactivated
        } else if has_reached(KeyState::Active, self.activate_at) {
            KeyState::Active
        } else {
            KeyState::PreActive
        }
    }

    /// The times around `now` in which no date passes.
    pub(crate) fn steady(&self, now: TimeMs) -> Range<TimeMs> {
        let dates = || self.activate_at.into_iter().chain(self.deactivate_at);
        let start = dates().filter(|it| *it <= now).max().unwrap_or_default();
        let end = dates().filter(|it| *it > now).min();
        start..end.unwrap_or(TimeMs(u64::MAX))
    }

    /// Without a direction, the caller only fetches the data key.
    pub(crate) fn allows(&self, direction: Option<Direction>, now: TimeMs) -> bool {
        match direction {
            None => true,
            Some(Direction::Protect) => self.state(now) == KeyState::Active,
            Some(Direction::Process) => self.state(now) != KeyState::PreActive,
        }
    }

    /// The error is the state that forbids the step.
    pub(crate) fn after(mut self, step: Option<LifeStep>, now: TimeMs) -> Result<Self, KeyState> {
        use KeyState::{Active, Deactivated, PreActive};
        match (step, self.state(now)) {
            (None, _) => {}
            (Some(LifeStep::Activate(at)), PreActive) => self.activate_at = at.or(Some(now)),
            (Some(LifeStep::Deactivate(at)), PreActive | Active) => {
                self.deactivate_at = at.or(Some(now));
            }
            (Some(LifeStep::MarkCompromised), PreActive | Active | Deactivated) => {
                (self.reached, self.compromised_at) = (KeyState::Compromised, Some(now));
            }
            (Some(_), state) => return Err(state),
        }
        (self.reached, self.changed_at) = (self.state(now), Some(now));
        Ok(self)
    }
}

impl LifeStep {
    pub(crate) fn operation(step: Option<Self>) -> Op {
        match step {
            None => Op::UpdateDataKeyLabels,
            Some(Self::Activate(_)) => Op::ActivateDataKey,
            Some(Self::Deactivate(_)) => Op::DeactivateDataKey,
            Some(Self::MarkCompromised) => Op::MarkDataKeyCompromised,
        }
    }
}

impl DataKeyChange {
    pub(super) fn of_step(id: DataKeyId, step: LifeStep) -> Self {
        Self {
            id,
            expected: None,
            set: Labels::default(),
            remove: BTreeSet::new(),
            take_from: None,
            step: Some(step),
            later: Later(()),
        }
    }

    pub(crate) fn describe(&self) -> Descriptor<'_> {
        let operation = LifeStep::operation(self.step);
        Descriptor::new(
            operation,
            Permission::ChangeDataKey,
            About::DataKey(self.id),
        )
        .detail(describe_labels(&self.set, &self.remove))
        .not_in_history()
        .needs(Feature::DataKeyLifecycle)
    }
}

pub(crate) fn unique_labels(labels: &Labels) -> impl Iterator<Item = &str> {
    let names = labels.iter().map(|(name, _)| name);
    names.filter(|name| name.starts_with(UNIQUE_PREFIX))
}
