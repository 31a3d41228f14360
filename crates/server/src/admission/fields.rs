//! Counts the fields of a request before it is decoded, because a field of two bytes then takes a hundred.

use crate::error::ServiceError;
use crate::limits::{FIELDS_MAX, GROUP_FIELDS_MAX};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The number of the field `groups` in all batches.
pub(super) const GROUPS: u32 = 99;
/// A group's lists are short, and a short list takes more memory for each of its fields.
const GROUP_WEIGHT: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Fields {
    pub(super) count: usize,
    pub(super) in_groups: usize,
    pub(super) has_groups_in_groups: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// The fields of its fields count too.
    Nested,
    Flat,
    Group,
}

impl Fields {
    /// Stops when there are too many.
    pub(super) fn of(message: &[u8], is_nested: bool) -> Self {
        let mut fields = Self::default();
        // An error does not matter: the decoder refuses a malformed message. But it first decodes the fields before the fault, so
        // they count.
        drop(fields.add(
            message,
            if is_nested {
                Depth::Nested
            } else {
                Depth::Flat
            },
        ));
        fields
    }

    /// The decoded message takes as much memory as this many fields. Refuses too many.
    pub(super) fn weight(&self) -> Result<usize, ServiceError> {
        let rule = if self.has_groups_in_groups {
            "a group cannot have groups".to_owned()
        } else if self.count > FIELDS_MAX {
            format!(
                "too many items: a request has at most {FIELDS_MAX} fields; send fewer at a time"
            )
        } else if self.in_groups > GROUP_FIELDS_MAX {
            format!(
                "too many items: all groups have at most {GROUP_FIELDS_MAX} fields; send fewer at a time"
            )
        } else {
            return Ok(self.count + GROUP_WEIGHT * self.in_groups);
        };
        Err(ServiceError::invalid("request", rule))
    }

    fn add(&mut self, mut message: &[u8], depth: Depth) -> Result<(), DecodeError> {
        while !message.is_empty() && self.count <= FIELDS_MAX && self.in_groups <= GROUP_FIELDS_MAX
        {
            match depth {
                Depth::Group => self.in_groups += 1,
                Depth::Nested | Depth::Flat => self.count += 1,
            }
            let (tag, kind) = decode_key(&mut message)?;
            let mut field = message;
            skip_field(kind, tag, &mut message, DecodeContext::default())?;
            self.has_groups_in_groups |= (depth, tag) == (Depth::Group, GROUPS);
            let inner = match (depth, tag) {
                (Depth::Nested, _) => Depth::Flat,
                (Depth::Flat, GROUPS) => Depth::Group,
                (Depth::Flat | Depth::Group, _) => continue,
            };
            if kind == WireType::LengthDelimited {
                decode_varint(&mut field)?;
                // An error does not matter: the decoder skips fields that it does not know, whatever is in them.
                drop(self.add(&field[..field.len() - message.len()], inner));
            }
        }
        Ok(())
    }
}
