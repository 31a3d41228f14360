//! Warns of the limits that a cluster reaches by time alone (docs/operate/growth.md).

use crate::context::NodeContext;
use crate::limits::{KEYS_NAMED_MAX, ROTATION_OVERDUE_MS};
use conclave_core::refusal::SharedThing;
use conclave_core::{KeyName, State, TimeMs};

/// The limits of the whole cluster that rotations and registrations fill: the label of the metric, and the words for people.
pub(super) const GROWING: [(SharedThing, &str, &str); 4] = [
    (SharedThing::Keys, "keys", "keys"),
    (SharedThing::Versions, "key_versions", "key versions"),
    (SharedThing::DataKeys, "data_keys", "registered data keys"),
    (SharedThing::Memory, "key_bytes", "memory for keys"),
];
/// One keyring alone is refused from 75 %.
const WARNING_PERCENT: usize = 60;

impl NodeContext {
    /// `names_keys` is for callers who may see all keys.
    pub(super) fn limit_warnings(&self, state: &State, names_keys: bool) -> Vec<String> {
        let list = |keys: Vec<String>| match keys.len() {
            0 => None,
            count if !names_keys => Some(format!("{count} key(s)")),
            count if count > KEYS_NAMED_MAX => Some(format!(
                "{} and {} more",
                keys[..KEYS_NAMED_MAX].join(", "),
                count - KEYS_NAMED_MAX
            )),
            _ => Some(keys.join(", ")),
        };
        let full = state
            .nearly_full_keys()
            .map(|(key, left)| format!("{} ({left} left)", key.info.name));
        let full = list(full.collect()).map(|it| {
            format!("there is little or no room for more versions of {it}, and a full key cannot rotate: move to a new key (manual: Growth)")
        });
        let overdue = list(
            self.overdue_rotations(state)
                .map(KeyName::to_string)
                .collect(),
        )
        .map(|it| format!("the rotation of {it} is more than an hour overdue (manual: Growth)"));
        let limits = GROWING.into_iter().filter_map(|(what, _, words)| {
            let (used, max) = state.usage_of(what);
            let percent = used / (max / 100);
            (percent >= WARNING_PERCENT).then(|| {
                format!("the cluster has used {percent} % of its limit of {words} (manual: Growth)")
            })
        });
        full.into_iter().chain(overdue).chain(limits).collect()
    }

    pub(super) fn overdue_rotations<'a>(
        &self,
        state: &'a State,
    ) -> impl Iterator<Item = &'a KeyName> + use<'a> {
        let then = TimeMs(self.env.clock.now().0.saturating_sub(ROTATION_OVERDUE_MS));
        state.keys().rotations_due_at(then)
    }
}
