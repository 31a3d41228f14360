//! At home: takes what a returning site has (docs/adr/0095). Its states come first, so that no material comes back before the rules that
//! restrict it.

use super::State;
use super::differences::Returning;
use crate::access::RulesChange;
use crate::audit::Note;
use crate::entry::Entry;
use crate::ids::{DataKeyId, Fingerprint};
use crate::keys::{Key, KeyCopy};
use crate::level::Feature;
use crate::lifecycle::{KeyState, Life};
use crate::merge::{DataKeyStep, Difference, Effect};
use crate::names::KeyringName;
use crate::refusal::Refusal;
use crate::regions::{States, StatesPage, Update};
use crate::rules::{Rule, Scope};
use conclave_record::AuditOperation as Op;

impl State {
    /// The differences in a page that has come over this link. Only keyrings count that the custodians have seen in the
    /// offer. A region that copies its keyrings again after a switchover has offered none.
    pub fn differences_over(
        &self,
        link: Fingerprint,
        page: &StatesPage,
    ) -> Result<Vec<Difference>, Refusal> {
        self.require(Feature::Merges)?;
        self.regions.handing_back(link)?;
        Ok(match self.returning_over(link) {
            _ if self.is_outside(link, page) => Vec::new(),
            Returning::Partner => self.preview(page),
            site @ (Returning::Region | Returning::Again) => self.differences(page, site),
        })
    }

    /// Whether a merge of this page would change something, although the page may have no difference.
    pub fn learns_from(&self, link: Fingerprint, page: &StatesPage) -> bool {
        !self.counts_over(link, page).is_empty()
    }

    fn counts_over(&self, link: Fingerprint, page: &StatesPage) -> Vec<(DataKeyId, u32)> {
        if self.is_outside(link, page) {
            return Vec::new();
        }
        self.higher_counts(page, self.returning_over(link))
    }

    fn is_outside(&self, link: Fingerprint, page: &StatesPage) -> bool {
        let is_offered = |it: &KeyringName| self.regions.check_hand_back(link, it).is_ok();
        !is_offered(&page.keyring)
            || matches!(&page.states, States::Deleted(all, _) if !all.iter().all(is_offered))
    }

    fn returning_over(&self, link: Fingerprint) -> Returning {
        match self.regions.partner_with(link) {
            Some(_) => Returning::Partner,
            // What it holds now is a copy of this site's keys.
            None if self.has_returned(link) => Returning::Again,
            None => Returning::Region,
        }
    }

    pub(super) fn merge(
        &mut self,
        entry: Entry,
        link: Fingerprint,
        page: &StatesPage,
    ) -> Result<(), Refusal> {
        let differences = self.differences_over(link, page)?;
        for (id, recoveries) in self.counts_over(link, page) {
            self.keys.take_count(&mut self.shared, id, recoveries);
        }
        let loss = self.loss_in(page, self.returning_over(link));
        if let Some(loss) = loss.filter(|_| !differences.is_empty()) {
            self.begin_split_for_loss(entry, link, (&page.keyring, loss));
        }
        for difference in differences {
            let key =
                (difference.key).and_then(|id| Some((id, self.keys.by_id(id)?.info.name.clone())));
            let note = key.as_ref().map_or_else(Note::default, |(_, name)| {
                self.keys.key_note(&self.access, name, None)
            });
            self.record_merge(entry, &difference, note);
            let (keys, shared, cause) = (&mut self.keys, &mut self.shared, (entry, &self.access));
            match (difference.effect, &key) {
                (Effect::Life(part, life), Some((id, _))) => {
                    keys.merge_life(shared, cause, (*id, part), life);
                }
                (Effect::Destroyed(part, life, _), Some((id, _))) => {
                    if let Some(facts) = keys.by_id(*id).map(|it| keys.facts_of(it)) {
                        shared.base.note_destroyed(&mut shared.rows, facts, part);
                    }
                    keys.merge_life(shared, cause, (*id, part), life);
                }
                (Effect::Recovery(part), Some((id, _))) => {
                    keys.merge_life(shared, cause, (*id, part), Life::DEACTIVATED);
                    self.recover_merged(entry, *id, part);
                }
                (Effect::Label(name, value), Some((id, _))) => {
                    keys.merge_label(shared, cause, *id, (name, value));
                }
                (Effect::Alias(alias), Some((id, _))) => {
                    keys.merge_alias(shared, cause, *id, &alias);
                }
                (Effect::DataKey(id, step), _) => {
                    let deleted = keys
                        .data_key(id)
                        .filter(|_| matches!(step, DataKeyStep::Delete(_)));
                    self.deleted_data_key = deleted.cloned().map(Box::new);
                    keys.merge_data_key(shared, cause, id, step);
                    self.note_endings();
                }
                (Effect::Rule(rule, is_added), _) => self.merge_rule(entry, &rule, is_added),
                (Effect::Listed | Effect::Lost | Effect::Returns, _) | (_, None) => continue,
            }
            if let Some((_, name)) = key {
                (self.clouds).note_change_of(&mut self.shared, entry, name.as_str());
            }
        }
        self.adopt_destructions();
        Ok(())
    }

