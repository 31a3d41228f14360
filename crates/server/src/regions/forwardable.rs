//! What a request is about, if a region can pass it on to its home. Both sides read a request in the same way, so home believes
//! nothing that the region says about it.

use conclave_core::regions::Topic;
use conclave_core::{DataKeyId, KeyId, KeyName, KeyringName, Revision, Rule, State};
use conclave_proto::route::{About, Routed};

/// What a request names.
pub(crate) enum Subject {
    Key(KeyName),
    KeyId(KeyId),
    DataKey(DataKeyId),
    /// `None` for `*`.
    Rules(Option<KeyringName>),
}

impl Subject {
    /// Reads the subject by the request's route. `None` for a read, for a request that only home takes, and for a malformed one.
    pub(crate) fn of(request: &dyn Routed) -> Option<Self> {
        let route = request.route();
        match route.is_forwarded.then_some(route.about)? {
            About::Key(text) => {
                let named = || KeyName::new(text).ok().map(Self::Key);
                KeyId::parse(text).map(Self::KeyId).or_else(named)
            }
            About::DataKey(id) => DataKeyId::from_slice(id).map(Self::DataKey),
            About::RulesOn(keyring) => Self::rules_on(keyring),
            // All rules of a well-formed change are on the same keyring.
            About::Rule(text) => Self::rules_on(text.parse::<Rule>().ok()?.scope.keyring()),
            About::Keyring(_) | About::Nothing => None,
        }
    }

    fn rules_on(keyring: &str) -> Option<Self> {
        if matches!(keyring, "" | "*") {
            return Some(Self::Rules(None));
        }
        Some(Self::Rules(Some(KeyringName::new(keyring).ok()?)))
    }

    /// The topic, and the subject's revision in this cluster. `None` for an unknown id.
    pub(crate) fn find(&self, state: &State) -> Option<(Topic, Revision)> {
        let keys = state.keys();
        let (name, revision) = match self {
            Self::Key(name) => (name, keys.get(name).map(|it| it.info.revision)),
            Self::KeyId(id) => {
                let info = &keys.by_id(*id)?.info;
                (&info.name, Some(info.revision))
            }
            Self::DataKey(id) => {
                let found = keys.data_key(*id)?;
                (&keys.by_id(found.key)?.info.name, Some(found.revision))
            }
            Self::Rules(keyring) => {
                let place = keyring.as_ref().map_or("*", KeyringName::as_str);
                let revision = state.access().revision_on(place);
                return Some((Topic::Rules(keyring.clone()), revision));
            }
        };
        Some((Topic::Keys(name.keyring()), revision.unwrap_or_default()))
    }
}
