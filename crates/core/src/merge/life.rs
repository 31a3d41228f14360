//! Merges the states of one key, or of one version.

use crate::lifecycle::{KeyState, Life};

/// What one site has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Side {
    pub life: Life,
    /// Whether the site has cancelled a destruction during the split.
    pub has_cancelled: bool,
}

/// A state, taken apart into what changes independently.
#[derive(Clone, Copy)]
struct Parts {
    /// Neither DISABLED nor `DESTROY_SCHEDULED`.
    stage: KeyState,
    /// Also while it waits for its destruction, because a cancellation leaves it disabled.
    is_disabled: bool,
    is_scheduled: bool,
}

/// The state that home must have. `base` is the last state that both sites had, if it is known. What `is_needed` is disabled rather than
/// deactivated, so that this can be undone. What only the returning site has destroyed is scheduled: erasing needs the custodians.
pub fn merge_life(base: Option<Life>, home: Side, returning: Side, is_needed: bool) -> Life {
    if home.life.state == KeyState::Destroyed {
        return home.life;
    }
    let (base, ours) = (base.map(Parts::of), Parts::of(home.life));
    if returning.life.state == KeyState::Destroyed {
        let is_scheduled = true;
        return Parts {
            is_scheduled,
            ..ours
        }
        .life();
    }
    let theirs = Parts::of(returning.life);
    let was_scheduled = base.map(|it| it.is_scheduled);
    let is_scheduled = match (ours.is_scheduled, theirs.is_scheduled) {
        (true, false) => was_scheduled == Some(false) && !returning.has_cancelled,
        (false, true) => was_scheduled == Some(false) && !home.has_cancelled,
        (both, _) => both,
    };
    let is_off = |it: Parts| it.is_disabled && it.stage.processes();
    let has_disabled = (is_off(theirs) && !base.is_some_and(is_off))
        || (theirs.is_scheduled && was_scheduled != Some(true));
    // A compromise counts even if home knew of it. The caller leaves out one that home has recovered from.
    let is_news =
        theirs.stage == KeyState::Compromised || base.is_none_or(|it| it.stage != theirs.stage);
    let moves = is_news && rank(theirs.stage) > rank(ours.stage);
    let is_spared = moves && theirs.stage == KeyState::Deactivated && is_needed;
    let stage = match (moves, ours.stage) {
        // Data under it must open, but only home lets a key protect more.
        (true, KeyState::PreActive) if is_spared || theirs.stage == KeyState::Active => {
            KeyState::Suspended
        }
        (true, _) if !is_spared => theirs.stage,
        (_, stage) => stage,
    };
    Parts {
        stage,
        is_disabled: ours.is_disabled || has_disabled || is_spared,
        is_scheduled,
    }
    .life()
}

/// From ACTIVE on, each stage allows less than the one before.
fn rank(stage: KeyState) -> u8 {
    match stage {
        KeyState::PreActive => 0,
        KeyState::Active => 1,
        KeyState::Suspended | KeyState::Disabled => 2,
        KeyState::Compromised => 3,
        KeyState::Deactivated | KeyState::DestroyScheduled | KeyState::Destroyed => 4,
    }
}

impl Parts {
    fn of(life: Life) -> Self {
        let is_scheduled = life.state == KeyState::DestroyScheduled;
        let is_disabled = is_scheduled || life.state == KeyState::Disabled;
        let earlier = life.earlier.unwrap_or(KeyState::Deactivated);
        Self {
            stage: if is_disabled { earlier } else { life.state },
            is_disabled,
            is_scheduled,
        }
    }

    fn life(self) -> Life {
        let earlier = Some(self.stage).filter(|it| *it != KeyState::Deactivated);
        let (state, earlier) = if self.is_scheduled {
            (KeyState::DestroyScheduled, earlier)
        } else if self.is_disabled && self.stage.processes() {
            (KeyState::Disabled, earlier)
        } else {
            (self.stage, None)
        };
        Life { state, earlier }
    }
}