    /// Each item is taken whole or not at all. The region finds out what is left by comparing again.
    pub(super) fn take_back(
        &mut self,
        entry: Entry,
        link: Fingerprint,
        keyring: &KeyringName,
        items: &[Update],
    ) -> Result<(), Refusal> {
        self.require(Feature::HandBack)?;
        self.regions.check_hand_back(link, keyring)?;
        let is_former_home = self.regions.partner_with(link).is_some();
        let (place, owner) = ((entry, keyring), self.block_owner());
        for item in items {
            let (keys, shared) = (&mut self.keys, &mut self.shared);
            if let Update::Key(copy) = item {
                let next = keys.by_id(copy.info.id).map(Key::next_version);
                let subjects = (&self.custodians, &self.access);
                keys.take_back(shared, subjects, place, (copy, is_former_home))?;
                keys.leave_foreign_block(shared, place, (copy, next), owner);
                if let Some(name) = keys.take_back_compromises(shared, &self.access, place, copy) {
                    self.clouds.note_change_of(shared, entry, name.as_str());
                }
                if next.is_none() && self.has(Feature::Merges) {
                    self.bind_renamed(entry, copy);
                }
            } else if let Update::DataKey(id, Some(data_key)) = item {
                keys.take_back_data_key(shared, &self.access, place, (*id, data_key))?;
            }
        }
        if self.has(Feature::Merges) {
            self.adopt_destructions();
        }
        Ok(())
    }

    /// A key that has lost its name gets the rules that restrict this name.
    fn bind_renamed(&mut self, entry: Entry, copy: &KeyCopy) {
        let (lost, key) = (&copy.info.name, self.keys.by_id(copy.info.id));
        let key = key.filter(|key| key.info.state != KeyState::Destroyed);
        let Some(given) = key.map(|it| it.info.name.clone()).filter(|it| it != lost) else {
            return;
        };
        let restricts = |it: &&Rule| {
            !it.is_permissive() && matches!(&it.scope, Scope::Key(name) if name.is_like(lost))
        };
        let rules = self.access.rules_on(lost.keyring_str()).filter(restricts);
        for rule in rules.cloned().collect::<Vec<_>>() {
            let scope = Scope::Key(given.clone());
            self.merge_rule(entry, &Rule { scope, ..rule }, true);
        }
    }

    /// A change that no administrator could make, such as removing the last one, is only recorded.
    fn merge_rule(&mut self, entry: Entry, rule: &Rule, is_added: bool) {
        let checked = RulesChange::of_merge(rule, is_added)
            .and_then(|change| Ok((self.check_rules_change(&change)?, change.remove)));
        match checked {
            Ok((add, remove)) => self.change_rules_as_node(entry, &remove, &add),
            Err(refusal) => {
                let difference = Difference::of_refused_rule(rule, is_added, &refusal);
                self.record_merge(entry, &difference, Note::default());
            }
        }
    }

    fn record_merge(&mut self, entry: Entry, difference: &Difference, note: Note) {
        if (self.shared.base).note_recorded(&mut self.shared.rows, difference.digest) {
            let detail = difference.line.clone().into();
            (self.shared).record_event(entry, Op::Merge, Note { detail, ..note });
        }
    }
}
