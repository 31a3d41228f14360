//! One key of the inventory.

use crate::text;
use conclave_client::v1;
use conclave_proto::inventory::{Strength, uses};
use prost_types::Timestamp;
use std::collections::BTreeMap;

/// The uses of each principal.
pub type Callers = BTreeMap<String, u64>;

pub struct Item {
    pub name: String,
    pub id: String,
    /// The cloud target, unless the key is in the cluster.
    pub target: Option<String>,
    pub algorithm: String,
    pub strength: Option<Strength>,
    pub state: String,
    pub protection: Option<String>,
    pub created_at: Option<Timestamp>,
    pub uses: Option<u64>,
    pub last_used_at: Option<Timestamp>,
    pub callers: Callers,
}

impl Item {
    pub(super) fn of_key(key: &v1::Key, callers: Callers) -> Self {
        Self {
            name: key.name.clone(),
            id: hex::encode(&key.key_id),
            target: None,
            algorithm: text::algorithm(key.algorithm),
            strength: Strength::of(key.algorithm()),
            state: text::key_state(key.state),
            protection: Some(text::protection(key.protection)),
            created_at: key.created_at,
            uses: Some(uses(key)),
            last_used_at: key
                .versions
                .iter()
                .filter_map(|version| version.last_used_at)
                .max_by_key(|time| time.seconds),
            callers,
        }
    }

    /// Describes a key in a cloud. Returns `None` for a copy that does not exist yet.
    pub(super) fn of_cloud(target: &str, seen: &v1::Sighting) -> Option<Self> {
        (!seen.id.is_empty()).then(|| Self {
            name: if seen.name.is_empty() {
                &seen.id
            } else {
                &seen.name
            }
            .clone(),
            id: seen.id.clone(),
            target: Some(target.to_owned()),
            algorithm: seen.algorithm.clone(),
            strength: Strength::of_cloud(&seen.algorithm),
            state: seen
                .state()
                .as_str_name()
                .trim_start_matches("REMOTE_STATE_")
                .to_owned(),
            protection: None,
            created_at: seen.created_at,
            uses: None,
            last_used_at: seen.used_at,
            callers: Callers::new(),
        })
    }
}
