//! [`Report`]: tells the operator what a restore brings back, what it loses, and what it does not know.

use crate::limits::{NAMED_MAX, SILENCE_MS_MAX};
use conclave_core::backup::Replayed;
use conclave_core::{AuditRecord, Key, KeyState, LogIndex, State, TimeMs};
use std::collections::BTreeMap;
use std::fmt;

/// The numbers are sizes of the audit log.
#[derive(Clone, Debug, Default)]
pub struct Report {
    index: LogIndex,
    /// The log of the backup, and the log with the later records.
    first: (u64, TimeMs),
    last: (u64, TimeMs),
    pub(crate) signed: u64,
    /// The longest log that any checkpoint or record speaks of.
    pub(crate) known: u64,
    /// Whether the operator has given a checkpoint that is newer than the backup.
    has_checkpoint: bool,
    pub(crate) now: TimeMs,
    pub(crate) changes: BTreeMap<(Replayed, String), Things>,
    scheduled: Things,
    /// When the first scheduled destruction is due.
    due: Option<TimeMs>,
    /// Versions that were retired for a version that is lost.
    stranded: Things,
    /// Files of the repository that could not be used, and why.
    pub skipped: BTreeMap<String, String>,
    pub(crate) without_personal_data: u64,
    keys: usize,
    rules: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Things {
    count: usize,
    /// With their places in the report.
    named: Vec<(u64, String)>,
}

impl Things {
    fn merged<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        let mut merged = Self::default();
        for it in all {
            merged.count += it.count;
            merged.named.extend_from_slice(&it.named);
        }
        merged.named.sort();
        merged
    }

    fn add(&mut self, place: u64, name: &str) {
        self.count += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push((place, name.escape_debug().to_string()));
        }
    }
}

impl fmt::Display for Things {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.named
            .iter()
            .try_for_each(|(_, it)| writeln!(f, "  {it}"))?;
        match self.count - self.named.len() {
            0 => Ok(()),
            more => writeln!(f, "  and {more} more"),
        }
    }
}

impl Report {
    pub(crate) fn new(state: &State, index: LogIndex, has_checkpoint: bool, now: TimeMs) -> Self {
        let size = state.audit().size();
        Self {
            index,
            first: (size, state.time()),
            signed: size,
            has_checkpoint,
            now,
            ..Self::default()
        }
    }

    pub(crate) fn note(&mut self, record: &AuditRecord, replayed: Replayed) {
        if replayed != Replayed::Needless {
            let AuditRecord {
                sequence,
                operation,
                key,
                version,
                alias,
                detail,
                data_key_id,
                ..
            } = record;
            let text = format!(
                "record {sequence}: {operation} {alias} {} {} {detail}",
                name(key, *version),
                hex::encode(data_key_id)
            );
            let words: Vec<_> = text.split_whitespace().collect();
            self.changes
                .entry((replayed, operation.clone()))
                .or_default()
                .add(*sequence, &words.join(" "));
        }
    }

    pub(crate) fn ending_with(mut self, state: &State, checkpoint: Option<u64>) -> Self {
        self.last = (state.audit().size(), state.time());
        self.known = self.known.max(checkpoint.unwrap_or(0));
        self.rules = state.access().len();
        for Key { info, versions } in state
            .keys("", None)
            .filter(|it| it.info.state != KeyState::Destroyed)
        {
            self.keys += 1;
            for (number, version) in versions
                .iter()
                .filter(|(_, it)| it.state != KeyState::Active)
            {
                let data_keys = state.data_key_count(info.id, number);
                if data_keys > 0 || (number == info.primary && info.last_lost > number) {
                    self.stranded.add(
                        0,
                        &format!(
                            "{} v{number} is {}; registered data keys: {data_keys}",
                            info.name, version.state
                        ),
                    );
                }
            }
            for (version, destruction) in versions
                .iter()
                .map(|(number, it)| (number.0, &it.destruction))
                .chain([(0, &info.destruction)])
            {
                if let Some(it) = destruction.as_ref().filter(|it| it.done.is_none()) {
                    self.due = Some(self.due.map_or(it.at, |due| due.min(it.at)));
                    self.scheduled.add(
                        0,
                        &format!(
                            "{}, due {}",
                            name(info.name.as_str(), version),
                            moment(it.at)
                        ),
                    );
                }
            }
        }
        self
    }

    pub fn count(&self, kind: Replayed) -> usize {
        self.of(kind).map(|it| it.count).sum()
    }

    pub fn missing_records(&self) -> u64 {
        self.known.saturating_sub(self.last.0)
    }

    pub fn has_unsigned_records(&self) -> bool {
        self.signed < self.last.0
    }

