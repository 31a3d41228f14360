//! At a new or restored home: takes the versions, data keys and compromises that only a region has (docs/adr/0065). The region may have
//! missed a revocation, so nothing that it hands back protects new data before an administrator has looked at it.

use super::Keys;
use super::data_key::{DataKey, is_wrapped_data_key};
use super::data_key_life::{DataKeyChange, LifeStep};
use super::destroyed::{Destroyed, Destruction};
use super::holdings::{Holding, unscheduled};
use super::key::{Key, KeyVersion, Usage, Versions};
use super::release::name_after_merge;
use super::sharing::{KeyCopy, check_shareable};
use super::version_blocks::is_version_number;
use crate::access::Access;
use crate::custody::Custodians;
use crate::entry::Entry;
use crate::ids::{AuditSequence, DataKeyId, KeyId, VersionNumber};
use crate::level::{Feature, Level};
use crate::lifecycle::{KeyState, Life, Transition};
use crate::material::Material;
use crate::merge::Past;
use crate::names::{KeyName, KeyringName};
use crate::refusal::{Refusal, RegionRefusal, SharedThing};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use conclave_record::details::StateChange;

/// The label in which Vault's API notes its minimum. It has disabled only the versions that the key had then.
const MIN_DECRYPTION_VERSION: &str = "vault.min-decryption-version";

impl Keys {
    /// Whether a key that comes back must give this name up. A name that was released during the split may have stood for an erased person.
    pub(crate) fn is_name_taken(&self, shared: &Shared, name: &KeyName) -> bool {
        self.spelling_of(name).is_some() || shared.base.has_name(name)
    }

    /// The state in which a key comes back. It only processes, and only if it `may_serve`.
    pub(crate) fn returned_life(theirs: Life, may_serve: bool) -> Life {
        let stop = if may_serve {
            Transition::Suspend
        } else {
            Transition::Disable
        };
        let life = unscheduled(theirs);
        life.after(stop).unwrap_or(life)
    }

    /// Marks the [`Self::unknown_compromises`]. Returns the key's name if there were any.
    pub(crate) fn take_back_compromises(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        (entry, keyring): (Entry, &KeyringName),
        copy: &KeyCopy,
    ) -> Option<KeyName> {
        let (name, unknown) = (
            self.by_id(copy.info.id)?.info.name.clone(),
            self.unknown_compromises(copy),
        );
        if unknown.is_empty() || name.keyring() != *keyring {
            return None;
        }
        for (version, from) in unknown {
            let mut note = self.key_note(access, &name, version);
            // A destruction stays scheduled, and its cancellation then leads to COMPROMISED.
            let scheduled = Life::COMPROMISED.after(Transition::ScheduleDestruction);
            let to = scheduled
                .filter(|it| it.state == from.state)
                .unwrap_or(Life::COMPROMISED);
            note.detail = StateChange::new(from.state, to.state).into();
            self.update(shared, entry, &name, |key, rows| {
                let chosen = version.and_then(|it| key.versions.get(it));
                let destruction = chosen.map_or(&key.info.destruction, |it| &it.destruction);
                key.set_life(rows, version, to, destruction.clone());
            });
            shared.record_event(entry, Op::MarkKeyCompromised, note);
        }
        Some(name)
    }

    /// Adds the versions that this cluster lacks. A key that it lacks as a whole comes DISABLED, because its rules do not come with it.
    /// That of a former home comes SUSPENDED, because nobody can have stopped it elsewhere. What a former home has destroyed comes
    /// without material, so that its name stays taken and this site can certify it.
    pub(crate) fn take_back(
        &mut self,
        shared: &mut Shared,
        (custodians, access): (&Custodians, &Access),
        (entry, keyring): (Entry, &KeyringName),
        (copy, is_of_former_home): (&KeyCopy, bool),
    ) -> Result<(), Refusal> {
        let (id, known) = (copy.info.id, self.by_id(copy.info.id));
        let lacking = copy
            .versions
            .iter()
            .filter(|(number, _)| self.holding_of_version(copy, *number) == Holding::Lacks);
        let record = shared.audit.next();
        let new: Versions = lacking
            .map(|(number, it)| (*number, returned(it, (entry, record), known.is_some())))
            .collect();
        let Some(last) = new.last() else {
            return Ok(());
        };
        let is_taken = self.is_name_taken(shared, &copy.info.name);
        let merges = shared.has(Feature::Merges);
        let may_serve = is_of_former_home && !(is_taken && merges);
        let (is_new, place) = (known.is_none(), (entry, record, is_taken, may_serve));
        let mut key = known
            .cloned()
            .unwrap_or_else(|| Self::returned_key(place, copy, &new, last));
        for (number, version) in new.iter() {
            let is_gone = version.state == KeyState::Destroyed && is_of_former_home && merges;
            if !(is_gone && is_version_number(number, shared.level)) {
                check_version((custodians, shared.level), &key, number, version)?;
            }
            key.versions.insert(number, version.clone());
        }
        let name = key.info.name.clone();
        if name.keyring() != *keyring
            || key.check().is_err()
            || (known.is_none() && self.spelling_of(&name).is_some())
        {
            return Err(RegionRefusal::Misfit(format!("key {name}")).into());
        }
        shared
            .capacity
            .check_share(SharedThing::Versions, keyring)?;
        if is_new {
            shared.capacity.check_share(SharedThing::Keys, keyring)?;
            check_shareable(&key, 0, shared.level)?;
        }
        let gone = StateChange::new(KeyState::Destroyed, KeyState::Destroyed);
        let mut destructions =
            Vec::from_iter((key.info.state == KeyState::Destroyed).then_some((None, gone)));
        key.record_destructions(shared, entry, &mut destructions);
        self.put_returned(shared, entry, key, &new);
        self.record_received(shared, (entry, access), &name, destructions);
        for (number, version) in new.iter() {
            self.count_new_version(custodians, entry);
            if version.wrapped.is_some() {
                let note = self.key_note(access, &name, Some(number));
                shared.record_event(entry, Op::HandBackKey, note);
            }
        }
        if merges {
            let versions = new.iter().map(|(number, _)| Some(number));
            for part in versions.chain(is_new.then_some(None)) {
                self.stop_again(shared, (entry, access), (copy, is_of_former_home), part);
            }
            for (alias, _) in copy.aliases.iter().filter(|_| is_new) {
                self.merge_alias(shared, (entry, access), id, alias);
            }
        }
        Ok(())
    }

