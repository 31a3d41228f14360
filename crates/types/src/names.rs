//! Names of keys, keyrings and principals. Each name has one valid spelling. Nothing is trimmed or
//! normalised, so two names are equal only if their bytes are equal.

use crate::limits::{KEY_NAME_BYTES_MAX, KEY_NAME_SEGMENTS_MAX, SEGMENT_BYTES_MAX};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NameError {
    #[error("a {kind} has 1 to {max} bytes, this one has {actual}")]
    Length {
        kind: &'static str,
        max: usize,
        actual: usize,
    },
    #[error(
        "a {kind} may contain only {letters}, 0-9, '-', '_' and '.'{slash}: the character at byte \
         {at} is not allowed"
    )]
    Character {
        kind: &'static str,
        letters: &'static str,
        /// Text for the message: says whether `/` may separate segments.
        slash: &'static str,
        at: usize,
    },
    #[error("each segment of a {kind} begins with a letter or a digit, and has 1 to {max} bytes")]
    Segment { kind: &'static str, max: usize },
    #[error("a key name has 2 to {max} segments, as in 'payments/card-pan', this one has {actual}")]
    Segments { max: usize, actual: usize },
}

fn check_segment(kind: &'static str, segment: &[u8]) -> Result<(), NameError> {
    let first = segment.first();
    let begins_well = first.is_some_and(u8::is_ascii_alphanumeric);
    if begins_well && segment.len() <= SEGMENT_BYTES_MAX {
        Ok(())
    } else {
        Err(NameError::Segment {
            kind,
            max: SEGMENT_BYTES_MAX,
        })
    }
}

fn check_characters(kind: &'static str, text: &str, is_key: bool) -> Result<(), NameError> {
    let allowed = |b: u8| {
        let of_keys = b.is_ascii_uppercase() || b == b'/';
        matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.') || (is_key && of_keys)
    };
    let Some(at) = text.bytes().position(|b| !allowed(b)) else {
        return Ok(());
    };
    let (letters, slash) = if is_key {
        ("a-z, A-Z", ", with '/' between segments")
    } else {
        ("a-z", "")
    };
    Err(NameError::Character {
        kind,
        letters,
        slash,
        at,
    })
}

fn check_length(kind: &'static str, text: &str, max: usize) -> Result<(), NameError> {
    if (1..=max).contains(&text.len()) {
        Ok(())
    } else {
        Err(NameError::Length {
            kind,
            max,
            actual: text.len(),
        })
    }
}

fn check_key_name(text: &str) -> Result<(), NameError> {
    let kind = "key name";
    check_length(kind, text, KEY_NAME_BYTES_MAX)?;
    check_characters(kind, text, true)?;
    let mut segments = text.as_bytes().split(|it| *it == b'/');
    let count = segments.clone().count();
    if !(2..=KEY_NAME_SEGMENTS_MAX).contains(&count) {
        return Err(NameError::Segments {
            max: KEY_NAME_SEGMENTS_MAX,
            actual: count,
        });
    }
    segments.try_for_each(|segment| check_segment(kind, segment))?;
    check_characters("keyring name", first_segment(text), false)
}

/// Each use needs this several times. For so short a text, a plain loop is faster than `str::split`.
fn first_segment(text: &str) -> &str {
    let end = text.bytes().position(|it| it == b'/');
    end.and_then(|end| text.get(..end)).unwrap_or(text)
}

fn check_single(kind: &'static str, text: &str) -> Result<(), NameError> {
    check_length(kind, text, SEGMENT_BYTES_MAX)?;
    check_characters(kind, text, false)?;
    check_segment(kind, text.as_bytes())
}

/// Reads a name without copying its text first.
struct TextVisitor<T>(fn(&str) -> Result<T, NameError>);

impl<T> de::Visitor<'_> for TextVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        (self.0)(text).map_err(E::custom)
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $check:expr) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Accepts only the canonical spelling.
            pub fn new(text: &str) -> Result<Self, NameError> {
                let check: fn(&str) -> Result<(), NameError> = $check;
                check(text).map(|()| Self(text.into()))
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;

            fn try_from(text: String) -> Result<Self, NameError> {
                Self::new(&text)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.as_str().to_owned()
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                from.deserialize_str(TextVisitor(Self::new))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

name!(
    /// A key's name: 2 to 8 segments of `[A-Za-z0-9][A-Za-z0-9._-]{0,62}` with `/` between them,
    /// 255 bytes at most. The first segment is its keyring, and has no capitals.
    KeyName,
    check_key_name
);
name!(
    /// A keyring: one segment, `[a-z0-9][a-z0-9._-]{0,62}`.
    KeyringName,
    |text| check_single("keyring name", text)
);
name!(
    /// A principal: one segment, `[a-z0-9][a-z0-9._-]{0,62}`.
    PrincipalName,
    |text| check_single("principal name", text)
);

name!(
    /// A region: one segment, `[a-z0-9][a-z0-9._-]{0,62}`.
    RegionName,
    |text| check_single("region name", text)
);

// Names have the same order as their text, so maps can be searched by text.
impl Borrow<str> for KeyName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for KeyringName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl KeyName {
    /// Whether the names are equal, or differ only in case. At most one of such names exists.
    pub fn is_like(&self, other: &Self) -> bool {
        self.0.eq_ignore_ascii_case(&other.0)
    }

    pub fn keyring(&self) -> KeyringName {
        KeyringName(self.keyring_str().into())
    }

    /// For searching maps by text, without making a [`KeyringName`].
    pub fn keyring_str(&self) -> &str {
        first_segment(&self.0)
    }
}
