//! In a returning site: its states, page by page, so that home can compare and merge them (docs/adr/0095).

use super::State;
use super::splits::NO_COPY;
use crate::codec::{self, Later};
use crate::context::Labels;
use crate::ids::{DataKeyId, KeyId, Revision, VersionNumber};
use crate::keys::Key;
use crate::lifecycle::KeyState;
use crate::limits::STATES_PAGE_BYTES;
use crate::merge::{Basis, RuleBase};
use crate::names::{KeyName, KeyringName};
use crate::regions::{
    EarlierHomes, Fence, Home, KeyStates, Role, RuleRange, Source, States, StatesCursor, StatesPage,
};
use crate::rules::{EVERY, Identity, Rule, Scope};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Also returns where the next page begins. `None` if this site keeps no keyring of another.
    pub fn states_page(&self, cursor: &StatesCursor) -> Option<(StatesPage, Option<StatesCursor>)> {
        // Another node has finished the return, and the base is gone. Without it, the same states would give other differences.
        if self.regions.home().is_some_and(Home::has_handed_back) {
            return None;
        }
        let keyrings: BTreeSet<_> = self.keyrings_to_hand_back().into_keys().collect();
        let newest = keyrings.iter().max_by_key(|it| self.whole_of(it))?.clone();
        let after = |keyring: Option<&KeyringName>| {
            let next = keyrings.iter().find(|it| Some(*it) > keyring).cloned();
            next.map_or(StatesCursor::Deleted(0), |it| {
                StatesCursor::Rules(Some(it), None)
            })
        };
        let (keyring, states, next) = match cursor {
            StatesCursor::Rules(keyring, from) => {
                let range = self.rule_range(keyring.as_ref(), from.as_deref());
                let next = match (range.until.clone(), keyring.clone()) {
                    (Some(rule), keyring) => StatesCursor::Rules(keyring, Some(rule.into())),
                    (None, Some(keyring)) => StatesCursor::Keys(keyring, None),
                    (None, None) => after(None),
                };
                (keyring.clone(), States::Rules(range.into()), Some(next))
            }
            StatesCursor::Keys(keyring, last) => {
                let (states, last) = self.key_states(keyring, last.as_ref());
                let more = last.map(|it| StatesCursor::Keys(keyring.clone(), Some(it)));
                let next = more.unwrap_or_else(|| after(Some(keyring)));
                (Some(keyring.clone()), states, Some(next))
            }
            StatesCursor::Deleted(from) => {
                let mut deleted = self.deleted_data_keys(*from);
                let page = deleted
                    .by_ref()
                    .take(const { STATES_PAGE_BYTES / size_of::<(DataKeyId, u32)>() });
                let states = States::Deleted(keyrings.clone(), page.map(|it| it.1).collect());
                (
                    None,
                    states,
                    deleted.next().map(|it| StatesCursor::Deleted(it.0)),
                )
            }
        };
        let earlier_homes = self.earlier_homes(keyring.as_ref());
        let keyring = Some(keyring.unwrap_or(newest)).filter(|it| keyrings.contains(it))?;
        let other = self.regions.fence().map(Fence::cluster);
        let links = self.regions.links().values();
        let links =
            links.filter(|it| *cursor == StatesCursor::START && Some(it.offer.region) == other);
        let shared = links.flat_map(|it| it.open_shares().map(|(keyring, _)| keyring));
        let page = StatesPage {
            copied_from: self.regions.home().and_then(Home::copied_from),
            earlier_homes,
            never_received: shared
                .filter(|it| !keyrings.contains(*it))
                .cloned()
                .collect(),
            source: self.source_of(&keyring),
            keyring,
            states,
            later: Later::default(),
        };
        Some((page, next))
    }

    /// The lines of the difference for these versions, under whose numbers home has other material.
    pub fn conflicts(
        &self,
        versions: &BTreeSet<(KeyId, VersionNumber)>,
    ) -> impl Iterator<Item = String> {
        versions.iter().filter_map(|(id, number)| {
            let name = &self.keys.by_id(*id)?.info.name;
            Some(format!(
                "{name} version {number}: home has other material under this number. It does not come back, so this site keeps its copy"
            ))
        })
    }

    /// From this place in the list of spent ids on, each with its place and its recoveries. Leaves out those that have come back.
    pub(super) fn deleted_data_keys(
        &self,
        from: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, (DataKeyId, u32))> {
        let deleted = self.shared.erasures.spent.deleted_from(from);
        deleted.filter(|(_, (id, _))| self.keys.data_key(*id).is_none())
    }

    /// Of one keyring, or the latest of all.
    pub(super) fn earlier_homes(&self, keyring: Option<&KeyringName>) -> EarlierHomes {
        let all = (self.regions.home().into_iter()).flat_map(|home| &home.merging().earlier_homes);
        let chosen = all.filter(|(name, _)| keyring.is_none_or(|keyring| keyring == *name));
        let mut latest = EarlierHomes::new();
        for (cluster, whole) in chosen.flat_map(|(_, homes)| homes) {
            let known = latest.entry(*cluster).or_default();
            *known = (*known).max(*whole);
        }
        latest
    }

    fn source_of(&self, keyring: &KeyringName) -> Source {
        let was_home = self.regions.role() == Role::Fenced
            || self.regions.home().is_some_and(|it| it.merging().was_home);
        if !was_home {
            return Source::Copy(self.whole_of(keyring));
        }
        let split = self.shared.base.split_of(keyring.as_str());
        let known = split.and_then(|it| it.keyrings.get(keyring)).copied();
        Source::Home(
            split.map_or(Basis::Unknown, |it| it.basis),
            known.unwrap_or(NO_COPY),
        )
    }

    fn whole_of(&self, keyring: &KeyringName) -> Revision {
        let position = self.regions.home().and_then(|it| it.keyrings.get(keyring));
        position.map_or_default(|it| it.whole)
    }

    fn rule_range(&self, keyring: Option<&KeyringName>, from: Option<&Rule>) -> RuleRange {
        let scope = keyring.map_or(EVERY, KeyringName::as_str);
        let present = self.access.followed().rules_on(scope);
        let unchanged = RuleBase::new(true);
        let mut all: BTreeMap<_, _> = present.map(|it| (it, (true, unchanged))).collect();
        let changed = self.shared.base.rules().iter();
        for (rule, base) in changed.filter(|(it, _)| it.scope.keyring() == scope) {
            all.entry(rule).or_insert((false, *base)).1 = *base;
        }
        let mut range = RuleRange {
            is_of_all: keyring.is_none(),
            from: from.cloned(),
            until: None,
            rules: BTreeMap::new(),
            keys: BTreeMap::new(),
            key_sets: BTreeMap::new(),
        };
        let mut bytes = 0_usize;
        for (rule, states) in all.into_iter().filter(|(it, _)| Some(*it) >= from) {
            // Home compares issuers by their URLs, so they stay together.
            let is_issuer = matches!(rule.identity(), Some(Identity::Issuer { .. }));
            let last = range.rules.last_key_value();
            let is_apart =
                !is_issuer && last.is_none_or(|(last, _)| RuleRange::order(last, rule).is_ne());
            if (bytes >= STATES_PAGE_BYTES / 2 && is_apart) || bytes >= STATES_PAGE_BYTES {
                range.until = Some(rule.clone());
                break;
            }
            let key = self.key_named_in(rule);
            let key_set = self.key_set_named_in(rule);
            bytes = bytes.saturating_add(codec::encoded_bytes(&(rule, states, &key, &key_set)));
            range.key_sets.extend(key_set);
            range.keys.extend(key);
            range.rules.insert(rule.clone(), states);
        }
        range
    }

    fn key_set_named_in(&self, rule: &Rule) -> Option<(String, [u8; 16])> {
        let Identity::Issuer { url, .. } = rule.identity()? else {
            return None;
        };
        let set = self
            .logins
            .key_set(&self.access.followed().key_set_name(url))?;
        Some((url.clone(), codec::digest(&set.text)))
    }

    fn key_named_in(&self, rule: &Rule) -> Option<(KeyName, KeyId)> {
        let Scope::Key(name) = &rule.scope else {
            return None;
        };
        let info = &self.keys.get(self.keys.spelling_of(name)?)?.info;
        (info.state != KeyState::Destroyed).then(|| (name.clone(), info.id))
    }

    /// Also returns the last item, if the page is full.
    fn key_states(
        &self,
        keyring: &KeyringName,
        after: Option<&(KeyName, Option<DataKeyId>)>,
    ) -> (States, Option<(KeyName, Option<DataKeyId>)>) {
        let after = after.filter(|(name, _)| name.keyring() == *keyring);
        let (prefix, mut last) = (format!("{keyring}/"), after.cloned());
        let begun = after.and_then(|(name, id)| Some((self.keys.get(name)?, false, *id)));
        let rest = self.keys.list(&prefix, after.map(|(name, _)| name));
        let (mut keys, mut data_keys, mut used) = (Vec::new(), Vec::new(), 0_usize);
        let mut fits = |bytes: usize| {
            let is_first = used == 0;
            used = used.saturating_add(bytes);
            is_first || used <= STATES_PAGE_BYTES
        };
        for (key, is_new, after) in begun.into_iter().chain(rest.map(|it| (it, true, None))) {
            if is_new {
                let states = self.states_of(key);
                if !fits(codec::encoded_bytes(&states)) {
                    return (States::Keys(keys, data_keys), last);
                }
                keys.push(states);
                last = Some((key.info.name.clone(), None));
            }
            for (id, data_key) in self.keys.data_keys_of(key.info.id, after) {
                let facts = data_key.facts((id, key), self.time);
                if !fits(codec::encoded_bytes(&facts)) {
                    return (States::Keys(keys, data_keys), last);
                }
                data_keys.push(facts);
                last = Some((key.info.name.clone(), Some(id)));
            }
        }
        (States::Keys(keys, data_keys), None)
    }

    fn states_of(&self, key: &Key) -> KeyStates {
        let mut states = KeyStates {
            facts: self.keys.facts_of(key),
            base: self.shared.base.key(key.info.id).cloned(),
            last_use: key.versions.last_use(),
        };
        // A request has no room for the largest labels and aliases twice.
        let is_large = codec::encoded_bytes(&states) > STATES_PAGE_BYTES;
        if let Some(base) = states.base.as_mut().filter(|_| is_large) {
            (base.facts.labels, base.facts.aliases) = (Labels::default(), BTreeSet::new());
        }
        states
    }
}
