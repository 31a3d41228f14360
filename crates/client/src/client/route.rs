//! Which clusters may answer a call of a client with regions.

pub(super) use conclave_proto::route::Kind;
use conclave_proto::route::{About, Routed};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// `Read`, `Change` or `AtHome`.
    pub(super) kind: Kind,
    /// `None` if the call has only an id. An id means the same in all clusters.
    pub(super) keyring: Option<String>,
}

impl Route {
    /// Reads the route of a request. `None` for a call that stays in the first cluster, and for a use that regions serve.
    pub(crate) fn of(request: &dyn Routed) -> Option<Self> {
        let declared = request.route();
        let keyring = match declared.about {
            About::Key(name) => name.split_once('/').map(|(keyring, _)| keyring),
            About::Keyring(keyring) => Some(keyring),
            About::Nothing | About::DataKey(_) | About::RulesOn(_) | About::Rule(_) => None,
        };
        let kind = match declared.kind {
            Kind::Use if declared.is_forwarded => Kind::Change,
            Kind::List if keyring.is_some() => Kind::Read,
            Kind::FirstCluster | Kind::Use | Kind::List => return None,
            kind @ (Kind::Read | Kind::Change | Kind::AtHome) => kind,
        };
        let keyring = keyring.map(str::to_owned);
        Some(Self { kind, keyring })
    }

    pub(super) fn is_by_id(&self) -> bool {
        self.kind != Kind::AtHome && self.keyring.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    fn route(kind: Kind, keyring: Option<&str>) -> Route {
        let keyring = keyring.map(str::to_owned);
        Route { kind, keyring }
    }

    #[test]
    fn a_list_leaves_the_first_cluster_only_within_one_keyring() {
        let list = |prefix: &str| {
            Route::of(&v1::ListKeysRequest {
                prefix: prefix.to_owned(),
                ..Default::default()
            })
        };
        assert_eq!(list("pay"), None);
        assert_eq!(list("pay/c"), Some(route(Kind::Read, Some("pay"))));
    }

    #[test]
    fn a_use_is_a_change_if_regions_pass_it_on() {
        let generate = |register| {
            Route::of(&v1::GenerateDataKeyRequest {
                key: "pay/card".to_owned(),
                register,
                ..Default::default()
            })
        };
        assert_eq!(generate(false), None);
        assert_eq!(generate(true), Some(route(Kind::Change, Some("pay"))));
    }

    #[test]
    fn rules_have_no_keyring_that_another_cluster_could_prove() {
        let request = v1::ListRulesRequest {
            keyring: "pay".to_owned(),
            ..Default::default()
        };
        assert_eq!(Route::of(&request), Some(route(Kind::AtHome, None)));
    }
}
