//! A managed object: a registered data key that has a life, or a key whose material never leaves the cluster (docs/adr/0044).

use crate::attribute::{self, Attributes};
use crate::failure::{Reason, Result};
use crate::label;
use crate::spec::{Algorithm, Enumeration as _, NameType, ObjectType, State, Tag};
use crate::ttlv::Ttlv;
use conclave_door_kit::uuid;
use conclave_proto::KMIP_WRAPPED;
use conclave_proto::v1::{self, KeyState};
use prost_types::Timestamp;

/// The pair of the encryption context that holds a data key's object type.
pub(crate) const TYPE: &str = "kmip";

/// The keys that KMIP can describe, with their algorithm and length there.
#[rustfmt::skip]
pub(crate) const KEYS: [(v1::Algorithm, Algorithm, i64); 12] = {
    use v1::Algorithm as Ours;
    [
        (Ours::Aes256Gcm, Algorithm::Aes, 256),
        (Ours::HmacSha256, Algorithm::HmacSha256, 256), (Ours::HmacSha384, Algorithm::HmacSha384, 384),
        (Ours::HmacSha512, Algorithm::HmacSha512, 512),
        (Ours::EcdsaP256, Algorithm::Ec, 256), (Ours::EcdsaP384, Algorithm::Ec, 384),
        (Ours::Rsa2048, Algorithm::Rsa, 2048), (Ours::Rsa3072, Algorithm::Rsa, 3072), (Ours::Rsa4096, Algorithm::Rsa, 4096),
        (Ours::RsaOaep2048, Algorithm::Rsa, 2048), (Ours::RsaOaep3072, Algorithm::Rsa, 3072), (Ours::RsaOaep4096, Algorithm::Rsa, 4096),
    ]
};

pub(crate) struct Object {
    /// `Unique Identifier`.
    pub(crate) id: String,
    pub(crate) kind: ObjectType,
    pub(crate) state: State,
    /// All but `Digest`, which needs the material, and those that [`Self::described`] adds.
    pub(crate) attributes: Attributes,
    /// In milliseconds.
    pub(crate) created_at: i64,
    pub(crate) home: Home,
    pub(crate) origin: Origin,
    pub(crate) labels: label::Labels,
}

/// How the material came to be. Labels store these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Release 0.1.0 has stored the object, or the object has no room for the label.
    Unknown,
    Registered,
    Generated,
    Derived,
    /// A client sent it wrapped, and the door unwrapped it.
    Unwrapped,
    /// A client sent it wrapped, and it stays so.
    Wrapped,
}

impl Origin {
    const IN_LABELS: [Self; 4] = [
        Self::Registered,
        Self::Generated,
        Self::Derived,
        Self::Unwrapped,
    ];

    fn of(data_key: &v1::DataKey) -> Self {
        if data_key.context.contains_key(KMIP_WRAPPED) {
            return Self::Wrapped;
        }
        let named = |name: &String| {
            Self::IN_LABELS
                .into_iter()
                .find(|it| format!("{it:?}") == *name)
        };
        data_key
            .labels
            .get(label::ORIGIN)
            .and_then(named)
            .unwrap_or(Self::Unknown)
    }

    pub(crate) fn label(self) -> Option<(String, String)> {
        Self::IN_LABELS
            .contains(&self)
            .then(|| (label::ORIGIN.to_owned(), format!("{self:?}")))
    }
}

pub(crate) enum Home {
    DataKey {
        id: Vec<u8>,
        revision: u64,
    },
    /// The object's id is the key's name.
    Key {
        is_exportable: bool,
        is_in_hsm: bool,
    },
}

pub(crate) fn context(kind: ObjectType, origin: Origin) -> label::Labels {
    let wrapped = (origin == Origin::Wrapped).then(|| (KMIP_WRAPPED.to_owned(), "true".to_owned()));
    [(TYPE.to_owned(), format!("{kind:?}"))]
        .into_iter()
        .chain(wrapped)
        .collect()
}

pub(crate) fn timestamp(seconds: i64) -> Timestamp {
    Timestamp { seconds, nanos: 0 }
}

/// `None` for what is destroyed, or will be.
pub(crate) fn state(state: KeyState) -> Option<State> {
    match state {
        KeyState::PreActive => Some(State::PreActive),
        KeyState::Active => Some(State::Active),
        KeyState::Suspended | KeyState::Disabled | KeyState::Deactivated => {
            Some(State::Deactivated)
        }
        KeyState::Compromised => Some(State::Compromised),
        KeyState::DestroyScheduled | KeyState::Destroyed | KeyState::Unspecified => None,
    }
}

