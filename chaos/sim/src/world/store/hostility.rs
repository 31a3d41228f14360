//! [`Hostility`]: what the store, its network and other people do to a repository. Events come over time, and also between two calls of a
//! job. Not every seed has every kind.

use super::volume::Object;
use super::{BACKUP, State, Write, Writer};
use crate::plan::StoreKind;
use conclave_backup::storage::{Hidden, Lock};
use conclave_core::TimeMs;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

/// Begins the names of another cluster's files.
pub(super) const FOREIGN_TAG: &str = "0123456789ab";
/// No job writes one draft for longer.
pub(super) const DRAFT_AGE_MAX: Duration = Duration::from_secs(10);
const MIRROR_EVERY: Duration = Duration::from_secs(20);
const CALLS_PER_FAILURE: u32 = 400;
const CALLS_PER_EVENT: u32 = 1_000;
const STORE_SKEW_MAX_MS: i64 = 3 * 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// A folder goes back to a snapshot.
    Rollback,
    /// Somebody copies a mirror over the repository.
    Mirror,
    LostMount,
    /// As after a move to cold storage, or a write by root.
    Unreadable,
    Undeletable,
    /// A backup is cut. Later, the operator deletes it.
    Damage,
    /// The newest backup is deleted.
    Loss,
    /// Another program leaves an unfinished copy of an old backup.
    Leftover,
    Versioning,
    ObjectLock,
    UnlistedVersions,
    SecondCluster,
    WrongClock,
}

const OF_ALL: [Event; 8] = [
    Event::Mirror,
    Event::Unreadable,
    Event::Undeletable,
    Event::Damage,
    Event::Loss,
    Event::Leftover,
    Event::SecondCluster,
    Event::WrongClock,
];
const OF_FOLDERS: [Event; 2] = [Event::Rollback, Event::LostMount];
const OF_BUCKETS: [Event; 3] = [
    Event::Versioning,
    Event::ObjectLock,
    Event::UnlistedVersions,
];

/// What a job finds at the path of a folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mount {
    #[default]
    Present,
    /// The local folder below the mount point.
    EmptyFolder,
    Missing,
}

/// What becomes of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Done,
    Refused,
    /// It takes effect, and the call fails.
    Unanswered,
    /// The call fails, and the write arrives later.
    Late,
    /// The process dies, and leaves its draft or its upload.
    KilledBefore,
    KilledAfter,
}

pub(crate) struct Hostility {
    rng: ChaCha8Rng,
    events: Vec<Event>,
    fates: Vec<Fate>,
    /// Nothing new begins from this time on.
    until: Duration,
    next_event: Duration,
    /// The ends of the events that last, each with the name of its file, if it has one.
    lasting: BTreeMap<(Event, String), Duration>,
    mount: Mount,
    skew_ms: i64,
    /// Copies of the files, the oldest first.
    mirrors: Vec<Vec<Object>>,
    next_mirror: Duration,
    late: Vec<(Duration, Write)>,
}

impl Hostility {
    pub(crate) fn draw(mut rng: ChaCha8Rng, state: &State, until: Duration) -> Self {
        let own: &[Event] = if state.volume.kind == StoreKind::Folder {
            &OF_FOLDERS
        } else {
            &OF_BUCKETS
        };
        // Fewer seeds have this kind of store, so its events get two chances.
        let events = OF_ALL.iter().chain(own).chain(own).copied();
        let events = events.filter(|_| rng.random_ratio(1, 2)).collect();
        let fates = [
            Fate::Unanswered,
            Fate::Late,
            Fate::KilledBefore,
            Fate::KilledAfter,
        ];
        let fates = fates.into_iter().filter(|_| rng.random_ratio(1, 2));
        let (fates, now) = (fates.collect(), state.volume.now.0);
        Self {
            events,
            fates,
            until,
            next_event: now + seconds(&mut rng, 5, 60),
            lasting: BTreeMap::new(),
            mount: Mount::Present,
            skew_ms: 0,
            mirrors: Vec::new(),
            next_mirror: now,
            late: Vec::new(),
            rng,
        }
    }

