//! Mutates TTLV as a tree. Almost all mutations of its bytes break a length, and so end in the decoder.

use super::{BATCH_COUNT, BATCH_ITEM};
use conclave_door_kmip::ttlv::{Item, Kind};
use libfuzzer_sys::fuzzer_mutate;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

const TAGS: std::ops::RangeInclusive<u32> = 0x42_0001..=0x42_0176;
const GROWTH_BYTES_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Tree {
    tag: u32,
    kind: Kind,
    value: Vec<u8>,
    children: Vec<Self>,
}

/// `None` leaves the input to libFuzzer.
pub(crate) fn mutate(input: &[u8], seed: u32) -> Option<Vec<u8>> {
    let mut message = Tree::of(Item::decode(input).ok()?);
    let random = &mut ChaCha8Rng::seed_from_u64(seed.into());
    let item = message.any(random, |_| true)?;
    match random.random_range(0..16) {
        0 => return None,
        1 => item.tag = random.random_range(TAGS),
        2 => {
            let (kind, children) = (Kind::Structure, vec![item.clone()]);
            *item = Tree {
                tag: item.tag,
                kind,
                value: Vec::new(),
                children,
            };
        }
        _ if !item.children.is_empty() => {
            item.children
                .remove(random.random_range(0..item.children.len()));
        }
        _ => item.mutate_value(random),
    }
    Some(message.with_count().encode())
}

/// Puts an item of the second message into the first, mostly under a parent with the same tag.
pub(crate) fn graft(one: &[u8], other: &[u8], seed: u32) -> Option<Vec<u8>> {
    let mut message = Tree::of(Item::decode(one).ok()?);
    let mut donor = Tree::of(Item::decode(other).ok()?);
    let random = &mut ChaCha8Rng::seed_from_u64(seed.into());
    let from = donor.any(random, |item| !item.children.is_empty())?;
    let mut item = from
        .children
        .remove(random.random_range(0..from.children.len()));
    let is_anywhere = random.random_ratio(1, 4);
    let to = message.any(random, |to| {
        to.kind == Kind::Structure && (is_anywhere || to.tag == from.tag)
    })?;
    let at = random.random_range(0..=to.children.len());
    if at < to.children.len() && random.random_ratio(1, 8) {
        item.tag = to.children.remove(at).tag;
    }
    to.children.insert(at, item);
    Some(message.with_count().encode())
}

impl Tree {
    pub(super) fn of(item: Item<'_>) -> Self {
        let (tag, kind) = (item.tag(), item.kind());
        let value = if kind == Kind::Structure {
            &[]
        } else {
            item.bytes()
        };
        Self {
            tag,
            kind,
            value: value.to_vec(),
            children: item.children().map(Self::of).collect(),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.append_to(&mut bytes);
        bytes
    }

    fn append_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&(u64::from(self.tag << 8 | self.kind as u32) << 32).to_be_bytes());
        let start = bytes.len();
        bytes.extend_from_slice(&self.value);
        for child in &self.children {
            child.append_to(bytes);
        }
        let length = u32::try_from(bytes.len() - start).unwrap();
        bytes[start - 4..start].copy_from_slice(&length.to_be_bytes());
        bytes.resize(bytes.len().next_multiple_of(8), 0);
    }

    fn mutate_value(&mut self, random: &mut ChaCha8Rng) {
        let size = self.value.len();
        if [Kind::TextString, Kind::ByteString, Kind::BigInteger].contains(&self.kind) {
            self.value.resize(size + GROWTH_BYTES_MAX, 0);
            let size = fuzzer_mutate(&mut self.value, size, size + GROWTH_BYTES_MAX);
            let unit = if self.kind == Kind::BigInteger { 8 } else { 1 };
            self.value.truncate(size / unit * unit);
            if self.kind == Kind::TextString {
                self.value = String::from_utf8_lossy(&self.value).into_owned().into();
            }
        } else if self.kind == Kind::Boolean {
            self.value[7] ^= 1;
        } else {
            let power = 1_u64 << random.random_range(0..=(8 * size).saturating_sub(1));
            let numbers = [
                random.random_range(0..16),
                random.random_range(0..64),
                power,
                power - 1,
                power.wrapping_neg(),
            ];
            let number = numbers[random.random_range(0..numbers.len())];
            self.value = number.to_be_bytes()[8 - size..].to_vec();
        }
    }

    /// The door refuses a message whose header has a wrong count.
    fn with_count(mut self) -> Self {
        let items = self.children.iter().filter(|item| item.tag == BATCH_ITEM);
        let count = u32::try_from(items.count()).unwrap();
        if let Some(field) = self.find(&mut |item| item.tag == BATCH_COUNT) {
            field.value = count.to_be_bytes().into();
        }
        self
    }

    fn any(&mut self, random: &mut ChaCha8Rng, fits: impl Fn(&Self) -> bool) -> Option<&mut Self> {
        let mut count = 0;
        self.find(&mut |item| {
            count += u32::from(fits(item));
            false
        });
        let mut skipped = 0..random.random_range(0..=count.checked_sub(1)?);
        self.find(&mut |item| fits(item) && skipped.next().is_none())
    }

    fn find(&mut self, fits: &mut dyn FnMut(&Self) -> bool) -> Option<&mut Self> {
        if fits(self) {
            return Some(self);
        }
        self.children.iter_mut().find_map(|child| child.find(fits))
    }
}
