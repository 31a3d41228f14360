//! Keys, with all their versions.

use super::{algorithm, json_of, key_state, protection, time};
use crate::output::join_lines;
use conclave_client::v1;
use conclave_core::RotationPeriod;
use prost_types::Duration;
use serde_json::Value;

/// A key, with one line for each property.
pub(crate) fn key_text(key: &v1::Key) -> String {
    let mut lines = vec![
        format!("name:        {}", key.name),
        format!("id:          {}", hex::encode(&key.key_id)),
        format!("state:       {}", key_state(key.state)),
        format!("algorithm:   {}", algorithm(key.algorithm)),
        format!("protection:  {}", protection(key.protection)),
        format!("primary:     version {}", key.primary_version),
        format!("created:     {}", time(key.created_at.as_ref())),
    ];
    if !key.aliases.is_empty() {
        lines.push(format!("aliases:     {}", key.aliases.join(" ")));
    }
    if key.activate_at.is_some() {
        lines.push(format!("activates:   {}", time(key.activate_at.as_ref())));
    }
    if let Some(every) = &key.rotation_period {
        let next = match key.versions_left {
            Some(0) => "but has stopped".to_owned(),
            Some(_) | None => format!("next {}", time(key.next_rotation_at.as_ref())),
        };
        lines.push(format!("rotates:     every {}, {next}", period(every)));
    }
    lines.extend(key.versions_left.map(|left| {
        format!("room:        for {left} more versions: move to a new key (manual: Growth)")
    }));
    if key.exportable {
        lines.push("exportable:  yes, wrapped, by admins".to_owned());
    }
    lines.extend(origin(key).map(|it| format!("origin:      {it}")));
    let policy = key.rewrap_policy.unwrap_or_default();
    if policy.by_hand {
        lines.push("data keys:   re-wrapped by hand only".to_owned());
    }
    if policy.deactivate_old_versions {
        lines.push("old versions are deactivated once they wrap no registered data key".to_owned());
    }
    if key.versions.iter().any(|version| version.data_keys > 0) {
        lines.push(format!("data keys:   {}", rewrap_progress(key)));
    }
    if let Some(it) = &key.destruction {
        lines.push(format!("destroyed:   {}", destruction(it)));
    }
    let labels = key
        .labels
        .iter()
        .map(|(name, value)| format!("label:       {name}={value}"));
    lines.extend(labels);
    lines.extend(key.versions.iter().map(|version| {
        let (state, created) = (key_state(version.state), time(version.created_at.as_ref()));
        let used = usage(version);
        let made = if version.imported {
            "imported"
        } else {
            "created"
        };
        let wraps = match version.data_keys {
            0 => String::new(),
            1 => ", wraps 1 data key".to_owned(),
            count => format!(", wraps {} data keys", thousands(count)),
        };
        let end = version.destruction.as_ref().map(destruction);
        let end = end.map_or_else(String::new, |end| format!(", destroyed {end}"));
        format!(
            "version {:<4} {state}, {made} {created}, {used}{wraps}{end}",
            version.number
        )
    }));
    join_lines(lines)
}

fn origin(key: &v1::Key) -> Option<String> {
    Some(match (key.origin(), key.material_expires_at) {
        (v1::Origin::Unspecified, _) => return None,
        _ if key.versions.iter().any(|it| it.lacks_material) => {
            "lent, and has no material now".to_owned()
        }
        (v1::Origin::Lent, Some(end)) => format!("lent until {}", time(Some(&end))),
        (v1::Origin::Lent, None) => "lent".to_owned(),
        (v1::Origin::Vault, _) => "Vault".to_owned(),
        (v1::Origin::VaultConvergent, _) => "Vault, convergent".to_owned(),
        (v1::Origin::VaultDerived, _) => "Vault, derived".to_owned(),
    })
}

/// `12,400 of 20,000 under version 4; 7,600 left on version 3`.
pub(crate) fn rewrap_progress(key: &v1::Key) -> String {
    let count = |version: &v1::KeyVersion| version.data_keys;
    let all: u64 = key.versions.iter().map(count).sum();
    let primary = key.primary_version;
    let is_primary = |version: &&v1::KeyVersion| version.number == primary;
    let done: u64 = key.versions.iter().filter(is_primary).map(count).sum();
    let (done, total) = (thousands(done), thousands(all));
    let others = key.versions.iter().filter(|it| !is_primary(it));
    let left = others.filter(|version| version.data_keys > 0);
    let left: Vec<String> = left
        .map(|it| format!("{} left on version {}", thousands(it.data_keys), it.number))
        .collect();
    let left = if left.is_empty() {
        "none left on others".to_owned()
    } else {
        left.join(", ")
    };
    format!("{done} of {total} under version {primary}; {left}")
}

