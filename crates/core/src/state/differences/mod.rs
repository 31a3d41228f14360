//! At home: finds the differences in a page of a returning site. The custodians' list and the merge both come from here.

mod base;
mod data_keys;
mod keys;
mod repeated_numbers;
mod rules;

use super::State;
use crate::ids::TimeMs;
use crate::keys::Key;
use crate::lifecycle::KeyState;
use crate::merge::{Difference, Effect};
use crate::names::KeyringName;
use crate::regions::{States, StatesPage};
use base::BaseOf;

/// The site whose page home compares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Returning {
    /// The other site of a pair.
    Partner,
    Region,
    /// A region that has followed this site since the split began.
    Again,
}

#[derive(Clone, Copy)]
struct Comparison<'a> {
    state: &'a State,
    keyring: &'a KeyringName,
    base: BaseOf,
    /// Whether the site is the other one of a pair.
    is_signed: bool,
    since: TimeMs,
}

impl Comparison<'_> {
    fn states(&self, states: &States) -> Vec<Difference> {
        match states {
            States::Keys(keys, data_keys) => {
                let keys = keys.iter().flat_map(|key| self.key(key));
                let keys = keys.filter(|difference| self.is_news(difference));
                keys.chain(data_keys.iter().flat_map(|key| self.data_key(key)))
                    .collect()
            }
            States::Rules(_) | States::Deleted(..) if self.base == BaseOf::Outdated => Vec::new(),
            States::Rules(range) if self.is_signed && !range.is_of_all && range.from.is_none() => {
                self.rules(range)
                    .into_iter()
                    .chain(self.sharing())
                    .collect()
            }
            States::Rules(range) => self.rules(range),
            States::Deleted(keyrings, ids) => ids
                .iter()
                .filter_map(|deleted| self.deleted(keyrings, *deleted))
                .collect(),
        }
    }

    /// Home has made keys in the split without the checks of a shared keyring.
    fn sharing(&self) -> Vec<Difference> {
        let (state, prefix) = (self.state, format!("{}/", self.keyring));
        let refusal = state
            .check_can_share(self.keyring)
            .err()
            .map(|refusal| refusal.to_string());
        let forgotten =
            || "home's restore has lost this share. Share it again after the merge".to_owned();
        if let Some(why) = refusal.or_else(|| (!state.has_shared(self.keyring)).then(forgotten)) {
            let words = format!("the returning site erases its copy, and gets no new one: {why}");
            let subject = format!("keyring {}", self.keyring);
            return vec![Difference::new(&subject, &words, None, Effect::Lost)];
        }
        let is_new =
            |key: &&Key| key.info.created_at >= self.since && key.info.state != KeyState::Destroyed;
        let denied = |key: &Key| {
            let rule = state.export_denial(&key.info.name, &key.info.labels)?;
            let words = format!(
                "the returning site gets a copy, although the rule `{rule}` denies its export"
            );
            Some(Difference::new(
                key.info.name.as_str(),
                &words,
                Some(key.info.id),
                Effect::Lost,
            ))
        };
        state
            .keys
            .list(&prefix, None)
            .filter(is_new)
            .filter_map(denied)
            .collect()
    }

    fn is_news(&self, difference: &Difference) -> bool {
        !(difference.effect.is_made_once()
            && self.state.shared.base.has_recorded(difference.digest))
    }
}

impl State {
    /// The caller has checked that the site may return the page's keyring.
    pub(super) fn differences(&self, page: &StatesPage, site: Returning) -> Vec<Difference> {
        let (base, since) = self.base_for(page, site);
        let comparison = Comparison {
            state: self,
            keyring: &page.keyring,
            base,
            is_signed: site == Returning::Partner,
            since,
        };
        let mut found = comparison.states(&page.states);
        let has_gone_back = self
            .shared
            .base
            .split()
            .is_some_and(|split| split.has_gone_back);
        if has_gone_back && base == BaseOf::Outdated && site != Returning::Again {
            let base = BaseOf::Home;
            let changes = Comparison { base, ..comparison }.states(&page.states);
            found.extend(changes.into_iter().filter_map(Difference::left_out));
        }
        let words = "the returning site has shared it, but home never got it. It stays that site's own, and is no longer shared";
        let apart = page.never_received.iter();
        let apart =
            apart.map(|it| Difference::new(&format!("keyring {it}"), words, None, Effect::Listed));
        apart.chain(found).collect()
    }
}

#[cfg(test)]
mod tests;
