//! Encodes commands, outcomes and rows: one byte for the format, then postcard.
//!
//! Enums grow only at their end, and structs only in their field `later`. A node uses new variants and fields only when the
//! level of the cluster allows them (docs/adr/0024).

mod later_fields;

pub(crate) use later_fields::{Group, later_fields};

use conclave_types::sha256;
use serde::de::{DeserializeOwned, Visitor};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use thiserror::Error;

pub(crate) const FORMAT: u8 = 4;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DecodeError {
    #[error("no bytes at all")]
    Empty,
    #[error(
        "this version reads format {FORMAT}, and does not know format {0}: run the version that \
         wrote the data"
    )]
    Format(u8),
    #[error("the bytes are not of format {FORMAT}: {0}")]
    Damaged(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>),
    #[error("{0} bytes too many")]
    Trailing(usize),
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Counting first is faster than a vector that grows.
    let mut bytes = vec![0; encoded_bytes(value).saturating_add(1)];
    postcard::to_slice(&(FORMAT, value), &mut bytes).expect("the bytes were counted");
    bytes
}

/// Counts the bytes that [`encode`] makes, without the format byte.
pub(crate) fn encoded_bytes<T: Serialize>(value: &T) -> usize {
    postcard::serialized_size(value).expect("our types have no shape postcard cannot write")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (format, rest) = bytes.split_first().ok_or(DecodeError::Empty)?;
    if *format != FORMAT {
        return Err(DecodeError::Format(*format));
    }
    let (value, trailing) = postcard::take_from_bytes(rest)?;
    if trailing.is_empty() {
        Ok(value)
    } else {
        Err(DecodeError::Trailing(trailing.len()))
    }
}

/// Half of the SHA-256 of a value's bytes. 128 bits are enough to distinguish the requests of one
/// principal or node.
///
/// The value is encoded again. All versions of the program get the same bytes, because an unused [`Later`] has the same bytes in
/// all of them.
pub(crate) fn digest<T: Serialize>(value: &T) -> [u8; 16] {
    let digest = sha256(&encode(value));
    let (half, _) = digest.split_at(16);
    half.try_into().expect("half of 32 bytes is 16")
}

/// The last field of a struct that may grow. `T` has the fields that came with later levels, and is `()` until there are any.
///
/// The fields are encoded as a byte string, which is empty while they have their default values. So a new version of the program
/// writes the same bytes as an old one until somebody sets a new field. `T` grows in the same way: it ends with its own `later`.
/// The macro `later_fields!` hides this nesting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Later<T>(pub T);

impl<T: Default + PartialEq + Serialize> Serialize for Later<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = if self.0 == T::default() {
            Vec::new()
        } else {
            postcard::to_vec(&self.0).map_err(S::Error::custom)?
        };
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de, T: Default + DeserializeOwned> Deserialize<'de> for Later<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Fields<T>(PhantomData<T>);

        impl<T: Default + DeserializeOwned> Visitor<'_> for Fields<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the fields of later levels")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<T, E> {
                if bytes.is_empty() {
                    return Ok(T::default());
                }
                match postcard::take_from_bytes(bytes) {
                    Ok((fields, [])) => Ok(fields),
                    Ok(_) => Err(E::custom(
                        "fields of a level that this version does not know",
                    )),
                    Err(error) => Err(E::custom(error)),
                }
            }
        }

        // Only a binary format needs the byte string. Others see the fields, so a test can find them.
        if deserializer.is_human_readable() {
            return Option::deserialize(deserializer).map(|it| Self(it.unwrap_or_default()));
        }
        let fields = deserializer.deserialize_bytes(Fields(PhantomData))?;
        Ok(Self(fields))
    }
}

impl<T> std::ops::Deref for Later<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> std::ops::DerefMut for Later<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A row as the first version of the program knows it.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct First {
        name: String,
        later: Later<()>,
        end: u8,
    }

    /// The same row with a field of the second level.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Second {
        name: String,
        later: Later<SecondFields<()>>,
        end: u8,
    }

    /// The same row with another field of the third level.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Third {
        name: String,
        later: Later<SecondFields<ThirdFields>>,
        end: u8,
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(bound(
        serialize = "T: Default + PartialEq + Serialize",
        deserialize = "T: Default + DeserializeOwned"
    ))]
    struct SecondFields<T> {
        note: String,
        later: Later<T>,
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct ThirdFields {
        owner: Option<u64>,
        later: Later<()>,
    }

    fn third(name: String, end: u8, note: String, owner: Option<u64>) -> Third {
        let later = Later(());
        let fields = Later(ThirdFields { owner, later });
        let later = Later(SecondFields {
            note,
            later: fields,
        });
        Third { name, later, end }
    }

    later_fields! {
        #[expect(unreachable_pub, reason = "the macro makes public structs")]
        pub struct FlatFields {
            Notes { note: String, }
            Owners { owner: Option<u64>, }
        }
    }

    proptest! {
        #[test]
        fn flat_fields_have_the_bytes_of_nested_ones(note in "[a-z]{0,3}", owner in any::<Option<u64>>()) {
            let nested = encode(&third(String::new(), 0, note.clone(), owner).later);
            let flat = Later(FlatFields { note, owner });
            prop_assert_eq!(&encode(&flat), &nested);
            prop_assert_eq!(decode::<Later<FlatFields>>(&nested)?, flat);
        }

        #[test]
        fn versions_read_each_other_up_to_the_level_of_both(
            name in "[a-z]{0,9}", end in any::<u8>(), note in "[a-z]{0,200}", owner in any::<Option<u64>>(),
        ) {
            let (first, later) = (First { name: name.clone(), later: Later(()), end }, Later::default());
            let second = Second { name: name.clone(), later, end };
            let unset = third(name.clone(), end, String::new(), None);
            prop_assert_eq!(encode(&first), encode(&second));
            prop_assert_eq!(encode(&first), encode(&unset));

            let (later, end) = (Later(()), end);
            let second = Second { name: name.clone(), later: Later(SecondFields { note: note.clone(), later }), end };
            let bytes = encode(&second);
            prop_assert_eq!(decode::<First>(&bytes).is_ok(), note.is_empty());
            prop_assert_eq!(&decode::<Third>(&bytes)?, &third(name.clone(), end, note.clone(), None));
            prop_assert_eq!(decode::<Second>(&bytes)?, second);

            let full = third(name, end, note, owner);
            let bytes = encode(&full);
            prop_assert_eq!(bytes.len(), encoded_bytes(&full) + 1);
            prop_assert_eq!(decode::<Second>(&bytes).is_ok(), owner.is_none());
            prop_assert_eq!(decode::<Third>(&bytes)?, full);
        }
    }

    #[test]
    fn an_unused_field_takes_one_byte() {
        assert_eq!(encode(&Later(())), [FORMAT, 0]);
        assert!(decode::<Later<()>>(&[FORMAT, 1, 7]).is_err());
    }
}