/// `12,400`.
fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `used 12 times, last 2026-01-31T09:00:00Z`.
fn usage(version: &v1::KeyVersion) -> String {
    match version.uses {
        0 => "never used".to_owned(),
        1 => format!("used once, {}", time(version.last_used_at.as_ref())),
        uses => {
            let last = time(version.last_used_at.as_ref());
            format!("used {uses} times, last {last}")
        }
    }
}

/// The date and progress of a destruction: `at …, on 2 of 3 nodes (record 17)`.
fn destruction(it: &v1::Destruction) -> String {
    let at = time(it.at.as_ref());
    match it.done_by_record {
        None => format!(
            "at {at}, unless it is cancelled (record {})",
            it.asked_by_record
        ),
        Some(record) => {
            let (erased, nodes) = (it.erased_by_nodes.len(), it.nodes);
            format!("at {at}, on {erased} of {nodes} nodes (record {record})")
        }
    }
}

json_of! {
    v1::Key as key {
        name, aliases, key_id, primary_version, versions, labels, activate_at, versions_left, next_rotation_at, destruction, exportable,
        material_expires_at, data_keys_to_rewrap, revision, shared,
        algorithm: algorithm(key.algorithm),
        protection: protection(key.protection),
        state: key_state(key.state),
        created_at: time(key.created_at.as_ref()),
        rotation_period_seconds: key.rotation_period.map(|period| period.seconds),
        origin: (key.origin != 0).then(|| key.origin().as_str_name().trim_start_matches("ORIGIN_")),
        rewrap_by_hand: key.rewrap_policy.unwrap_or_default().by_hand,
        deactivate_old_versions: key.rewrap_policy.unwrap_or_default().deactivate_old_versions,
    }
    v1::KeyVersion as version {
        number, uses, last_used_at, destruction, data_keys, imported, lacks_material,
        state: key_state(version.state),
        created_at: time(version.created_at.as_ref()),
    }
    v1::Destruction as destruction { asked_by_record, done_by_record, erased_by_nodes, nodes, at: time(destruction.at.as_ref()) }
    v1::PublicKey as key {
        name, key_id, version, pem,
        algorithm: algorithm(key.algorithm),
        jwk: serde_json::from_str(&key.jwk).unwrap_or(Value::Null),
    }
}

/// A rotation period, `90d`.
fn period(period: &Duration) -> String {
    let known = u64::try_from(period.seconds).ok();
    let known = known.and_then(|seconds| seconds.checked_mul(1_000));
    match known.map(RotationPeriod::from_ms) {
        Some(Ok(period)) => period.to_string(),
        Some(Err(_)) | None => format!("{}s", period.seconds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_key_is_shown_whole() {
        let version = v1::KeyVersion {
            number: 1,
            state: 7,
            uses: 12,
            destruction: Some(v1::Destruction {
                done_by_record: Some(17),
                erased_by_nodes: vec![1, 3],
                nodes: 3,
                ..v1::Destruction::default()
            }),
            ..v1::KeyVersion::default()
        };
        let key = v1::Key {
            rotation_period: Some(Duration {
                seconds: 90 * 86_400,
                nanos: 0,
            }),
            name: "a/b".into(),
            key_id: vec![0xab; 16],
            algorithm: 1,
            protection: 2,
            state: 3,
            primary_version: 1,
            versions: vec![version],
            labels: BTreeMap::from([("team".into(), "blue".into())]),
            aliases: vec!["a/x".into(), "a/y".into()],
            ..v1::Key::default()
        };
        assert_eq!(
            key_text(&key),
            "name:        a/b\n\
             id:          abababababababababababababababab\n\
             state:       SUSPENDED\n\
             algorithm:   aes-256-gcm\n\
             protection:  HSM\n\
             primary:     version 1\n\
             created:     -\n\
             aliases:     a/x a/y\n\
             rotates:     every 90d, next -\n\
             label:       team=blue\n\
             version 1    DESTROYED, created -, used 12 times, last -, destroyed at -, on 2 of 3 nodes (record 17)"
        );
    }
}
