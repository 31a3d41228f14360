//! The settings that a backup takes along, so that restored nodes have the old listeners. They have no secret.

use toml::{Table, Value};

const SECTIONS: [&str; 6] = ["web", "kmip", "console", "proxy", "keys", "archive"];
const OF_HSM: [&str; 4] = ["kind", "module", "token", "residency"];

/// `text` is a whole configuration. The result is TOML, too.
pub(super) fn of(text: &str) -> String {
    let mut all: Table = toml::from_str(text).unwrap_or_default();
    all.retain(|name, _| name == "hsm" || SECTIONS.contains(&name));
    if let Some(Value::Table(hsm)) = all.get_mut("hsm") {
        hsm.retain(|name, _| OF_HSM.contains(&name));
    }
    toml::to_string(&all).unwrap_or_default()
}
