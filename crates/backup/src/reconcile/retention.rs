//! [`Retention`]: which backups have expired. A backup goes only when it is beyond the count, and no undo can need it any more.

use crate::clocks::Clocks;
use crate::listing::Listing;
use crate::names::{BackupName, EARLY, RECORDS, numbers_in};
use std::ops::Range;

#[derive(Clone, Copy)]
pub struct Retention<'a> {
    /// So many regular backups stay, and as many early ones between them. `None` keeps all.
    pub keep: Option<usize>,
    /// A mistake of this age can be undone.
    pub undo_ms: u64,
    /// Whether the repository has these audit records, and none of them has ended a key or a data key. In doubt, false.
    pub is_uneventful: &'a (dyn Fn(Range<u64>) -> bool + Sync),
}

impl Retention<'_> {
    /// Returns the files to delete, in groups. A group begins with its backup, so that no backup is left without its records.
    pub(super) fn expired(&self, listing: &Listing, newest: &str, now: Clocks) -> Vec<Vec<String>> {
        let all: Vec<_> = listing
            .backups()
            .filter(|backup| backup.name <= newest)
            .collect();
        let Some(last) = all.last().filter(|last| last.name == newest) else {
            return Vec::new();
        };
        let (mut regular, mut early) = (0, 0);
        let abandoned = listing.abandoned();
        // Whether each backup goes, the newest first.
        let (mut verdicts, mut successor) = (Vec::new(), None);
        for backup in all.iter().rev() {
            let is_early = listing.is_early(backup.name);
            let next = successor;
            // The backups of a rehearsal serve no undo, so none of them replaces one of ours.
            let is_ours = !abandoned
                .iter()
                .any(|serials| serials.contains(&backup.serial));
            successor = is_ours.then_some(backup).or(successor);
            // A longer log is from another incarnation, and may have keys that this one lacks.
            let next =
                next.filter(|next| backup.records <= last.records && !backup.is_later_than(next));
            let is_replaced = is_early
                && next.is_some_and(|next| (self.is_uneventful)(backup.records..next.records));
            let is_beyond = self
                .keep
                .is_some_and(|keep| regular >= keep || (is_early && early >= keep));
            let is_expired = is_beyond && next.is_some_and(|next| self.is_past(next, now));
            *(if is_early { &mut early } else { &mut regular }) +=
                usize::from(is_ours && !is_replaced);
            verdicts.push(is_replaced || is_expired);
        }
        verdicts.reverse();
        self.groups(listing, &all, &verdicts)
    }

    /// Whether this backup is from before the time for an undo. Then the backup before it serves no undo.
    fn is_past(&self, backup: &BackupName<'_>, now: Clocks) -> bool {
        self.undo_ms == 0 || (backup.before).is_some_and(|time| now.have_passed(time, self.undo_ms))
    }

    /// Records continue the backups before them. So they go only if no older backup stays, and the first one that stays has them.
    fn groups(
        &self,
        listing: &Listing,
        all: &[BackupName<'_>],
        verdicts: &[bool],
    ) -> Vec<Vec<String>> {
        let judged = || all.iter().zip(verdicts);
        let oldest_kept = judged().find(|(_, goes)| !**goes).map(|(backup, _)| backup);
        let gone = judged()
            .filter(|(_, goes)| **goes)
            .map(|(backup, _)| backup.name);
        let mut groups = gone
            .map(|name| {
                let marker = listing.is_early(name).then(|| format!("{name}{EARLY}"));
                [name.to_owned()]
                    .into_iter()
                    .chain(marker)
                    .collect::<Vec<_>>()
            })
            .collect::<Vec<_>>();
        let Some(oldest_kept) = oldest_kept.filter(|_| self.keep.is_some()) else {
            return groups;
        };
        let own = listing.beginning_with(&format!("{}-", listing.tag));
        let before = own.take_while(|name| *name < oldest_kept.name);
        let is_useless = |name: &&str| match name.strip_suffix(EARLY) {
            Some(backup) => listing.file(backup).is_none(),
            None => name.ends_with(RECORDS) && numbers_in(name).is_some(),
        };
        let mut orphans = Vec::new();
        for name in before.filter(is_useless) {
            match groups.partition_point(|group| group[0].as_str() < name) {
                0 => orphans.push(vec![name.to_owned()]),
                after => groups[after - 1].push(name.to_owned()),
            }
        }
        groups.extend(orphans);
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listing::records_name;
    use crate::storage::File;
    use conclave_core::TimeMs;

    const HOUR_MS: u64 = 3_600_000;

    /// Each backup has ten records more, and one file of records. Takes their hours, and whether they are early.
    fn expired(
        backups: &[(u64, bool)],
        keep: usize,
        undo_hours: u64,
        ending: u64,
    ) -> (Listing, Vec<Vec<String>>) {
        let (mut listing, mut newest) = (Listing::default(), String::new());
        listing.tag = "ab".to_owned();
        for (serial, (hour, is_early)) in (1..).zip(backups) {
            newest = BackupName::format("ab", serial, TimeMs(hour * HOUR_MS), serial * 10);
            let marker = is_early.then(|| format!("{newest}{EARLY}"));
            let names = [newest.clone(), records_name(&newest, serial * 10 + 5)];
            (listing.files).extend(
                names
                    .into_iter()
                    .chain(marker)
                    .map(|name| (name, File::default())),
            );
        }
        let retention = Retention {
            keep: Some(keep),
            undo_ms: undo_hours * HOUR_MS,
            is_uneventful: &|records| !records.contains(&ending),
        };
        let now = TimeMs(backups.last().unwrap().0 * HOUR_MS + 1_000);
        let now = Clocks {
            cluster: now,
            machine: now,
        };
        let groups = retention.expired(&listing, &newest, now);
        (listing, groups)
    }

    /// Returns the serials of the backups that stay, and of those whose records stay.
    fn kept(backups: &[(u64, bool)], keep: usize, undo_hours: u64, ending: u64) -> [Vec<u64>; 2] {
        let (mut listing, groups) = expired(backups, keep, undo_hours, ending);
        for name in groups.concat() {
            listing.files.remove(&name).unwrap();
        }
        [".backup", RECORDS].map(|extension| {
            let names = listing
                .files
                .keys()
                .filter(|name| name.ends_with(extension));
            names.map(|name| numbers_in(name).unwrap().0).collect()
        })
    }

    #[test]
    fn many_backups_do_not_shorten_the_time_for_an_undo() {
        let hours = [0, 10, 60, 60, 60, 60].map(|hour| (hour, false));
        assert_eq!(
            kept(&hours, 2, 48, 0)[0],
            [2, 3, 4, 5, 6],
            "the second is the last before these 48 hours"
        );
        assert_eq!(kept(&hours, 2, 0, 0), [[5, 6], [5, 6]]);
        assert_eq!(kept(&hours, 9, 48, 0)[0].len(), 6);
    }

    #[test]
    fn an_early_backup_stays_only_for_a_mistake_and_its_records_stay_anyway() {
        let backups = [(0, false), (0, true), (0, true), (0, true), (0, true)];
        assert_eq!(
            kept(&backups, 1, 48, 35),
            [vec![1, 3, 5], vec![1, 2, 3, 4, 5]]
        );
    }

    #[test]
    fn early_backups_have_their_own_count_in_which_a_replaced_one_takes_no_place() {
        let backups = [(0, false), (0, true), (0, true), (0, true)];
        assert_eq!(kept(&backups, 1, 0, 25)[0], [1, 4]);
        assert_eq!(kept(&backups, 2, 0, 25)[0], [1, 2, 4]);
    }

    #[test]
    fn records_go_after_their_backup() {
        let (_, groups) = expired(&[(0, false); 4], 1, 0, 0);
        let sizes = |group: &Vec<String>| -> Vec<_> {
            group
                .iter()
                .map(|name| numbers_in(name).unwrap().1)
                .collect()
        };
        let sizes: Vec<_> = groups.iter().map(sizes).collect();
        assert_eq!(sizes, [[10, 15], [20, 25], [30, 35]]);
    }

    #[test]
    fn an_older_backup_with_a_higher_serial_replaces_nothing() {
        let names = [(1, 90, 30), (2, 0, 10), (3, 100, 40)].map(|(serial, hour, size)| {
            BackupName::format("ab", serial, TimeMs(hour * HOUR_MS), size)
        });
        let files = names.iter().map(|name| (name.clone(), File::default()));
        let listing = Listing {
            tag: "ab".to_owned(),
            files: files.collect(),
        };
        let retention = Retention {
            keep: Some(1),
            undo_ms: 48 * HOUR_MS,
            is_uneventful: &|_| false,
        };
        let now = Clocks {
            cluster: TimeMs(101 * HOUR_MS),
            machine: TimeMs(101 * HOUR_MS),
        };
        assert!(retention.expired(&listing, &names[2], now).is_empty());
    }

    #[test]
    fn a_date_in_the_future_keeps_only_the_backup_before_it() {
        let hours = [0, 1, 900, 3, 4, 100].map(|hour| (hour, false));
        assert_eq!(kept(&hours, 1, 48, 0)[0], [2, 5, 6]);
    }
}
