//! Turns messages of the API into JSON. A test finds each field that is left out (`commands/json_tests.rs`).

use prost_types::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

/// A message, or one of its fields, as `--output json` shows it.
pub(crate) trait Json {
    fn json(&self) -> Value;
}

/// Implements [`Json`] for messages. A bare name shows the field of this name, and `name: value` shows anything else.
macro_rules! json_of {
    (@member $message:ident.$name:ident) => { $crate::show::Json::json(&$message.$name) };
    (@member $message:ident.$name:ident, $value:expr) => { serde_json::json!($value) };
    ($($Message:path as $message:ident { $($name:ident $(: $value:expr)?),+ $(,)? })+) => {$(
        impl $crate::show::Json for $Message {
            fn json(&self) -> serde_json::Value {
                let $message = self;
                let members = [$((stringify!($name), $crate::show::json_of!(@member $message.$name $(, $value)?))),+];
                members.into_iter().collect()
            }
        }
    )+};
}

pub(crate) use json_of;

/// Enums are `i32`, which is not here: they are shown by name.
macro_rules! as_they_are {
    ($($Type:ty),+) => {$(
        impl Json for $Type {
            fn json(&self) -> Value {
                serde_json::json!(self)
            }
        }
    )+};
}

as_they_are!(bool, u32, u64, String, BTreeMap<String, String>);

impl Json for Vec<u8> {
    fn json(&self) -> Value {
        hex::encode(self).into()
    }
}

impl Json for Timestamp {
    fn json(&self) -> Value {
        self.to_string().into()
    }
}

impl<T: Json> Json for Option<T> {
    fn json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::json)
    }
}

impl<T: Json> Json for Vec<T> {
    fn json(&self) -> Value {
        self.as_slice().json()
    }
}

impl<T: Json> Json for [T] {
    fn json(&self) -> Value {
        self.iter().map(T::json).collect()
    }
}