    /// `new` has the versions of the key that this cluster lacks.
    fn put_returned(&mut self, shared: &mut Shared, entry: Entry, key: Key, new: &Versions) {
        let Key { info, versions } = &key;
        if self.by_id(info.id).is_none() {
            shared.rows.save_whole_key(&key);
            self.insert(shared, key);
            return;
        }
        for (number, version) in versions
            .iter()
            .filter(|(number, _)| new.get(*number).is_some())
        {
            shared
                .capacity
                .add(SharedThing::Versions, &info.name.keyring(), 0);
            shared.rows.save_version(info.id, number, version);
        }
        self.update(shared, entry, &key.info.name, |ours, _| {
            ours.versions = key.versions;
        });
    }

    /// For a key or a version that has come back. A former home was the last to decide on what only it had, so its destructions stay
    /// scheduled.
    fn stop_again(
        &mut self,
        shared: &mut Shared,
        cause: (Entry, &Access),
        (copy, is_of_former_home): (&KeyCopy, bool),
        part: Option<VersionNumber>,
    ) -> Option<()> {
        let id = copy.info.id;
        let version = copy.versions.iter().find(|(it, _)| Some(*it) == part);
        let theirs = version.map_or(copy.info.state, |(_, it)| it.state);
        let (ours, history) = (self.own_life(id, part)?, self.by_id(id)?.past(part));
        let scheduled = ours.after(Transition::ScheduleDestruction);
        let scheduled = scheduled.filter(|life| is_of_former_home && life.state == theirs);
        let life = self.stopped_at_home(shared, (id, part), scheduled.unwrap_or(ours), history);
        self.merge_life(shared, cause, (id, part), life)
    }

    /// The state of a key or version that comes back as `life`, after the revocations of this site that it has missed.
    pub(crate) fn stopped_at_home(
        &self,
        shared: &Shared,
        (id, part): (KeyId, Option<VersionNumber>),
        life: Life,
        history: Past,
    ) -> Life {
        let life = shared.base.stopped_as_logged((id, part), life, history);
        let label = (self.by_id(id)).and_then(|key| key.info.labels.get(MIN_DECRYPTION_VERSION));
        let minimum = label.and_then(|text| text.parse().ok()).map(VersionNumber);
        let is_below = part.is_some() && part < minimum;
        (life.after(Transition::Disable).filter(|_| is_below)).unwrap_or(life)
    }

    /// Adds a data key that this cluster lacks, or its compromise. Its version has come before it.
    pub(crate) fn take_back_data_key(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        (entry, keyring): (Entry, &KeyringName),
        (id, theirs): (DataKeyId, &DataKey),
    ) -> Result<(), Refusal> {
        if self.holding_of_data_key(shared, id, theirs) != Holding::Lacks {
            return Ok(());
        }
        let fits = |it: &Key| {
            it.info.name.keyring() == *keyring && it.versions.get(theirs.version).is_some()
        };
        if !self.by_id(theirs.key).is_some_and(fits) || !is_wrapped_data_key(&theirs.wrapped) {
            return Err(RegionRefusal::Misfit(format!("data key {id}")).into());
        }
        let id = self.place_of_data_key(shared, id, (theirs.key, theirs.created_at));
        if let Some(ours) = self.data_key(id) {
            if self.opens_only_there(shared, ours, theirs) {
                let (version, wrapped) = (theirs.version, theirs.wrapped.clone());
                let rewrapped = DataKey {
                    version,
                    wrapped,
                    ..ours.clone()
                };
                self.put_data_key(shared, id, rewrapped);
                shared.record_by_node(entry, Op::HandBackKey, self.data_key_note(access, id));
            }
            if self.holding_of_data_key(shared, id, theirs) == Holding::Lacks {
                let mut note = self.data_key_note(access, id);
                let change = DataKeyChange::of_step(id, LifeStep::MarkCompromised);
                self.change_data_key(shared, entry, &change, &mut note)?;
                shared.record_by_node(entry, Op::MarkDataKeyCompromised, note);
            }
            return Ok(());
        }
        shared
            .capacity
            .check_share(SharedThing::DataKeys, keyring)?;
        self.put_back_data_key(shared, entry, id, theirs.clone());
        shared.base.note_recorded(&mut shared.rows, id.0);
        shared.record_by_node(entry, Op::HandBackKey, self.data_key_note(access, id));
        Ok(())
    }

