//! When the level of the cluster may rise, and the job that raises it if the configuration asks for this (docs/adr/0024).

use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{DEADLINE_DEFAULT, TICK_INTERVAL};
use crate::stopping::pause;
use conclave_core::{Change, Level, State};
use conclave_raft::{Replica, Role};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Fails if a member could not read the log at this level, or if a region would lose its lease. The leader checks the
/// members again.
pub(crate) fn check_support(replica: &Replica, level: Level) -> Result<(), ServiceError> {
    let members = replica.levels().into_iter();
    let members = members.filter_map(|(node, supports)| match supports {
        None => Some(format!("node {node} must be started first")),
        Some(it) if it < level => Some(format!(
            "node {node} supports level {it} and must be upgraded first"
        )),
        Some(_) => None,
    });
    let mut lagging: Vec<String> = members.collect();
    replica.with_state(|state| {
        if level > state.level() {
            lagging.extend(state.regions().below(level).map(|region| {
                format!(
                    "region {region} has not reported level {level} and would lose its lease: raise its level first. If it is \
                     lost, remove it, and then again with --force"
                )
            }));
        }
    });
    if lagging.is_empty() {
        return Ok(());
    }
    let lagging = lagging.join(", ");
    Err(ServiceError::LevelNotSupported { level, lagging })
}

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
        if let Err(error) = check_support(&replica, to) {
            if !std::mem::replace(&mut support.has_warned, true) {
                tracing::warn!(%error, "the level of the cluster stays as it is");
            }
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
    /// Whether the log says why the cluster stays below this level.
    has_warned: bool,
}

impl Support {
    /// Counts one tick. `None` while a member does not answer: a new version that does not run proves nothing.
    fn count(&mut self, level: Level, members: &[Option<Level>]) -> Option<Duration> {
        let is_one_old = members.iter().flatten().any(|it| *it < level);
        if is_one_old || self.level != level {
            *self = Self {
                level,
                ..Self::default()
            };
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
