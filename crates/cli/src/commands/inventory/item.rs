//! One key of the inventory, as a row and as JSON.

use crate::output::printable;
use crate::show;
use conclave_client::v1;
use conclave_proto::inventory::{Strength, uses};
use prost_types::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The uses of each principal.
pub(super) type Callers = BTreeMap<String, u64>;

pub(super) const HEADING: &str = "ALGORITHM            BITS  QUANTUM  PROTECTION  CREATED           USES  LAST USE    STATE              KEY  CALLERS";

pub(super) struct Item {
    pub(super) name: String,
    pub(super) id: String,
    /// The cloud target, unless the key is in the cluster.
    pub(super) target: Option<String>,
    pub(super) algorithm: String,
    pub(super) strength: Option<Strength>,
    pub(super) state: String,
    pub(super) protection: Option<String>,
    pub(super) created_at: Option<Timestamp>,
    pub(super) uses: Option<u64>,
    pub(super) last_used_at: Option<Timestamp>,
    pub(super) callers: Callers,
}

impl Item {
    pub(super) fn of_key(key: &v1::Key, callers: Callers) -> Self {
        Self {
            name: key.name.clone(),
            id: hex::encode(&key.key_id),
            target: None,
            algorithm: show::algorithm(key.algorithm),
            strength: Strength::of(key.algorithm()),
            state: show::key_state(key.state),
            protection: Some(show::protection(key.protection)),
            created_at: key.created_at,
            uses: Some(uses(key)),
            last_used_at: key
                .versions
                .iter()
                .filter_map(|it| it.last_used_at)
                .max_by_key(|it| it.seconds),
            callers,
        }
    }

    /// `None` for a copy that does not exist yet.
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

    pub(super) fn text(&self) -> String {
        let or_unknown = |it: Option<String>| it.unwrap_or_else(|| "?".to_owned());
        let day =
            |it: Option<Timestamp>| it.map_or_else(|| "-".to_owned(), |it| show::day(Some(&it)));
        let callers = self
            .callers
            .iter()
            .map(|(name, uses)| format!("{name}={uses}"));
        let row = format!(
            "{:<19}  {:>4}  {:<7}  {:<10}  {:<10}  {:>10}  {:<10}  {:<17}  {}{}  {}",
            self.algorithm,
            or_unknown(self.strength.map(|it| it.bits.to_string())),
            self.strength
                .map_or("?", |it| if it.is_classical() { "breaks" } else { "safe" }),
            or_unknown(self.protection.clone()),
            day(self.created_at),
            or_unknown(self.uses.map(|it| it.to_string())),
            day(self.last_used_at),
            self.state,
            self.target
                .as_ref()
                .map(|it| format!("{it}:"))
                .unwrap_or_default(),
            self.name,
            callers.collect::<Vec<_>>().join(",")
        );
        printable(row.replace(['\n', '\t'], " ").trim_end())
    }

    pub(super) fn json(&self) -> Value {
        let time = |it: Option<Timestamp>| it.map(|it| show::time(Some(&it)));
        json!({
            "name": self.name, "id": self.id, "target": self.target, "algorithm": self.algorithm, "state": self.state,
            "strength_bits": self.strength.map(|it| it.bits), "quantum_safe": self.strength.map(|it| !it.is_classical()),
            "protection": self.protection, "created_at": time(self.created_at), "uses": self.uses,
            "last_used_at": time(self.last_used_at), "callers": self.callers,
        })
    }
}
