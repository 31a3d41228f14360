//! The states of a key and of its versions, and the steps between them (NIST SP 800-57 part 1, section 7, and DISABLED; the
//! table is in docs/start/key-lifecycle.md).

use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum KeyState {
    /// Cannot be used yet.
    PreActive,
    /// Protects new data, and processes existing data.
    Active,
    /// Only processes existing data, until it is resumed.
    Suspended,
    /// Cannot be used any more.
    Deactivated,
    /// Others know the material, or may know it. Only principals with the role use-compromised can still process
    /// existing data.
    Compromised,
    /// Cannot be used. Will be destroyed at its date unless somebody cancels the destruction.
    DestroyScheduled,
    /// The material is gone. Metadata and history stay.
    Destroyed,
    /// Cannot be used until it is enabled.
    Disabled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Transition {
    Activate,
    Suspend,
    Resume,
    Deactivate,
    MarkCompromised,
    ScheduleDestruction,
    CancelDestruction,
    /// Happens only at the scheduled date.
    Destroy,
    Disable,
    Enable,
}

/// The state of a key or of a version, and the way back from this state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Life {
    pub state: KeyState,
    /// The last state other than DISABLED and `DESTROY_SCHEDULED`, while the key is in one of these two. `None` stands for
    /// DEACTIVATED, because rows of early builds lack this field, and their cancellations led to DEACTIVATED.
    pub earlier: Option<KeyState>,
}

impl Transition {
    pub const ALL: [Self; 10] = [
        Self::Activate,
        Self::Suspend,
        Self::Resume,
        Self::Disable,
        Self::Enable,
        Self::Deactivate,
        Self::MarkCompromised,
        Self::ScheduleDestruction,
        Self::CancelDestruction,
        Self::Destroy,
    ];

    /// `None` if the new state depends on an earlier one.
    pub fn target(self) -> Option<KeyState> {
        Some(match self {
            Self::Activate | Self::Resume => KeyState::Active,
            Self::Suspend => KeyState::Suspended,
            Self::Disable => KeyState::Disabled,
            Self::Deactivate => KeyState::Deactivated,
            Self::MarkCompromised => KeyState::Compromised,
            Self::ScheduleDestruction => KeyState::DestroyScheduled,
            Self::Destroy => KeyState::Destroyed,
            Self::Enable | Self::CancelDestruction => return None,
        })
    }

    pub fn operation(self) -> Op {
        match self {
            Self::Activate => Op::ActivateKey,
            Self::Suspend => Op::SuspendKey,
            Self::Resume => Op::ResumeKey,
            Self::Disable => Op::DisableKey,
            Self::Enable => Op::EnableKey,
            Self::Deactivate => Op::DeactivateKey,
            Self::MarkCompromised => Op::MarkKeyCompromised,
            Self::ScheduleDestruction => Op::ScheduleKeyDestruction,
            Self::CancelDestruction => Op::CancelKeyDestruction,
            Self::Destroy => Op::DestroyKey,
        }
    }

    /// Whether a caller can request this step by itself. The other steps need more input, or happen at a date.
    pub fn is_by_hand(self) -> bool {
        !matches!(self, Self::ScheduleDestruction | Self::Destroy)
    }
}

impl Life {
    pub(crate) const ACTIVE: Self = Self {
        state: KeyState::Active,
        earlier: None,
    };

    pub(crate) const COMPROMISED: Self = Self {
        state: KeyState::Compromised,
        earlier: None,
    };

    pub(crate) const DEACTIVATED: Self = Self {
        state: KeyState::Deactivated,
        earlier: None,
    };

    pub(crate) const DESTROYED: Self = Self {
        state: KeyState::Destroyed,
        earlier: None,
    };

    /// `None` if the state does not allow the transition.
    pub fn after(self, transition: Transition) -> Option<Self> {
        if !self.state.allows(transition) {
            return None;
        }
        let last = self.earlier.unwrap_or(self.state);
        let (state, earlier) = match transition {
            Transition::Disable | Transition::ScheduleDestruction => (
                transition.target()?,
                Some(last).filter(|it| *it != KeyState::Deactivated),
            ),
            Transition::CancelDestruction if last.processes() => (KeyState::Disabled, Some(last)),
            Transition::CancelDestruction | Transition::Enable => {
                (self.earlier.unwrap_or(KeyState::Deactivated), None)
            }
            Transition::Activate
            | Transition::Suspend
            | Transition::Resume
            | Transition::Deactivate
            | Transition::MarkCompromised
            | Transition::Destroy => (transition.target()?, None),
        };
        Some(Self { state, earlier })
    }

