//! The job that raises the level of the cluster without an administrator, if the configuration asks for this (docs/adr/0024).

use crate::context::NodeContext;
use crate::limits::{DEADLINE_DEFAULT, TICK_INTERVAL};
use crate::stopping::pause;
use conclave_core::{Change, Level, State};
use conclave_raft::Role;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

pub(super) async fn raise_level(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let Some(after) = context.config.raise_level_after else {
        return;
    };
    let mut support = Support::default();
    while pause(&mut stopping, TICK_INTERVAL).await {
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        let to = replica.with_state(State::level).next();
        // Followers count too, so that a new leader does not begin again.
        let members: Vec<_> = replica.levels().into_values().collect();
        let lasted = support.count(to, &members);
        if lasted.is_none_or(|it| it < after) || replica.status().role != Role::Leader {
            continue;
        }
        let deadline = Instant::now() + DEADLINE_DEFAULT;
        match context
            .write_as_node(Change::RaiseLevel { to }, deadline)
            .await
        {
            Ok(_) => tracing::info!(%to, "raised the level of the cluster"),
            Err(error) => tracing::debug!(%error, "the level of the cluster was not raised"),
        }
    }
}

/// Which level all members support, and for how long they have done so.
#[derive(Default)]
struct Support {
    level: Level,
    lasted: Duration,
}

impl Support {
    /// Counts one tick. `None` while a member does not answer: a new version that does not run proves nothing.
    fn count(&mut self, level: Level, members: &[Option<Level>]) -> Option<Duration> {
        let is_one_old = members.iter().flatten().any(|it| *it < level);
        if is_one_old || self.level != level {
            (self.level, self.lasted) = (level, Duration::ZERO);
        }
        if is_one_old || members.contains(&None) {
            return None;
        }
        self.lasted += TICK_INTERVAL;
        Some(self.lasted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_counts_only_while_all_members_run_the_new_version() {
        let mut support = Support::default();
        // The next level, what the other member supports (0: no answer), and for how long both have supported the level.
        let seconds = [
            (2, 1, None),
            (2, 0, None),
            (2, 2, Some(1)),
            (2, 0, None),
            (2, 2, Some(2)),
            (2, 1, None),
            (2, 3, Some(1)),
            (2, 3, Some(2)),
            (3, 3, Some(1)),
        ];
        for (second, (next, other, expected)) in (0..).zip(seconds) {
            let lasted = support.count(Level::new(next).unwrap(), &[3, other].map(Level::new));
            assert_eq!(lasted.map(|it| it.as_secs()), expected, "second {second}");
        }
    }
}
