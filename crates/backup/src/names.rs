//! The names of the files in a repository (docs/internals/format/backup.md). A job decides most things by them, without reading a file.

use crate::report::moment;
use conclave_core::{ClusterId, TimeMs};

pub(crate) const BACKUP: &str = ".backup";
pub(crate) const RECORDS: &str = ".records";
pub(crate) const EARLY: &str = ".early";
/// An empty file `FIRST-LATER.key` says under which tag the backups of a later key are.
pub(crate) const KEY: &str = ".key";
/// A file `TAG.repository` has a number that no other repository has.
pub(crate) const MARKER: &str = ".repository";
pub(crate) const IDENTITY: &str = ".identity";
pub(crate) const OWNER: &str = ".owner";
pub(crate) const SEGMENT: &str = ".segment";
pub(crate) const PART: &str = ".part";
pub(crate) const DRAFT: &str = ".unfinished-";
/// For files without key material.
pub(crate) const SMALL_DRAFT: &str = ".unfinished-small-";

/// What the name of a backup says. Neither times nor indexes put backups in order, because both can go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupName<'a> {
    pub name: &'a str,
    pub serial: u64,
    /// The size of the audit log.
    pub records: u64,
    /// The backup was taken in the second before this time. `None` if the name has no time.
    pub before: Option<TimeMs>,
}

/// An empty file that says which incarnation may write the repository. The highest generation counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwnerName {
    pub(crate) generation: u64,
    /// Of the owner's first backup.
    pub(crate) serial: u64,
    pub(crate) incarnation: ClusterId,
}

impl<'a> BackupName<'a> {
    /// Whether this was taken after the other, whatever their serials say. Serials repeat if a store goes back in time, and its lost
    /// files can return.
    pub(crate) fn is_later_than(&self, other: &Self) -> bool {
        self.records > other.records && other.before.is_some() && self.before > other.before
    }

    /// `None` unless this is a backup of the cluster with this tag.
    pub fn parse(name: &'a str, tag: &str) -> Option<Self> {
        name.strip_prefix(tag)?
            .strip_prefix('-')?
            .strip_suffix(BACKUP)?;
        let (serial, records) = numbers_in(name)?;
        let before = name.split('-').nth(2).and_then(time_in);
        Some(Self {
            name,
            serial,
            records,
            before: before.map(|time| time.plus(1_000)),
        })
    }

    /// For a file whose name may lie: it can be of any time.
    pub(crate) fn unknown(name: &'a str) -> Self {
        Self {
            name,
            serial: 0,
            records: 0,
            before: None,
        }
    }

    pub(crate) fn format(tag: &str, serial: u64, time: TimeMs, records: u64) -> String {
        let time = moment(time).replace(['-', ':'], "");
        format!("{tag}-{serial:09}-{time}-{records}{BACKUP}")
    }
}

impl OwnerName {
    pub(crate) fn parse(name: &str, tag: &str) -> Option<Self> {
        let stem = name.strip_prefix(tag)?.strip_prefix("-owner-")?;
        let mut parts = stem.strip_suffix(OWNER)?.split('-');
        Some(Self {
            generation: parts.next().filter(|text| text.len() == 9)?.parse().ok()?,
            serial: parts.next()?.parse().ok()?,
            incarnation: ClusterId::from_slice(&hex::decode(parts.next()?).ok()?)?,
        })
    }

    pub(crate) fn format(self, tag: &str) -> String {
        let (generation, serial) = (self.generation, self.serial);
        let incarnation = hex::encode(self.incarnation.as_bytes());
        format!("{tag}-owner-{generation:09}-{serial:09}-{incarnation}{OWNER}")
    }
}

/// For a backup, or the records after it: the serial number of the backup, and the size of the audit log with this file.
pub(crate) fn numbers_in(name: &str) -> Option<(u64, u64)> {
    let stem = name.strip_suffix(BACKUP).or(name.strip_suffix(RECORDS))?;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_graphic());
    let mut parts = stem.split('-').filter(|_| is_plain);
    Some((
        parts.nth(1).filter(|text| text.len() == 9)?.parse().ok()?,
        parts.next_back()?.parse().ok()?,
    ))
}

/// Begins the name of the draft of a backup that has at least so many records.
pub(crate) fn draft_prefix(tag: &str, records_min: u64) -> String {
    format!("{DRAFT}{tag}-{records_min}-")
}

/// The reverse of [`draft_prefix`]. `None` for the draft of another cluster or of an earlier release.
pub(crate) fn records_in_draft(name: &str, tag: &str) -> Option<u64> {
    let rest = name.strip_prefix(DRAFT)?.strip_prefix(tag)?;
    rest.strip_prefix('-')?.split_once('-')?.0.parse().ok()
}

/// Ends the name of a shared file. With this digest, a writer can check an encrypted file without the identity.
pub(crate) fn digest_suffix(digest: &[u8], extension: &str) -> String {
    format!("-{}{extension}", hex::encode(&digest[..8]))
}

/// Whether a backup's reference is to a part, and not to a segment.
pub(crate) fn is_part(reference: &str) -> bool {
    reference.split('-').nth(1) == Some("part")
}

/// Splits the name of a part into the reference to it, and the serial of the backup that has written it.
pub(crate) fn part_in(name: &str) -> Option<(&str, u64)> {
    let mut parts = name.strip_suffix(PART)?.rsplitn(3, '-').skip(1);
    let serial = parts.next()?.parse().ok()?;
    Some((parts.next().filter(|rest| is_part(rest))?, serial))
}

/// Reads `20270131T090000Z`.
fn time_in(text: &str) -> Option<TimeMs> {
    let number = |range: std::ops::Range<usize>| text.get(range)?.parse::<u8>().ok();
    let year = text.get(..4)?.parse().ok()?;
    let [month, day, hour, minute, second] = [4..6, 6..8, 9..11, 11..13, 13..15].map(number);
    let time = prost_types::Timestamp::date_time(year, month?, day?, hour?, minute?, second?);
    Some(TimeMs(u64::try_from(time.ok()?.seconds).ok()? * 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_were_written() {
        let name = BackupName::format("ab", 7, TimeMs(1_799_000_000_999), 42);
        let read = BackupName::parse(&name, "ab").unwrap();
        assert_eq!((read.serial, read.records), (7, 42));
        assert_eq!(read.before, Some(TimeMs(1_799_000_001_000)));
        assert_eq!(BackupName::parse(&name, "a"), None);
        let owner = OwnerName {
            generation: 2,
            serial: 9,
            incarnation: ClusterId([3; 16]),
        };
        assert_eq!(OwnerName::parse(&owner.format("ab"), "ab"), Some(owner));
        assert_eq!(
            records_in_draft(&(draft_prefix("ab", 5) + "xY"), "ab"),
            Some(5)
        );
        assert_eq!(
            part_in("ab-part-cd-ef-000000003-00.part"),
            Some(("ab-part-cd-ef", 3))
        );
    }
}