    /// Whether any steps lead to this pair of states.
    pub(crate) fn is_reachable(self) -> bool {
        use KeyState::{Active, Compromised, DestroyScheduled, Disabled, PreActive, Suspended};
        match (self.state, self.earlier) {
            (state, None) => state != Disabled,
            (Disabled | DestroyScheduled, Some(Active | Suspended))
            | (DestroyScheduled, Some(PreActive | Compromised)) => true,
            (_, Some(_)) => false,
        }
    }
}

impl KeyState {
    pub const ALL: [Self; 8] = [
        Self::PreActive,
        Self::Active,
        Self::Suspended,
        Self::Disabled,
        Self::Deactivated,
        Self::Compromised,
        Self::DestroyScheduled,
        Self::Destroyed,
    ];

    pub fn allows(self, transition: Transition) -> bool {
        match transition {
            Transition::Activate => self == Self::PreActive,
            Transition::Suspend => self == Self::Active,
            Transition::Resume => self == Self::Suspended,
            Transition::Disable => self.processes(),
            Transition::Enable => self == Self::Disabled,
            Transition::Deactivate | Transition::MarkCompromised => {
                matches!(self, Self::Active | Self::Suspended | Self::Disabled)
            }
            Transition::ScheduleDestruction => {
                !matches!(self, Self::DestroyScheduled | Self::Destroyed)
            }
            Transition::CancelDestruction | Transition::Destroy => self == Self::DestroyScheduled,
        }
    }

    /// Whether the state allows protecting new data: encrypt, sign, wrap, MAC.
    pub fn protects(self) -> bool {
        self == Self::Active
    }

    /// Whether the state allows processing existing data: decrypt, verify, unwrap.
    pub fn processes(self) -> bool {
        matches!(self, Self::Active | Self::Suspended)
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == name)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::PreActive => "PRE_ACTIVE",
            Self::Active => "ACTIVE",
            Self::Suspended => "SUSPENDED",
            Self::Disabled => "DISABLED",
            Self::Deactivated => "DEACTIVATED",
            Self::Compromised => "COMPROMISED",
            Self::DestroyScheduled => "DESTROY_SCHEDULED",
            Self::Destroyed => "DESTROYED",
        }
    }
}

impl fmt::Display for KeyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether an operation protects new data or processes existing data (NIST SP 800-57).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Encrypt, sign, wrap, MAC.
    Protect,
    /// Decrypt, verify, unwrap. Also agree, because the shared secret may open old data.
    Process,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares every cell of the table in docs/start/key-lifecycle.md with the code.
    #[test]
    fn the_table_is_as_documented() {
        let document = include_str!("../../../docs/start/key-lifecycle.md");
        let rows: Vec<Vec<&str>> = document
            .lines()
            .skip_while(|line| !line.starts_with("| from | "))
            .take_while(|line| line.starts_with('|'))
            .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
            .collect();
        let (head, body) = (&rows[0], &rows[2..]);
        assert_eq!(head.len(), Transition::ALL.len() + 1);
        assert_eq!(body.len(), KeyState::ALL.len());
        for (from, row) in KeyState::ALL.into_iter().zip(body) {
            assert_eq!(row[0], from.as_str());
            for (transition, cell) in Transition::ALL.into_iter().zip(&row[1..]) {
                let lives = lives().filter(|it| it.state == from);
                let after: Vec<Life> = lives.filter_map(|it| it.after(transition)).collect();
                assert!(after.iter().all(|it| it.is_reachable()), "{after:?}");
                let to = KeyState::ALL.into_iter();
                let to = to.filter(|state| after.iter().any(|it| it.state == *state));
                let to: Vec<&str> = to.map(KeyState::as_str).collect();
                assert_eq!(*cell, to.join(", "), "{from}, {transition:?}");
            }
        }
    }

    fn lives() -> impl Iterator<Item = Life> {
        let earlier = KeyState::ALL.map(Some).into_iter().chain([None]);
        let all = earlier.flat_map(|earlier| KeyState::ALL.map(|state| Life { state, earlier }));
        all.filter(|it| it.is_reachable())
    }
}
