//! The keys that give a credential its secret, and the part of them that a region gets (docs/internals/format/link.md).
//!
//! With keys by keyring, a credential's name begins with the tag of its keyring. The first half of its secret comes from the key of this
//! tag, and the second half from a common key. A region gets the common key, and the keys of its own keyrings.

use crate::encoding::fields;
use crate::root::derive;
use crate::secret::{PrivateMaterial, Secret};
use conclave_types::PrincipalName;
use std::collections::BTreeMap;
use zeroize::Zeroizing;

const SECRET_LABEL: &[u8] = b"conclave/1/credential";
const TAG_LABEL: &[u8] = b"conclave/1/credential-tag";
const KEYRING_LABEL: &[u8] = b"conclave/1/credential-keyring";
const COMMON_LABEL: &[u8] = b"conclave/1/credential-common";
const EVERY_KEYRING: &str = "*";
/// The other 11 bytes of a name are random.
const TAG_BYTES: usize = 5;
/// Begins the one part of an entire key by keyring. Parts of other kinds have other lengths.
const ENTIRE: [u8; 1] = [1];
const HALF_BYTES: usize = 16;

type Tag = [u8; TAG_BYTES];

pub(crate) enum CredentialKeys {
    /// One key for all credentials, as up to level 3.
    Whole(Secret<32>),
    ByKeyring(Secret<32>),
    /// What a region has of [`Self::ByKeyring`].
    Shared {
        common: Secret<32>,
        /// The tag of `*`.
        every: Tag,
        keyrings: BTreeMap<Tag, Secret<32>>,
    },
}

impl CredentialKeys {
    /// Makes the name of a new credential out of random bytes.
    pub(crate) fn name(&self, keyring: &str, random: &Secret<16>) -> Secret<16> {
        Secret::from_fn(|name| {
            name.copy_from_slice(random.expose());
            if let Self::ByKeyring(key) = self {
                name[..TAG_BYTES].copy_from_slice(&tag(key, keyring));
            }
        })
    }

    /// `None` in a region that lacks the key of the credential's keyring.
    pub(crate) fn secret(
        &self,
        principal: &PrincipalName,
        name: &Secret<16>,
    ) -> Option<Secret<32>> {
        let joined = |keys: [&Secret<32>; 2]| {
            let [first, second] = keys.map(|key| under::<HALF_BYTES>(key, principal, name));
            Secret::<32>::from_fn(|secret| {
                secret[..HALF_BYTES].copy_from_slice(first.expose());
                secret[HALF_BYTES..].copy_from_slice(second.expose());
            })
        };
        Some(match self {
            Self::Whole(key) => under(key, principal, name),
            Self::ByKeyring(key) => joined([&of_tag(key, tag_of(name)), &common(key)]),
            Self::Shared {
                common, keyrings, ..
            } => joined([keyrings.get(&tag_of(name))?, common]),
        })
    }

    /// In a region: how the secret of a credential on `*` ends. Only home knows how it begins.
    pub(crate) fn second_half(
        &self,
        principal: &PrincipalName,
        name: &Secret<16>,
    ) -> Option<Secret<HALF_BYTES>> {
        let Self::Shared { common, every, .. } = self else {
            return None;
        };
        (tag_of(name) == *every).then(|| under(common, principal, name))
    }

    /// The whole key as one part. Or the tag of `*` with the common key, and then each keyring's tag with its key.
    pub(crate) fn parts<'a>(
        &self,
        keyrings: impl Iterator<Item = &'a str>,
    ) -> Vec<PrivateMaterial> {
        match self {
            Self::Whole(key) => vec![part(&[], key)],
            Self::ByKeyring(key) => {
                let tags = keyrings.map(|keyring| tag(key, keyring));
                let first = part(&tag(key, EVERY_KEYRING), &common(key));
                let others = tags.map(|tag| part(&tag, &of_tag(key, tag)));
                std::iter::once(first).chain(others).collect()
            }
            Self::Shared { .. } => Vec::new(),
        }
    }

    /// For the other site of a pair: the key itself, as one part.
    pub(crate) fn entire(&self) -> Vec<PrivateMaterial> {
        match self {
            Self::ByKeyring(key) => vec![part(&ENTIRE, key)],
            Self::Whole(_) | Self::Shared { .. } => self.parts(std::iter::empty()),
        }
    }

    /// `None` unless [`Self::parts`] or [`Self::entire`] has made them.
    pub(crate) fn from_parts(parts: &[PrivateMaterial]) -> Option<Self> {
        let split = |part: &PrivateMaterial| {
            let (tag, key) = part.expose().split_first_chunk::<TAG_BYTES>()?;
            Some((*tag, Secret::<32>::from_slice(key).ok()?))
        };
        let (first, others) = parts.split_first()?;
        if let (Ok(whole), []) = (Secret::from_slice(first.expose()), others) {
            return Some(Self::Whole(whole));
        }
        let entire = first.expose().strip_prefix(&ENTIRE);
        if let (Some(Ok(key)), []) = (entire.map(Secret::from_slice), others) {
            return Some(Self::ByKeyring(key));
        }
        let (every, common) = split(first)?;
        Some(Self::Shared {
            common,
            every,
            keyrings: others.iter().map(split).collect::<Option<_>>()?,
        })
    }

    pub(crate) fn keys(&self) -> Vec<&Secret<32>> {
        match self {
            Self::Whole(key) | Self::ByKeyring(key) => vec![key],
            Self::Shared {
                common, keyrings, ..
            } => keyrings.values().chain([common]).collect(),
        }
    }
}

fn part(tag: &[u8], key: &Secret<32>) -> PrivateMaterial {
    let bytes = Zeroizing::new([tag, key.expose()].concat());
    PrivateMaterial::from_slice(&bytes).expect("a tag and a key are short")
}

fn under<const N: usize>(
    key: &Secret<32>,
    principal: &PrincipalName,
    name: &Secret<16>,
) -> Secret<N> {
    let info = fields(&[SECRET_LABEL, principal.as_str().as_bytes(), name.expose()]);
    derive(&[], key.expose(), &Zeroizing::new(info))
}

/// Keyed, so that nobody can search for two keyrings with the same tag.
fn tag(key: &Secret<32>, keyring: &str) -> Tag {
    let info = fields(&[TAG_LABEL, keyring.as_bytes()]);
    *derive::<TAG_BYTES>(&[], key.expose(), &info).expose()
}

fn tag_of(name: &Secret<16>) -> Tag {
    *name.expose().first_chunk().expect("a name is longer")
}

fn of_tag(key: &Secret<32>, tag: Tag) -> Secret<32> {
    derive(&[], key.expose(), &fields(&[KEYRING_LABEL, &tag]))
}

fn common(key: &Secret<32>) -> Secret<32> {
    derive(&[], key.expose(), COMMON_LABEL)
}
