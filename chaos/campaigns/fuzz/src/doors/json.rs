//! The JSON of the doors means what it means to `serde_json`.

use conclave_door_kit::json::{Json, JsonError};
use serde_json::Value;

/// Returns the value, if both take the body.
pub(super) fn compare(body: &[u8]) -> Option<Value> {
    match (Json::parse(body), serde_json::from_slice::<Value>(body)) {
        (Ok(ours), Ok(theirs)) => {
            assert!(is_same(&ours, &theirs), "we read {theirs} differently");
            return Some(theirs);
        }
        // The grammar has no limit for numbers.
        (Ok(_), Err(error)) => assert!(
            error.to_string().starts_with("number out of range"),
            "{error}"
        ),
        (Err(error), Ok(_)) => assert!(
            matches!(error, JsonError::Repeated | JsonError::Depth(_)),
            "{error}"
        ),
        (Err(_), Err(_)) => {}
    }
    None
}

/// `serde_json` writes such a number with other digits, and Vault takes the digits for a text.
pub(super) fn has_fraction(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_fraction),
        Value::Object(members) => members.values().any(has_fraction),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.is_f64(),
    }
}

fn is_same(ours: &Json, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Json::Null, Value::Null) => true,
        (Json::Bool(ours), Value::Bool(theirs)) => ours == theirs,
        (Json::Text(ours), Value::String(theirs)) => **ours == *theirs,
        // To `serde_json`, `-0` and all below `i64::MIN` are fractions.
        (Json::Integer(ours), Value::Number(theirs)) => theirs
            .as_i128()
            .map_or(*ours == 0 || *ours < i64::MIN.into(), |theirs| {
                *ours == theirs
            }),
        // Both round differently.
        (Json::Fraction(ours), Value::Number(theirs)) => {
            theirs.is_f64() && ours.to_bits().abs_diff(theirs.as_f64().unwrap().to_bits()) <= 8
        }
        (Json::List(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours
                    .iter()
                    .zip(theirs)
                    .all(|(ours, theirs)| is_same(ours, theirs))
        }
        (Json::Object(ours), Value::Object(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().all(|(name, ours)| is_same(ours, &theirs[name]))
        }
        _ => false,
    }
}