    pub(super) fn step(&mut self, state: &mut State) {
        let (now, right) = state.volume.now;
        state.volume.now.1 = TimeMs(right.0.saturating_add_signed(self.skew_ms));
        for (_, write) in self.late.extract_if(.., |(at, _)| *at <= now) {
            if state.apply(&write).is_ok() {
                state.disturb(write.bytes.is_none());
                state.events.push(("late write arrived", write.name));
            }
        }
        let ended = self.lasting.iter().filter(|(_, until)| **until <= now);
        for (event, name) in ended.map(|(ended, _)| ended.clone()).collect::<Vec<_>>() {
            self.lasting.remove(&(event, name.clone()));
            if event == Event::LostMount {
                self.mount = Mount::Present;
            } else if event == Event::Damage {
                state.volume.delete(&name);
                state.disturb(true);
            }
            let text = format!("{event:?} {name}");
            state.events.push(("fault of the store ended", text));
        }
        if now >= self.next_mirror {
            self.next_mirror = now + MIRROR_EVERY;
            let files = state.volume.files().map(|(_, file)| file.clone());
            self.mirrors.push(files.collect());
        }
        if now >= self.next_event {
            self.next_event = now + seconds(&mut self.rng, 5, 70);
            self.begin_one(state);
        }
    }

    /// Fails if the call does not reach the store.
    pub(super) fn before_call(&mut self, state: &mut State) -> io::Result<Mount> {
        if self.happens(CALLS_PER_EVENT, state) {
            self.begin_one(state);
        }
        if self.happens(CALLS_PER_FAILURE, state) {
            return Err(ErrorKind::TimedOut.into());
        }
        Ok(self.mount)
    }

    /// Fails if the file cannot be read at all.
    pub(super) fn breaks_read(&mut self, name: &str, state: &State) -> io::Result<bool> {
        if self.lasts(Event::Unreadable, name) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        Ok(self.happens(CALLS_PER_FAILURE, state))
    }

    pub(super) fn check_versions_are_listed(&self) -> io::Result<()> {
        if self.lasts(Event::UnlistedVersions, "") {
            return Err(ErrorKind::Unsupported.into());
        }
        Ok(())
    }

    pub(super) fn lock_of(&self, hidden: &Hidden, state: &State) -> io::Result<Option<Lock>> {
        if self.lasts(Event::Undeletable, hidden.name()) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        let until = self.lasting.get(&(Event::ObjectLock, String::new()));
        let until = until.filter(|_| matches!(hidden, Hidden::Version { .. }));
        let (now, time) = state.volume.now;
        let left_ms = until.map(|until| until.saturating_sub(now).as_secs() * 1_000 + 1_000);
        Ok(left_ms.map(|left_ms| Lock::Until(time.plus(left_ms))))
    }

    pub(super) fn fate_of(&mut self, write: &Write, state: &mut State) -> Fate {
        if self.lasts(Event::Undeletable, &write.name) {
            return Fate::Refused;
        }
        // Records are written far more often.
        let writes_per_fault = if write.name.ends_with(BACKUP) { 8 } else { 60 };
        let is_hit = self.happens(writes_per_fault, state) && write.writer == Writer::Cluster;
        let fate = self.fates.choose(&mut self.rng).filter(|_| is_hit);
        let fate = fate.copied().unwrap_or(Fate::Done);
        let what = match fate {
            Fate::Done | Fate::Refused => return fate,
            Fate::Unanswered => "write without an answer",
            Fate::Late => "write delayed",
            Fate::KilledBefore | Fate::KilledAfter => "backup job killed in a write",
        };
        state.events.push((what, write.name.clone()));
        fate
    }

    pub(super) fn delay(&mut self, write: Write, state: &State) {
        let arrival = state.volume.now.0 + seconds(&mut self.rng, 1, 90);
        self.late.push((
            arrival,
            Write {
                is_late: true,
                ..write
            },
        ));
    }

    fn happens(&mut self, one_in: u32, state: &State) -> bool {
        state.volume.now.0 < self.until && self.rng.random_ratio(1, one_in)
    }

    fn lasts(&self, event: Event, name: &str) -> bool {
        self.lasting.contains_key(&(event, name.to_owned()))
    }

    fn begin_one(&mut self, state: &mut State) {
        let event = self.events.choose(&mut self.rng).copied();
        let event = event.filter(|_| state.volume.now.0 < self.until);
        if let Some(happened) = event.and_then(|event| self.begin(event, state)) {
            state.events.push(happened);
        }
    }

