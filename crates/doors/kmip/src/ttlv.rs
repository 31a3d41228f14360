//! TTLV, the encoding of KMIP: a tag of 3 bytes, a type, a length of 4 bytes, and a value that is padded to 8 bytes.
//!
//! The decoder allocates nothing: an [`Item`] is a checked view of the message.

use crate::limits::DEPTH_MAX;
use thiserror::Error;
use zeroize::Zeroizing;

/// The bytes before a value.
pub const HEAD_BYTES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Structure = 1,
    Integer,
    LongInteger,
    BigInteger,
    Enumeration,
    Boolean,
    TextString,
    ByteString,
    DateTime,
    Interval,
    DateTimeExtended,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Malformed {
    #[error("an item is longer than the structure or the message around it")]
    CutOff,
    #[error("bytes follow after the last item")]
    Trailing,
    #[error("item {0:#08X} has a type that KMIP does not have")]
    Kind(u32),
    #[error("item {0:#08X} has a length or a value that its type does not allow")]
    Value(u32),
    #[error("structures are nested more than {DEPTH_MAX} deep")]
    Deep,
}

/// There is no `Debug`, because a value can be secret.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    tag: u32,
    kind: Kind,
    value: &'a [u8],
}

/// An encoded item. Its memory is wiped.
#[derive(Clone)]
pub struct Ttlv(Zeroizing<Vec<u8>>);

impl Kind {
    pub(crate) fn of(byte: u8) -> Option<Self> {
        use Kind as It;
        #[rustfmt::skip]
        let all = [
            It::Structure, It::Integer, It::LongInteger, It::BigInteger, It::Enumeration, It::Boolean, It::TextString,
            It::ByteString, It::DateTime, It::Interval, It::DateTimeExtended,
        ];
        all.get(usize::from(byte).checked_sub(1)?).copied()
    }

    /// `None` unless the value is a number with a fixed length.
    pub(crate) fn width(self) -> Option<usize> {
        match self {
            Self::Integer | Self::Enumeration | Self::Interval => Some(4),
            Self::LongInteger | Self::Boolean | Self::DateTime | Self::DateTimeExtended => Some(8),
            Self::Structure | Self::BigInteger | Self::TextString | Self::ByteString => None,
        }
    }
}

/// The tag, the type, and the length of the value without its padding.
pub fn read_head(head: [u8; HEAD_BYTES]) -> (u32, u8, usize) {
    let [high, middle, low, kind, length @ ..] = head;
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    (u32::from_be_bytes([0, high, middle, low]), kind, length)
}

/// Takes the first item, and does not look into its value.
fn take<'a>(bytes: &mut &'a [u8]) -> Result<Item<'a>, Malformed> {
    let (head, rest) = bytes.split_first_chunk().ok_or(Malformed::CutOff)?;
    let (tag, kind, length) = read_head(*head);
    let kind = Kind::of(kind).ok_or(Malformed::Kind(tag))?;
    let padded = length.checked_next_multiple_of(8);
    let (value, rest) = padded
        .and_then(|it| rest.split_at_checked(it))
        .ok_or(Malformed::CutOff)?;
    *bytes = rest;
    Ok(Item {
        tag,
        kind,
        value: &value[..length],
    })
}

impl<'a> Item<'a> {
    /// Checks that the bytes are exactly one item, with all that is in it.
    pub fn decode(mut bytes: &'a [u8]) -> Result<Self, Malformed> {
        let item = take(&mut bytes)?;
        item.check(DEPTH_MAX)?;
        if bytes.is_empty() {
            Ok(item)
        } else {
            Err(Malformed::Trailing)
        }
    }

    fn check(self, depth: usize) -> Result<(), Malformed> {
        let is_right = match self.kind {
            Kind::Structure => {
                let (depth, mut rest) = (depth.checked_sub(1).ok_or(Malformed::Deep)?, self.value);
                while !rest.is_empty() {
                    take(&mut rest)?.check(depth)?;
                }
                true
            }
            Kind::TextString => str::from_utf8(self.value).is_ok(),
            Kind::BigInteger => self.value.len().is_multiple_of(8),
            Kind::Boolean => matches!(self.value, [0, 0, 0, 0, 0, 0, 0, 0 | 1]),
            Kind::ByteString => true,
            Kind::Integer
            | Kind::LongInteger
            | Kind::Enumeration
            | Kind::DateTime
            | Kind::Interval
            | Kind::DateTimeExtended => self.kind.width() == Some(self.value.len()),
        };
        if is_right {
            Ok(())
        } else {
            Err(Malformed::Value(self.tag))
        }
    }

    pub fn tag(self) -> u32 {
        self.tag
    }

    pub fn kind(self) -> Kind {
        self.kind
    }

    /// The value without its padding.
    pub fn bytes(self) -> &'a [u8] {
        self.value
    }

    /// Empty unless the item is a structure.
    pub fn children(self) -> impl Iterator<Item = Item<'a>> + Clone {
        let mut rest = if self.kind == Kind::Structure {
            self.value
        } else {
            &[]
        };
        std::iter::from_fn(move || take(&mut rest).ok())
    }

    /// Empty unless the value is UTF-8.
    pub fn text(self) -> &'a str {
        str::from_utf8(self.value).unwrap_or_default()
    }

    /// 0 unless the value is a number with a fixed length.
    pub fn number(self) -> i64 {
        match (
            self.kind.width(),
            self.value.try_into(),
            self.value.try_into(),
        ) {
            (Some(4), Ok(it), _) if self.kind == Kind::Integer => i32::from_be_bytes(it).into(),
            (Some(4), Ok(it), _) => u32::from_be_bytes(it).into(),
            (Some(8), _, Ok(it)) => i64::from_be_bytes(it),
            _ => 0,
        }
    }

    /// The same value under this tag.
    pub fn copy_as(self, tag: u32) -> Ttlv {
        Ttlv::new(tag, self.kind, &[self.value])
    }
}

impl Ttlv {
    /// The value is these parts together. Its memory never grows, because that would leave a copy that nobody wipes.
    pub(crate) fn new(tag: u32, kind: Kind, parts: &[&[u8]]) -> Self {
        let length: usize = parts.iter().map(|it| it.len()).sum();
        let total = HEAD_BYTES + length.next_multiple_of(8);
        let mut bytes = Zeroizing::new(Vec::with_capacity(total));
        bytes.extend((tag << 8 | kind as u32).to_be_bytes());
        bytes.extend(
            u32::try_from(length)
                .expect("messages are short")
                .to_be_bytes(),
        );
        for part in parts {
            bytes.extend_from_slice(part);
        }
        bytes.resize(total, 0);
        Self(bytes)
    }

    pub fn structure(tag: u32, children: impl IntoIterator<Item = Self>) -> Self {
        let children: Vec<_> = children.into_iter().collect();
        let parts: Vec<_> = children.iter().map(Self::bytes).collect();
        Self::new(tag, Kind::Structure, &parts)
    }

    /// A type of 4 bytes takes the lower half of the number.
    pub(crate) fn number(tag: u32, kind: Kind, number: i64) -> Self {
        let width = kind.width().expect("the type is a number");
        Self::new(tag, kind, &[&number.to_be_bytes()[8 - width..]])
    }

    pub fn item(&self) -> Item<'_> {
        take(&mut self.bytes()).expect("it was encoded here")
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests;
