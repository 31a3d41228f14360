//! Home's keys in a region. Only home changes them, so nothing is ever due for them here.

use super::Keys;
use super::data_key::{DataKey, is_wrapped_data_key};
use super::destroyed::{Destroyed, Destruction};
use super::key::{Key, Versions};
use super::release::name_after_release;
use super::sharing::{KeyCopy, check_shareable};
use super::skipped_versions::last_possible_version;
use super::version_blocks::BlockOwner;
use crate::access::Access;
use crate::audit::{Note, Replayed};
use crate::context::Labels;
use crate::custody::Custodians;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::{AuditSequence, DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::level::Feature;
use crate::lifecycle::{KeyState, Life};
use crate::limits::{ALIASES_PER_KEY_MAX, SPARED_DESTRUCTION_WAIT_MS};
use crate::names::{KeyName, KeyringName};
use crate::refusal::{Refusal, RegionRefusal, SharedThing};
use crate::rows::Rows;
use crate::shared::Shared;
use conclave_record::details::StateChange;
use conclave_record::{AuditOperation as Op, AuditRecord};

impl Keys {
    /// Replaces the key with home's. The caller has checked that the keyring is home's. Home's key need not continue an outdated one.
    pub(crate) fn receive(
        &mut self,
        shared: &mut Shared,
        (custodians, access): (&Custodians, &Access),
        entry: Entry,
        (copy, is_outdated): (&KeyCopy, bool),
    ) -> Result<(), Refusal> {
        let current = self.by_id(copy.info.id).filter(|_| !is_outdated);
        let mut key = Self::merged((shared.audit.next(), entry), current, copy);
        self.check_copy(shared, custodians, (current, &key), copy)?;
        if let Some(ours) = self
            .by_id(key.info.id)
            .filter(|_| shared.has(Feature::Merges))
        {
            // Home does not know which blocks a restore of this cluster has left out.
            key.info.last_lost = key.info.last_lost.max(ours.info.last_lost);
        }
        let (id, name) = (key.info.id, key.info.name.clone());
        if is_outdated {
            self.remove_data_keys_outside(shared, &key);
        }
        let mut earlier = self.take_out(shared, entry, id);
        let mut changes = state_changes(earlier.as_ref(), &key);
        key.record_destructions(shared, entry, &mut changes);
        if let Some(earlier) = &earlier {
            Self::erase_replaced(shared, entry, earlier, &key);
        }
        if let Some(outdated) = earlier.take_if(|_| is_outdated) {
            shared.rows.remove_key(&outdated);
        }
        shared.rows.save_key(&key.info);
        for (number, version) in key.versions.iter() {
            if earlier.as_ref().and_then(|it| it.versions.get(number)) != Some(version) {
                shared.rows.save_version(id, number, version);
            }
        }
        self.free_name(shared, entry, &name);
        self.insert(shared, key);
        for (alias_name, alias) in &copy.aliases {
            self.free_name(shared, entry, alias_name);
            let mut alias = alias.clone();
            (alias.target, alias.revision) = (id, entry.revision);
            shared.rows.save_alias(alias_name, &alias);
            self.put_alias(shared, alias_name.clone(), alias);
        }
        self.record_received(shared, (entry, access), &name, changes);
        Ok(())
    }

    /// Home's key, but with this site's own versions where home has ended one that wraps data keys here. Their new wrappings may come
    /// later. `None` if there is no such version.
    pub(crate) fn with_needed_versions(&self, copy: &KeyCopy) -> Option<KeyCopy> {
        let ours = self.by_id(copy.info.id);
        let ours = ours.filter(|_| copy.info.state != KeyState::Destroyed)?;
        let mut spared = None;
        for (index, (number, theirs)) in copy.versions.iter().enumerate() {
            let is_final = |state| matches!(state, KeyState::Deactivated | KeyState::Destroyed);
            if (is_final(theirs.state) || theirs.state == KeyState::DestroyScheduled)
                && self.data_key_count(copy.info.id, *number) > 0
                && let Some(needed) = ours.versions.get(*number)
                && needed.state != theirs.state
                && !is_final(needed.state)
            {
                let spared = spared.get_or_insert_with(|| copy.clone());
                spared.versions.get_mut(index)?.1.clone_from(needed);
            }
        }
        spared
    }

    /// Removes the data keys under versions that `key` lacks. Home has destroyed them, or they were destroyed here.
    fn remove_data_keys_outside(&mut self, shared: &mut Shared, key: &Key) {
        let versions = self.registered.counts_of(key.info.id);
        let lacking = versions.filter(|(number, _)| key.versions.get(*number).is_none());
        let data_keys = lacking.flat_map(|(number, _)| self.registered.under(key.info.id, number));
        for id in data_keys.map(|(id, _)| id).collect::<Vec<_>>() {
            self.remove_data_key(shared, id);
        }
    }

    /// The data key that has lost a unique label at home may come later than the one that has got it.
    fn free_labels(&mut self, shared: &mut Shared, new: &DataKey) {
        for label in new.unique_labels() {
            let holder = self.data_key_labelled(new.key, label);
            if let Some(id) = holder
                && let Some(mut holder) = self.remove_data_key(shared, id)
            {
                let lost = [label.to_owned()].into();
                let left = (holder.labels).changed(&Labels::default(), &lost, shared.level);
                holder.labels = left.unwrap_or_default();
                self.put_data_key(shared, id, holder);
            }
        }
    }

    /// `None` deletes the data key.
    pub(crate) fn receive_data_key(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        entry: Entry,
        id: DataKeyId,
        new: Option<&DataKey>,
    ) -> Result<(), Refusal> {
        let key_of = |it: &DataKey| {
            let key = self.by_id(it.key).filter(|key| key.info.is_of_home())?;
            key.versions
                .get(it.version)
                .map(|_| key.info.name.keyring())
        };
        let earlier = self.data_key(id);
        if earlier
            .into_iter()
            .chain(new)
            .any(|it| key_of(it).is_none())
            || new.is_some_and(|it| !is_wrapped_data_key(&it.wrapped))
        {
            return Err(RegionRefusal::Misfit(format!("data key {id}")).into());
        }
        if let Some(keyring) = new.and_then(key_of).filter(|_| earlier.is_none()) {
            shared
                .capacity
                .check_share(SharedThing::DataKeys, &keyring)?;
        }
        if let Some((operation, due)) = earlier.and_then(|it| revocation(it, new)) {
            let note = Note {
                due_ms: due.0,
                ..self.data_key_note(access, id)
            };
            shared.record_by_node(entry, operation, note);
        }
        if let Some(new) = new {
            self.remove_data_key(shared, id);
            if shared.has(Feature::Merges) {
                self.free_labels(shared, new);
            }
            let revision = entry.revision;
            self.put_data_key(
                shared,
                id,
                DataKey {
                    revision,
                    ..new.clone()
                },
            );
        } else {
            // After a switchover, another region may still have a data key that this one has never got.
            self.end_data_key(shared, id, 0);
        }
        Ok(())
    }

    /// Makes a keyring of home this cluster's own. Home may have cancelled a destruction unheard, so none is due soon.
    pub(crate) fn take_over(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        keyring: &KeyringName,
        owner: BlockOwner,
    ) {
        let spare = |destruction: &mut Option<Box<Destruction>>| {
            let waits = destruction.as_deref_mut().filter(|it| it.done.is_none());
            waits.map(|it| it.at = it.at.max(entry.time.plus(SPARED_DESTRUCTION_WAIT_MS)))
        };
        if shared.has(Feature::Merges) {
            // Only the other home knows which regions have had these keys.
            shared.note_unlisted(entry.time);
        }
        let (has_blocks, skips) = (shared.has(Feature::Merges), shared.has(Feature::HandBack));
        for (id, name) in self.all_of(keyring) {
            self.update(shared, entry, &name, |key, rows| {
                if has_blocks {
                    key.enter_next_block(owner);
                } else if skips {
                    key.info.last_lost = last_possible_version(key, entry.time);
                }
                key.info.fields_mut().is_of_home = false;
                key.info.promote();
                spare(&mut key.info.destruction);
                for (number, version) in key.versions.iter_mut() {
                    if spare(&mut version.destruction).is_some() {
                        rows.save_version(id, number, version);
                    }
                }
            });
        }
    }

    /// For a switchover or a fence: another cluster changes the keyring from now on, or this one does.
    pub(crate) fn set_of_home(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        keyring: &KeyringName,
        is_of_home: bool,
    ) {
        for (_, name) in self.all_of(keyring) {
            self.update(shared, entry, &name, |key, _| {
                key.info.fields_mut().is_of_home = is_of_home;
            });
        }
    }

    /// For a restore: what home has stopped since the backup stays stopped, also after a takeover.
    pub(crate) fn receive_again(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        record: &AuditRecord,
        to: KeyState,
    ) -> Replayed {
        let Some((id, name)) = self
            .key_in(record)
            .map(|it| (it.info.id, it.info.name.clone()))
        else {
            return Replayed::Lost;
        };
        let chosen = Some(VersionNumber(record.version)).filter(|it| it.0 > 0);
        let (life, destruction) = life_again(to, entry, AuditSequence(record.sequence));
        let is_gone = to == KeyState::Destroyed;
        let change = |key: &mut Key, rows: &mut Rows| {
            if chosen.is_none() && key.info.state != KeyState::Destroyed {
                key.info.set_life(life);
                (key.info.activate_at, key.info.destruction) = (None, destruction.clone());
            }
            for (number, version) in key.versions.iter_mut() {
                if chosen.map_or(is_gone, |it| it == number) && version.state != KeyState::Destroyed
                {
                    version.set_life(life);
                    version.destruction.clone_from(&destruction);
                    rows.save_version(id, number, version);
                }
            }
        };
        if is_gone {
            self.erase(
                shared,
                (entry, Cause::DestructionAtHome),
                (&name, chosen),
                change,
            );
        } else {
            self.update(shared, entry, &name, change);
        }
        Replayed::Done
    }

    /// Home's key, with this cluster's revisions, records and counts. Material that is here already stays as it is.
    fn merged(
        (record, entry): (AuditSequence, Entry),
        earlier: Option<&Key>,
        copy: &KeyCopy,
    ) -> Key {
        let local = |theirs: &mut Option<Box<Destruction>>, ours: Option<&Destruction>| {
            if let Some(it) = theirs {
                let revision = entry.revision;
                let done = ours.and_then(|it| it.done);
                it.asked = ours.map_or(record, |it| it.asked);
                it.done = it
                    .done
                    .map(|_| done.unwrap_or(Destroyed { record, revision }));
            }
        };
        let mut info = copy.info.clone();
        info.revision = entry.revision;
        info.fields_mut().is_of_home = true;
        local(
            &mut info.destruction,
            earlier.and_then(|it| it.info.destruction.as_deref()),
        );
        let versions = copy.versions.iter().cloned().map(|(number, mut version)| {
            let ours = earlier.and_then(|it| it.versions.get(number));
            local(
                &mut version.destruction,
                ours.and_then(|it| it.destruction.as_deref()),
            );
            version.usage = ours.map_or_default(|it| it.usage);
            if let Some(ours) = ours.filter(|_| version.wrapped.is_some()) {
                version.wrapped.clone_from(&ours.wrapped);
            }
            (number, version)
        });
        let versions: Versions = versions.collect();
        Key { info, versions }
    }

    /// Nothing that home sends may make this cluster's state unreadable, or touch its own keys.
    fn check_copy(
        &self,
        shared: &Shared,
        custodians: &Custodians,
        (current, key): (Option<&Key>, &Key),
        copy: &KeyCopy,
    ) -> Result<(), Refusal> {
        let (name, earlier) = (&key.info.name, self.by_id(key.info.id));
        let keyring = name.keyring();
        let continues = |it: &Key| {
            let mut numbers = it.versions.iter().map(|(number, _)| number);
            numbers.all(|it| key.versions.get(it).is_some())
        };
        let names = || copy.aliases.iter().map(|(it, _)| it).chain([name]);
        let is_alias = |(it, _): &(KeyName, _)| it.keyring() == keyring && !it.is_like(name);
        let cannot_move = |name: &KeyName| {
            let holder = self.spelling_of(name).and_then(|it| self.get(it));
            let holder = holder.filter(|it| it.info.id != key.info.id);
            holder.is_some_and(|it| {
                let free = name_after_release(&it.info.name, it.info.id);
                self.spelling_of(&free).is_some() || names().any(|it| it.is_like(&free))
            })
        };
        let next = key.info.next_primary();
        if key.check().is_err()
            || earlier.is_some_and(|it| it.info.name.keyring() != keyring)
            || !current.is_none_or(continues)
            || next.is_some_and(|it| key.versions.get(it).is_none())
            || copy.aliases.len() > ALIASES_PER_KEY_MAX
            || !copy.aliases.iter().all(is_alias)
            || names().any(cannot_move)
        {
            return Err(RegionRefusal::Misfit(format!("key {name}")).into());
        }
        check_shareable(key, 0, shared.level)?;
        if earlier.is_none() {
            shared.capacity.check_share(SharedThing::Keys, &keyring)?;
        }
        let is_new = |number| current.is_none_or(|it| it.versions.get(number).is_none());
        let new = key.versions.iter().filter(|(number, _)| is_new(*number));
        new.filter_map(|(_, it)| it.wrapped.as_ref())
            .try_for_each(|it| custodians.check_kek(it))
    }

    /// Keys come in the order of their last changes. So the key or the alias that has lost this name at home may come later.
    fn free_name(&mut self, shared: &mut Shared, entry: Entry, name: &KeyName) {
        let Some(taken) = self.spelling_of(name).cloned() else {
            return;
        };
        if let Some(id) = self.get(&taken).map(|it| it.info.id) {
            self.rename(shared, entry, &taken, &name_after_release(&taken, id));
        } else {
            drop(self.delete_alias(shared, entry, &taken));
        }
    }

    /// Removes a key from memory, and deletes its aliases. Its own rows and its data keys stay.
    pub(super) fn take_out(&mut self, shared: &mut Shared, entry: Entry, id: KeyId) -> Option<Key> {
        for alias in self.aliases_of(id).cloned().collect::<Vec<_>>() {
            drop(self.delete_alias(shared, entry, &alias));
        }
        let name = self.names.remove(&id)?;
        let (key, keyring) = (self.by_name.remove(&name)?, name.keyring());
        self.schedule.remove(&key);
        self.spellings.remove(&name);
        let capacity = &mut shared.capacity;
        capacity.remove(SharedThing::Keys, &keyring, key.info.bytes());
        for (_, version) in key.versions.iter() {
            capacity.remove(SharedThing::Versions, &keyring, version.bytes());
        }
        Some(key)
    }

    pub(super) fn all_of(&self, keyring: &KeyringName) -> Vec<(KeyId, KeyName)> {
        let prefix = format!("{keyring}/");
        let keys = self.list(&prefix, None);
        keys.map(|it| (it.info.id, it.info.name.clone())).collect()
    }
}

/// For the audit log: the key itself, and each version whose state has changed.
fn state_changes(earlier: Option<&Key>, key: &Key) -> Vec<(Option<VersionNumber>, StateChange)> {
    let from = earlier.map_or(key.info.state, |it| it.info.state);
    let versions = key.versions.iter().filter_map(|(number, version)| {
        let from = earlier?.versions.get(number)?.state;
        (from != version.state).then(|| (Some(number), StateChange::new(from, version.state)))
    });
    let whole = (None, StateChange::new(from, key.info.state));
    std::iter::once(whole).chain(versions).collect()
}

/// How home has stopped a data key, and from when. A restore of the region makes this again from its record.
fn revocation(earlier: &DataKey, new: Option<&DataKey>) -> Option<(Op, TimeMs)> {
    let Some(new) = new else {
        return Some((Op::DeleteDataKey, TimeMs(0)));
    };
    let (from, to) = earlier.life().zip(new.life())?;
    if from.compromised_at != to.compromised_at {
        return Some((Op::MarkDataKeyCompromised, TimeMs(0)));
    }
    let at = to
        .deactivate_at
        .filter(|it| Some(*it) != from.deactivate_at);
    at.map(|it| (Op::DeactivateDataKey, it))
}

/// A record has no date of a destruction, so a key that waits for one comes back DISABLED.
fn life_again(
    to: KeyState,
    entry: Entry,
    record: AuditSequence,
) -> (Life, Option<Box<Destruction>>) {
    let is_disabled = matches!(to, KeyState::Disabled | KeyState::DestroyScheduled);
    let life = Life {
        state: if is_disabled { KeyState::Disabled } else { to },
        earlier: is_disabled.then_some(KeyState::Suspended),
    };
    let revision = entry.revision;
    let destruction = Destruction {
        at: entry.time,
        asked: record,
        done: Some(Destroyed { record, revision }),
    };
    (
        life,
        (to == KeyState::Destroyed).then(|| destruction.into()),
    )
}