    /// Returns the name of the event in the report, and its file. `None` if it cannot happen now.
    fn begin(&mut self, event: Event, state: &mut State) -> Option<(&'static str, String)> {
        let mut name = String::new();
        let what = match event {
            Event::Rollback => {
                self.copy_back(state, true)?;
                return Some(("repository rolled back", name));
            }
            Event::Mirror => {
                self.copy_back(state, false)?;
                return Some(("mirror copied back", name));
            }
            Event::Loss => {
                name.clone_from(&own_backups(state).next_back()?.name);
                state.volume.delete(&name);
                state.disturb(true);
                return Some(("newest backup lost", name));
            }
            Event::Leftover => return Some(("unfinished copy left", self.leave_copy(state)?)),
            Event::SecondCluster => {
                let own = &own_backups(state).next_back()?.name;
                name = format!("{FOREIGN_TAG}{}", &own[FOREIGN_TAG.len()..]);
                state.volume.put(&name, b"conclave backup 1\n"[..].into());
                return Some(("backup of a second cluster", name));
            }
            Event::Versioning => {
                let before = std::mem::replace(&mut state.volume.kind, StoreKind::VersionedBucket);
                return (before == StoreKind::Bucket).then_some(("versioning turned on", name));
            }
            Event::WrongClock => {
                self.skew_ms = self.rng.random_range(-STORE_SKEW_MAX_MS..STORE_SKEW_MAX_MS);
                return Some(("clock of the store wrong", format!("{} ms", self.skew_ms)));
            }
            Event::LostMount => {
                self.mount = *[Mount::EmptyFolder, Mount::Missing].choose(&mut self.rng)?;
                state.disturb(false);
                "mount lost"
            }
            Event::Unreadable => {
                name = self.any_backup(state)?.name;
                "backup unreadable"
            }
            Event::Undeletable => {
                name = self.any_backup(state)?.name;
                "backup undeletable"
            }
            Event::Damage => {
                let whole = self.any_backup(state)?;
                let cut = &whole.bytes[..self.rng.random_range(0..=whole.bytes.len() * 9 / 10)];
                state.volume.put(&whole.name, cut.into());
                state.disturb(true);
                name = whole.name;
                "backup damaged"
            }
            Event::ObjectLock => "versions locked",
            Event::UnlistedVersions => "versions not listed",
        };
        let end = state.volume.now.0 + seconds(&mut self.rng, 5, 90);
        self.lasting
            .insert((event, name.clone()), end.min(self.until));
        Some((what, name))
    }

    /// Half of the times, this is the newest one.
    fn any_backup(&mut self, state: &State) -> Option<Object> {
        if self.rng.random() {
            return own_backups(state).next_back().cloned();
        }
        own_backups(state).choose(&mut self.rng).cloned()
    }

    fn copy_back(&mut self, state: &mut State, deletes_others: bool) -> Option<()> {
        let mirror = self.mirrors.choose(&mut self.rng)?;
        let is_later = |name: &String| mirror.iter().all(|copy| copy.name != *name);
        let names = state.volume.files().map(|(_, file)| file.name.clone());
        let later = names.filter(|name| deletes_others && is_later(name));
        for name in later.collect::<Vec<_>>() {
            state.volume.delete(&name);
        }
        for copy in mirror {
            let present = state.volume.get(&copy.name, None);
            if present.is_none_or(|(bytes, _)| bytes != copy.bytes) {
                state.volume.put_back(copy);
            }
        }
        // The mirror may have copied an earlier damage.
        state.disturb(deletes_others || state.losses > 0);
        Some(())
    }

    fn leave_copy(&mut self, state: &mut State) -> Option<String> {
        let copy = self.mirrors.choose(&mut self.rng)?.iter();
        let copy = copy.filter(|copy| is_own_backup(copy));
        let Object { name, bytes, .. } = copy.choose(&mut self.rng)?.clone();
        if state.volume.kind == StoreKind::Folder {
            state.serial += 1;
            let draft = format!(".unfinished-{:06}", state.serial);
            state.volume.put(&draft, bytes);
        } else {
            state.volume.begin_upload(&name, bytes);
        }
        state.disturb(false);
        Some(name)
    }
}

fn own_backups(state: &State) -> impl DoubleEndedIterator<Item = &Object> {
    state.volume.backups().filter(|file| is_own_backup(file))
}

fn is_own_backup(file: &Object) -> bool {
    file.name.ends_with(BACKUP) && !file.name.starts_with(FOREIGN_TAG)
}

fn seconds(rng: &mut ChaCha8Rng, least: u64, most: u64) -> Duration {
    Duration::from_millis(rng.random_range(least * 1_000..=most * 1_000))
}
