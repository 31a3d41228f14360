//! Warns of the limits that a cluster reaches by time alone (docs/operate/growth.md).

use crate::context::NodeContext;
use crate::limits::{DELIVERED_LISTS_BYTES_MAX, KEYS_NAMED_MAX, ROTATION_OVERDUE_MS};
use crate::services::keys::published;
use crate::uses::writes_vaults_format;
use conclave_core::limits::{RULES_PER_KEYRING_MAX, RULES_PER_SUBJECT_MAX, TRUST_BYTES_MAX};
use conclave_core::refusal::SharedThing;
use conclave_core::{KeyName, State, TimeMs};

/// The limits of the whole cluster that rotations and registrations fill: the label of the metric, and the words for people.
pub(super) const GROWING: [(SharedThing, &str, &str); 4] = [
    (SharedThing::Keys, "keys", "keys"),
    (SharedThing::Versions, "key_versions", "key versions"),
    (SharedThing::DataKeys, "data_keys", "registered data keys"),
    (SharedThing::Memory, "key_bytes", "memory for keys"),
];
/// One keyring alone is refused from 75 %.
const WARNING_PERCENT: usize = 60;

impl NodeContext {
    /// `shows_names` is for callers who may see all keys and rules. Only they make the node search the JWKS and the clouds.
    #[rustfmt::skip]
    pub(crate) fn limit_warnings(&self, state: &State, shows_names: bool) -> Vec<String> {
        let now = self.env.clock.now();
        let full = state.nearly_full_keys().map(|(key, left)| format!("{} ({left} left)", key.info.name));
        let overdue = self.overdue_rotations(state).map(KeyName::to_string);
        let worn = state.keys().worn().filter(|it| writes_vaults_format(it)).map(|it| it.info.name.to_string());
        let sets = shows_names.then(|| published::nearly_full(state, now)).into_iter().flatten().map(str::to_owned);
        let copies = shows_names.then(|| nearly_full_copies(state)).into_iter().flatten();
        let holders = state.access().with_ended_credentials(RULES_PER_SUBJECT_MAX * WARNING_PERCENT / 100, now).map(str::to_owned);
        let list = |names, what| list(names, what, shows_names);
        let named = [
            list(full.collect(), "key(s)").map(|it|
                format!("there is little or no room for more versions of {it}, and a full key cannot rotate: move to a new key")),
            list(overdue.collect(), "key(s)").map(|it|
                format!("the rotation of {it} is more than an hour overdue")),
            list(worn.collect(), "key(s)").map(|it|
                format!("the primary version of {it} has had half of the uses that Vault's format allows: rotate the key")),
            list(copies.collect(), "key(s)").map(|it|
                format!("a cloud has little or no room for more versions of {it}: move to a new key")),
            list(sets.collect(), "keyring(s)").map(|it|
                format!("the JWKS of {it} is full or nearly full, and then leaves out the oldest versions: disable old versions")),
            list(holders.collect(), "principal(s)").map(|it|
                format!("credentials that have ended fill the rules of {it}: revoke these credentials")),
        ];
        let of_rules = ((state.access().count_on("*"), RULES_PER_KEYRING_MAX), "rules on `*`, with credentials and revocations");
        let of_lists = self.usage_of_lists(state).map(|it| (it, "bytes in revocation lists"));
        let usages = GROWING.into_iter().map(|(what, _, words)| (state.usage_of(what), words)).chain([of_rules]).chain(of_lists);
        let limits = usages.filter_map(|((used, max), words)| {
            let percent = used / (max / 100);
            (percent >= WARNING_PERCENT).then(|| format!("the cluster has used {percent} % of its limit of {words}"))
        });
        named.into_iter().flatten().chain(limits).map(|it| format!("{it} (manual: Growth)")).collect()
    }

    /// Revocation lists have a limit only if they travel: from `conclave authority`, or to regions.
    fn usage_of_lists(&self, state: &State) -> Option<(usize, usize)> {
        let delivered = self
            .settings()
            .managed_files()
            .map(|_| DELIVERED_LISTS_BYTES_MAX);
        let max = delivered.or((!state.regions().links().is_empty()).then_some(TRUST_BYTES_MAX))?;
        let lists = self.env.network.trust().revocation_lists;
        Some((lists.iter().map(Vec::len).sum(), max))
    }

    pub(super) fn overdue_rotations<'a>(
        &self,
        state: &'a State,
    ) -> impl Iterator<Item = &'a KeyName> + use<'a> {
        let then = TimeMs(self.env.clock.now().0.saturating_sub(ROTATION_OVERDUE_MS));
        state.keys().rotations_due_at(then)
    }
}

fn nearly_full_copies(state: &State) -> Vec<String> {
    let copies = state.clouds().targets().iter().flat_map(|(name, it)| {
        it.copies.values().filter_map(move |copy| {
            let left = copy.last_versions(&it.target, state.keys().get(&copy.key)?)?;
            Some(format!("{} in {name} ({left} left)", copy.key))
        })
    });
    copies.collect()
}

fn list(mut names: Vec<String>, what: &str, shows_names: bool) -> Option<String> {
    let count = names.len();
    names.truncate(KEYS_NAMED_MAX);
    match count - names.len() {
        _ if count == 0 => None,
        _ if !shows_names => Some(format!("{count} {what}")),
        0 => Some(names.join(", ")),
        more => Some(format!("{} and {more} more", names.join(", "))),
    }
}