    /// The key without its versions. If another key has its name, it gets the name of a released key.
    fn returned_key(
        (entry, record, is_name_taken, may_serve): (Entry, AuditSequence, bool, bool),
        copy: &KeyCopy,
        new: &Versions,
        last: VersionNumber,
    ) -> Key {
        let mut info = copy.info.clone();
        if is_name_taken {
            info.name = name_after_merge(&info.name, info.id);
        }
        info.promote();
        if new.get(info.primary).is_none() {
            info.primary = last;
        }
        info.set_life(Self::returned_life(info.life(), may_serve));
        (info.activate_at, info.revision) = (None, entry.revision);
        info.destruction = if_done(info.destruction.as_deref(), (entry, record));
        info.fields_mut().is_of_home = false;
        let versions = Versions::default();
        Key { info, versions }
    }
}

/// The version counts as made now, so that the next backup is due. In a key that is in service, it only processes.
fn returned(
    theirs: &KeyVersion,
    (entry, record): (Entry, AuditSequence),
    joins_key: bool,
) -> KeyVersion {
    let mut version = KeyVersion {
        created_at: entry.time,
        destruction: if_done(theirs.destruction.as_deref(), (entry, record)),
        usage: Usage::default(),
        ..theirs.clone()
    };
    let mut life = unscheduled(theirs.life());
    if life.state == KeyState::PreActive || (joins_key && life.state == KeyState::Active) {
        life.state = KeyState::Suspended;
    }
    version.set_life(life);
    version
}

/// A completed destruction keeps its date, and names a record of this site.
fn if_done(
    theirs: Option<&Destruction>,
    (entry, record): (Entry, AuditSequence),
) -> Option<Box<Destruction>> {
    let (at, revision) = (theirs.filter(|it| it.done.is_some())?.at, entry.revision);
    let done = Some(Destroyed { record, revision });
    Some(Box::new(Destruction {
        at,
        asked: record,
        done,
    }))
}

fn check_version(
    (custodians, level): (&Custodians, Level),
    key: &Key,
    number: VersionNumber,
    version: &KeyVersion,
) -> Result<(), Refusal> {
    let material = version.wrapped.clone().map(|it| Material {
        public: version.public.clone(),
        ..it.into()
    });
    let material = material
        .filter(|it| it.fits(key.info.algorithm.purpose()) && is_version_number(number, level));
    let misfit = || RegionRefusal::Misfit(format!("version {number} of key {}", key.info.name));
    custodians.check_kek(&material.ok_or_else(misfit)?.wrapped)
}

impl KeyCopy {
    /// Keeps the versions whose state can change home's in a merge. `None` if no such version has material.
    pub fn with_changed_versions(mut self) -> Option<Self> {
        self.versions.retain(|(_, version)| {
            let is_changed =
                version.state != KeyState::Active || version.later.later.past != Past::default();
            is_changed && version.wrapped.is_some()
        });
        (!self.versions.is_empty()).then_some(self)
    }

    /// One copy for each version that has material.
    pub fn by_version(self) -> Vec<Self> {
        self.pieces(0, false)
    }

    /// The versions that have material, and perhaps the destroyed ones: newest first, in pieces of about `bytes` each.
    pub(crate) fn pieces(mut self, bytes: usize, with_destroyed: bool) -> Vec<Self> {
        let last = self.versions.last().map(|(number, _)| *number);
        self.info.last_lost = self.info.last_lost.max(last.unwrap_or_default());
        let mut pieces: Vec<(usize, Self)> = Vec::new();
        for version in self.versions.into_iter().rev().filter(|(_, it)| {
            it.wrapped.is_some() || (with_destroyed && it.state == KeyState::Destroyed)
        }) {
            let size = version.1.bytes();
            match pieces.last_mut() {
                Some((used, piece)) if used.saturating_add(size) <= bytes => {
                    *used = used.saturating_add(size);
                    piece.versions.push(version);
                }
                Some(_) | None => {
                    let (info, versions) = (self.info.clone(), vec![version]);
                    let aliases = std::mem::take(&mut self.aliases);
                    pieces.push((
                        size,
                        Self {
                            info,
                            versions,
                            aliases,
                        },
                    ));
                }
            }
        }
        pieces.into_iter().map(|(_, it)| it).collect()
    }
}
