//! The single changes of which a [`KeyUpdate`] consists.

use super::Change;
use crate::ids::VersionNumber;
use crate::keys::{Goal, KeyUpdate};
use crate::lifecycle::Transition;

impl KeyUpdate {
    /// The single changes whose permissions and approvals the update needs.
    pub fn parts(&self) -> impl Iterator<Item = Change> {
        let goals = self.goals.iter();
        let goals = goals.map(|(version, goal)| self.change_of(*version, *goal, goal.transition()));
        goals.chain(self.settings())
    }

    pub(crate) fn change_of(
        &self,
        version: Option<VersionNumber>,
        goal: Goal,
        transition: Transition,
    ) -> Change {
        let name = self.name.clone();
        match goal {
            Goal::Destruction {
                after,
                unused_for_ms,
            } => Change::ScheduleDestruction {
                name,
                version,
                after,
                unused_for_ms,
            },
            Goal::Active | Goal::Suspended | Goal::Disabled => Change::Transition {
                name,
                version,
                transition,
            },
        }
    }

    /// The changes that follow the goals.
    pub(crate) fn settings(&self) -> impl Iterator<Item = Change> + use<> {
        let name = || self.name.clone();
        let rotation = self.rotation.map(|it| Change::SetRotation {
            name: name(),
            every: it.0,
        });
        let labels = self.has_labels().then(|| Change::SetLabels {
            name: name(),
            set: self.set_labels.clone(),
            remove: self.remove_labels.clone(),
        });
        let set = self.later.properties.clone();
        let properties = (!set.is_empty()).then(|| Change::SetProperties { name: name(), set });
        let release = self
            .releases_name
            .then(|| Change::ReleaseName { name: name() });
        [rotation, labels, properties, release]
            .into_iter()
            .flatten()
    }
}
