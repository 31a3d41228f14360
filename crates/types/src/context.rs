//! Encryption contexts and labels: small maps of text.

use crate::level::{Feature, Level};
use crate::limits::{KEY_LABELS_BYTES_MAX, KEY_LABELS_MAX, PAIR_BYTES, PAIRS_BYTES_MAX, PAIRS_MAX};
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PairsError {
    #[error("at most {max} pairs are allowed, {actual} were given")]
    Count { max: usize, actual: usize },
    #[error("the pairs may have {max} bytes together, {actual} were given")]
    Bytes { max: usize, actual: usize },
    #[error("a pair has an empty name")]
    EmptyName,
    /// A control character could damage a log.
    #[error("the pair named {name:?} contains a control character")]
    Control { name: String },
}

/// A few pairs of text, sorted by name. There may be millions of these, most with one
/// or two pairs. For so few pairs, a map would take ten times the memory. Clones share the texts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pairs(Option<Arc<[Pair]>>);

type Pair = (Box<str>, Box<str>);

/// A ciphertext is bound to this map. The map is authenticated but not secret, and is written to
/// the audit log.
pub type EncryptionContext = Pairs;

pub type Labels = Pairs;

/// Looks at the bytes first, because this is faster: pairs are checked on every read, and most are ASCII.
fn has_control(text: &str) -> bool {
    // Without an early end, the compiler looks at many bytes at once.
    let is_plain = (text.bytes()).fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    !is_plain && text.chars().any(char::is_control)
}

impl Pairs {
    /// At most 32 pairs and 8 KiB.
    pub fn new(pairs: BTreeMap<String, String>) -> Result<Self, PairsError> {
        Self::within(pairs, Level::FIRST)
    }

    /// Like [`Self::new`], for a single pair.
    pub fn one(name: &str, value: String) -> Result<Self, PairsError> {
        Self::checked([(name.into(), value.into())], Level::FIRST)
    }

    /// The labels of a key, which may be more and longer.
    pub fn of_key(pairs: BTreeMap<String, String>) -> Result<Self, PairsError> {
        Self::within(pairs, Feature::ManyLabels.level())
    }

    /// The first level at which a key may have these labels.
    pub fn since(&self) -> Level {
        let bytes: usize = self
            .iter()
            .flat_map(|(name, value)| [name.len(), value.len()])
            .sum();
        if self.len() > PAIRS_MAX || bytes > PAIRS_BYTES_MAX {
            Feature::ManyLabels.level()
        } else {
            Level::FIRST
        }
    }

    fn within(pairs: BTreeMap<String, String>, level: Level) -> Result<Self, PairsError> {
        let pairs = pairs.into_iter();
        let pairs = pairs.map(|(name, value)| (name.into_boxed_str(), value.into_boxed_str()));
        Self::checked(pairs.collect::<Vec<_>>(), level)
    }

    /// The pairs must be sorted, and their names must differ.
    fn checked(
        owned: impl AsRef<[Pair]> + Into<Arc<[Pair]>>,
        level: Level,
    ) -> Result<Self, PairsError> {
        let pairs = owned.as_ref();
        let (max, bytes_max) = if level.has(Feature::ManyLabels) {
            (KEY_LABELS_MAX, KEY_LABELS_BYTES_MAX)
        } else {
            (PAIRS_MAX, PAIRS_BYTES_MAX)
        };
        if pairs.len() > max {
            let actual = pairs.len();
            return Err(PairsError::Count { max, actual });
        }
        let actual = pairs
            .iter()
            .map(|(k, v)| k.len().saturating_add(v.len()))
            .sum();
        if actual > bytes_max {
            return Err(PairsError::Bytes {
                max: bytes_max,
                actual,
            });
        }
        for (name, value) in pairs {
            if name.is_empty() {
                return Err(PairsError::EmptyName);
            }
            if has_control(name) || has_control(value) {
                return Err(PairsError::Control {
                    name: name.escape_default().to_string(),
                });
            }
        }
        Ok(Self((!pairs.is_empty()).then(|| owned.into())))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        let pairs = self.as_slice();
        let place = pairs.binary_search_by_key(&name, |(name, _)| name).ok()?;
        pairs.get(place).map(|(_, value)| &**value)
    }

    /// These pairs without `remove`, and with `set`. Fails if the result exceeds the limits of `level`.
    pub fn changed(
        &self,
        set: &Self,
        remove: &BTreeSet<String>,
        level: Level,
    ) -> Result<Self, PairsError> {
        let mut pairs = BTreeMap::from(self.clone());
        pairs.retain(|name, _| !remove.contains(name));
        pairs.extend(BTreeMap::from(set.clone()));
        Self::within(pairs, level)
    }

    /// Sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        (self.as_slice().iter()).map(|(name, value)| (&**name, &**value))
    }

    /// Sorted by name.
    pub fn as_slice(&self) -> &[Pair] {
        self.0.as_deref().unwrap_or_default()
    }

    /// The memory that the pairs take, as counted for the state's `ENTRIES_BYTES_MAX`.
    pub fn bytes(&self) -> usize {
        let bytes = |(name, value): (&str, &str)| {
            let text = name.len().saturating_add(value.len());
            text.saturating_add(PAIR_BYTES)
        };
        self.iter().map(bytes).fold(0, usize::saturating_add)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }
}

impl TryFrom<BTreeMap<String, String>> for Pairs {
    type Error = PairsError;

    fn try_from(pairs: BTreeMap<String, String>) -> Result<Self, PairsError> {
        Self::of_key(pairs)
    }
}

/// Encoded as a map.
impl Serialize for Pairs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Pairs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(PairsVisitor)
    }
}

struct PairsVisitor;

impl<'de> Visitor<'de> for PairsVisitor {
    type Value = Pairs;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    /// Every node reads the contexts of every use. Most have one pair or none, and need no map to sort them.
    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Pairs, A::Error> {
        let Some(first) = map.next_entry::<String, String>()? else {
            return Ok(Pairs::default());
        };
        let pairs = if let Some(second) = map.next_entry()? {
            let mut all = BTreeMap::new();
            all.extend([first, second]);
            while let Some((name, value)) = map.next_entry()? {
                all.insert(name, value);
            }
            Pairs::of_key(all)
        } else {
            let only = [(first.0.into(), first.1.into())];
            Pairs::checked(only, Feature::ManyLabels.level())
        };
        pairs.map_err(A::Error::custom)
    }
}

impl From<Pairs> for BTreeMap<String, String> {
    fn from(pairs: Pairs) -> Self {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        pairs.iter().map(owned).collect()
    }
}