    /// Whether a change is lost, or records may be missing. Without them, destroyed keys and removed rules can come back.
    pub fn has_loss(&self) -> bool {
        self.gap().is_some() || self.count(Replayed::Lost) > 0
    }

    fn of(&self, kind: Replayed) -> impl Iterator<Item = &Things> {
        self.changes
            .iter()
            .filter(move |((it, _), _)| *it == kind)
            .map(|(_, things)| things)
    }

    fn gap(&self) -> Option<String> {
        if self.missing_records() > 0 {
            return Some(format!(
                "records {} to {} are missing",
                self.last.0,
                self.known - 1
            ));
        }
        let why = if !self.has_checkpoint {
            "no checkpoint was given, or none that is newer than the backup"
        } else if self.now.0.saturating_sub(self.last.1.0) >= SILENCE_MS_MAX {
            "the last record is a day old or older"
        } else if self.now > self.last.1 && self.due.is_some_and(|due| due <= self.now) {
            "a destruction is due, and no record says that the old cluster carried it out"
        } else {
            return None;
        };
        Some(format!("later records may be missing: {why}"))
    }

    fn unsigned(&self) -> Option<String> {
        self.has_unsigned_records().then(|| {
            format!(
                "no checkpoint signs records {} to {}",
                self.signed,
                self.last.0 - 1
            )
        })
    }

    pub(crate) fn for_audit_log(&self) -> String {
        let [done, to_repeat, lost] =
            [Replayed::Done, Replayed::ToRepeat, Replayed::Lost].map(|it| self.count(it));
        let (index, size) = (self.index, self.first.0);
        let text = format!(
            "from entry {index} with {size} records; later changes: {done} made again, {to_repeat} to repeat, {lost} lost"
        );
        [Some(text), self.unsigned(), self.gap()]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("; ")
    }

    pub fn all_changes(&self) -> String {
        Things::merged(self.changes.values()).to_string()
    }

    /// The changes in the records that are newer than the backup, by what becomes of them.
    pub fn changes(&self) -> String {
        let kinds = [
            (Replayed::Done, "The restore makes these changes again:"),
            (
                Replayed::ToRepeat,
                "You must repeat these changes after the restore:",
            ),
            (
                Replayed::Lost,
                "These changes are LOST, because audit records have no key material and no shares:",
            ),
        ];
        let lists = kinds.into_iter().filter(|(kind, _)| self.count(*kind) > 0);
        lists
            .map(|(kind, title)| format!("{title}\n") + &Things::merged(self.of(kind)).to_string())
            .collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self { keys, rules, .. }, end) = (self, moment(self.last.1));
        writeln!(
            f,
            "The state is from {}, and has {} audit records.",
            moment(self.first.1),
            self.first.0
        )?;
        writeln!(
            f,
            "Later records: {}. Nothing is known about the time after {end}.",
            self.last.0 - self.first.0
        )?;
        f.write_str(&self.changes())?;
        if let Some(unsigned) = self.unsigned() {
            writeln!(f, "WARNING: {unsigned}. Anybody could have written them.")?;
        }
        for (file, why) in self.skipped.iter().take(NAMED_MAX) {
            writeln!(f, "WARNING: skipped {file}: {why}")?;
        }
        if self.without_personal_data > 0 {
            writeln!(
                f,
                "Later records whose personal data was forgotten or removed: {}.",
                self.without_personal_data
            )?;
        }
        if let Some(gap) = self.gap() {
            writeln!(f, "WARNING: {gap}.")?;
            writeln!(
                f,
                "{keys} keys and {rules} rules come back as they were at {end}, even if somebody has since suspended, \
                 disabled, revoked or destroyed them, or marked them as compromised. Personal data that was forgotten since \
                 comes back, too."
            )?;
        }
        if self.count(Replayed::Lost) > 0 && self.stranded.count > 0 {
            write!(
                f,
                "These versions are not active, but are primary or wrap data keys. Rotate their keys, and check the data keys:\n{}",
                self.stranded
            )?;
        }
        if self.scheduled.count > 0 {
            write!(
                f,
                "These destructions are scheduled. The old cluster may have carried them out or cancelled them. The new cluster \
                 carries them out when they are due, but gives you at least one day to cancel them:\n{}",
                self.scheduled
            )?;
        }
        Ok(())
    }
}

fn name(key: &str, version: u32) -> String {
    if version == 0 {
        key.to_owned()
    } else {
        format!("{key} v{version}")
    }
}

/// `2026-12-25T10:15:00Z`.
pub(crate) fn moment(time: TimeMs) -> String {
    prost_types::Timestamp {
        seconds: (time.0 / 1_000).cast_signed(),
        nanos: 0,
    }
    .to_string()
}
