//! At home: takes what a returning site has (docs/adr/0095). Its states come first, so that no material comes back before the rules that
//! restrict it.

use super::State;
use crate::access::RulesChange;
use crate::audit::Note;
use crate::entry::Entry;
use crate::ids::Fingerprint;
use crate::keys::{Key, KeyCopy};
use crate::level::Feature;
use crate::lifecycle::KeyState;
use crate::merge::{Difference, Effect};
use crate::names::KeyringName;
use crate::refusal::{Malformation, Refusal};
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
        let is_offered = |it: &KeyringName| self.regions.check_hand_back(link, it).is_ok();
        let is_outside = !is_offered(&page.keyring)
            || matches!(&page.states, States::Deleted(all, _) if !all.iter().all(is_offered));
        Ok(match self.regions.partner_with(link) {
            _ if is_outside => Vec::new(),
            Some(_) => self.preview(page),
            None => self.differences(page, false),
        })
    }

    pub(super) fn merge(
        &mut self,
        entry: Entry,
        link: Fingerprint,
        page: &StatesPage,
    ) -> Result<(), Refusal> {
        for Difference { line, key, effect } in self.differences_over(link, page)? {
            let key = key.and_then(|id| Some((id, self.keys.by_id(id)?.info.name.clone())));
            let note = key.as_ref().map_or_else(Note::default, |(_, name)| {
                self.keys.key_note(&self.access, name, None)
            });
            self.record_merge(entry, &line, note);
            let (keys, shared, cause) = (&mut self.keys, &mut self.shared, (entry, &self.access));
            match (effect, &key) {
                (Effect::Life(part, life), Some((id, _))) => {
                    keys.merge_life(shared, cause, (*id, part), life);
                }
                (Effect::Destroyed(part, life, _), Some((id, _))) => {
                    if let Some(facts) = keys.by_id(*id).map(|it| keys.facts_of(it)) {
                        shared.base.note_destroyed(&mut shared.rows, facts, part);
                    }
                    keys.merge_life(shared, cause, (*id, part), life);
                }
                (Effect::Labels(labels), Some((id, _))) => {
                    keys.merge_labels(shared, cause, *id, &labels);
                }
                (Effect::Alias(alias), Some((id, _))) => {
                    keys.merge_alias(shared, cause, *id, &alias);
                }
                (Effect::DataKey(id, step), _) => {
                    keys.merge_data_key(shared, cause, id, step);
                }
                (Effect::Rule(rule, is_added), _) => self.merge_rule(entry, *rule, is_added),
                (Effect::Listed | Effect::Returns, _) | (_, None) => continue,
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
            self.merge_rule(entry, Rule { scope, ..rule }, true);
        }
    }

    /// A change that no administrator could make, such as removing the last one, is only recorded.
    fn merge_rule(&mut self, entry: Entry, rule: Rule, is_added: bool) {
        let (mut change, subject) = (RulesChange::default(), format!("rule `{rule}`"));
        let is_sound = rule.to_string().parse().as_ref() == Ok(&rule);
        if is_added {
            change.add.insert(rule);
        } else {
            change.remove.insert(rule);
        }
        let checked = if is_sound {
            self.check_rules_change(&change)
        } else {
            Err(Refusal::Malformed(Malformation::Text))
        };
        match checked {
            Ok(add) => self.change_rules_as_node(entry, &change.remove, &add),
            Err(refusal) => {
                let words = format!("home cannot change it: {refusal}");
                let difference = Difference::new(&subject, &words, None, Effect::Listed);
                self.record_merge(entry, &difference.line, Note::default());
            }
        }
    }

    fn record_merge(&mut self, entry: Entry, line: &str, note: Note) {
        if self.shared.base.note_line(&mut self.shared.rows, line) {
            let detail = line.to_owned().into();
            (self.shared).record_event(entry, Op::Merge, Note { detail, ..note });
        }
    }
}