pub(crate) fn key_state(state: State) -> KeyState {
    match state {
        State::PreActive => KeyState::PreActive,
        State::Active => KeyState::Active,
        State::Deactivated => KeyState::Deactivated,
        State::Compromised => KeyState::Compromised,
    }
}

fn date(tag: Tag, time: Option<Timestamp>) -> Option<Ttlv> {
    time.map(|it| tag.number(it.seconds))
}

impl Object {
    /// `None` if the data key is no object.
    pub(crate) fn of_data_key(it: v1::DataKey) -> Option<Self> {
        let (state, life, kind) = (state(it.life?.state())?, it.life?, it.context.get(TYPE)?);
        let kind = *ObjectType::ALL
            .iter()
            .find(|it| format!("{it:?}") == *kind)?;
        let imported = it
            .labels
            .keys()
            .find_map(|it| it.strip_prefix(label::IMPORTED));
        let mut object = Self {
            id: imported.map_or_else(|| uuid::format(&it.data_key_id), str::to_owned),
            kind,
            state,
            attributes: label::read_all(&it.labels),
            created_at: 0,
            origin: Origin::of(&it),
            labels: it.labels,
            home: Home::DataKey {
                id: it.data_key_id,
                revision: it.revision,
            },
        };
        let dates = [
            date(Tag::LastChangeDate, it.changed_at.or(it.created_at)),
            date(Tag::ActivationDate, life.activate_at),
            date(Tag::DeactivationDate, life.deactivate_at),
            date(Tag::CompromiseDate, life.compromised_at),
        ];
        object.complete(it.created_at?, dates.into_iter().flatten());
        Some(object)
    }

    /// `None` if the key is no object. The names of such keys begin with `folder`.
    pub(crate) fn of_key(it: v1::Key, folder: &str) -> Option<Self> {
        let (_, algorithm, length) = KEYS
            .into_iter()
            .find(|(ours, ..)| *ours == it.algorithm())?;
        let mut attributes = label::read_all(&it.labels);
        attributes.take(Tag::Name);
        let facts = [
            attribute::name(it.name.strip_prefix(folder)?, NameType::Text),
            Tag::CryptographicAlgorithm.number(algorithm),
            Tag::CryptographicLength.number(length),
        ];
        let is_pair = matches!(algorithm, Algorithm::Rsa | Algorithm::Ec);
        let mut object = Self {
            state: state(it.state())?,
            origin: if it.origin() == v1::Origin::Unspecified
                && !it.versions.iter().any(|it| it.imported)
            {
                Origin::Generated
            } else {
                Origin::Registered
            },
            home: Home::Key {
                is_exportable: it.exportable,
                is_in_hsm: it.protection() == v1::Protection::Hsm,
            },
            labels: it.labels,
            id: it.name,
            kind: if is_pair {
                ObjectType::PrivateKey
            } else {
                ObjectType::SymmetricKey
            },
            attributes,
            created_at: 0,
        };
        object.complete(
            it.created_at?,
            facts
                .into_iter()
                .chain(date(Tag::ActivationDate, it.activate_at)),
        );
        Some(object)
    }

    pub(crate) fn is_key(&self) -> bool {
        matches!(self.home, Home::Key { .. })
    }

    pub(crate) fn has_digest(&self) -> bool {
        !self.is_key() && self.origin != Origin::Wrapped
    }

    pub(crate) fn check_not_wrapped(&self) -> Result<()> {
        if self.origin == Origin::Wrapped {
            let why = format!(
                "object {} is stored as its client wrapped it: Register the key in clear to use it here",
                self.id
            );
            return Err(Reason::WrongType.because(why));
        }
        Ok(())
    }

    pub(crate) fn write_id(&self) -> Ttlv {
        Tag::UniqueIdentifier.text(&self.id)
    }

    fn complete(&mut self, created_at: Timestamp, more: impl Iterator<Item = Ttlv>) {
        self.created_at = created_at
            .seconds
            .saturating_mul(1_000)
            .saturating_add(i64::from(created_at.nanos) / 1_000_000);
        let is_key = self.is_key();
        let facts = [
            self.write_id(),
            Tag::ObjectType.number(self.kind),
            Tag::State.number(self.state),
            Tag::InitialDate.number(created_at.seconds),
            Tag::Sensitive.number(is_key),
            Tag::Extractable.number(!is_key),
        ];
        for it in facts.into_iter().chain(more) {
            self.attributes.put(it);
        }
    }
}
