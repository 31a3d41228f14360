//! Estimates how many bytes of the log follow an entry, without reading the log.

use std::collections::VecDeque;

/// Remembers, at regular distances, how many bytes the log had up to an entry, counted since the log began.
pub(super) struct Marks {
    /// Bytes from one mark to the next.
    every: u64,
    appended: u64,
    noted: VecDeque<Mark>,
}

/// `appended` is the number of bytes up to the end of the entry at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) index: u64,
    pub(super) appended: u64,
}

impl Marks {
    /// `marks` are those on the disk, in order.
    pub(super) fn new(every: u64, marks: impl IntoIterator<Item = Mark>) -> Self {
        let noted: VecDeque<Mark> = marks.into_iter().collect();
        let appended = noted.back().map_or(0, |mark| mark.appended);
        Self {
            every,
            appended,
            noted,
        }
    }

    /// [`Marks::resume`] needs the bytes of the entries after this one.
    pub(super) fn last(&self) -> Option<u64> {
        self.noted.back().map(|mark| mark.index)
    }

    /// Counts the bytes of all entries after the last mark.
    pub(super) fn resume(&mut self, bytes: u64) {
        self.appended = self.appended.saturating_add(bytes);
    }

    /// Counts an entry. Returns a new mark if one is due; the caller must write it to the disk.
    pub(super) fn append(&mut self, index: u64, bytes: usize) -> Option<Mark> {
        let bytes = u64::try_from(bytes).expect("a length fits 64 bits");
        self.appended = self.appended.saturating_add(bytes);
        let last = self.noted.back().map_or(0, |mark| mark.appended);
        let is_due = self.appended - last >= self.every;
        is_due.then(|| {
            let appended = self.appended;
            let mark = Mark { index, appended };
            self.noted.push_back(mark);
            mark
        })
    }

    /// Forgets all entries after the last mark before `index`. [`Marks::resume`] must then count the entries between this mark
    /// and `index` again.
    pub(super) fn truncate(&mut self, index: u64) {
        while self.noted.back().is_some_and(|mark| mark.index >= index) {
            self.noted.pop_back();
        }
        self.appended = self.noted.back().map_or(0, |mark| mark.appended);
    }

    /// Forgets the marks before `index`, but never the last mark, because counting goes on from there.
    pub(super) fn purge(&mut self, index: u64) {
        while self.noted.len() > 1 && self.noted[0].index < index {
            self.noted.pop_front();
        }
    }

    /// The first entry that has a mark.
    pub(super) fn first(&self) -> Option<u64> {
        self.noted.front().map(|mark| mark.index)
    }

    /// The last marked entry with at least `bytes` bytes between it and the entry at `end`.
    pub(super) fn before(&self, end: u64, bytes: u64) -> Option<u64> {
        let up_to = |index| self.noted.partition_point(|mark| mark.index <= index);
        let last = self.noted.get(up_to(end).checked_sub(1)?)?;
        let kept = self.noted.range(..up_to(end));
        let is_far = |mark: &&Mark| mark.appended.saturating_add(bytes) <= last.appended;
        kept.rev().find(is_far).map(|mark| mark.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entries 1 to 10 have 100 bytes each. Every second entry has a mark.
    fn marks() -> (Marks, Vec<Mark>) {
        let mut marks = Marks::new(200, []);
        let noted = (1..=10).filter_map(|index| marks.append(index, 100));
        let noted = noted.collect();
        (marks, noted)
    }

    #[test]
    fn entries_are_found_by_the_bytes_behind_them() {
        let (marks, noted) = marks();
        assert_eq!(marks.before(10, 0), Some(10));
        assert_eq!(marks.before(10, 1), Some(8));
        assert_eq!(marks.before(10, 400), Some(6));
        assert_eq!(
            marks.before(7, 200),
            Some(4),
            "counted from the mark before"
        );
        assert_eq!(marks.before(10, 900), None);
        assert_eq!(marks.before(1, 0), None);
        let again = Marks::new(200, noted);
        assert_eq!(again.before(10, 400), Some(6), "as the disk has them");
    }

    #[test]
    fn what_is_truncated_or_purged_does_not_count() {
        let (mut marks, _) = marks();
        marks.truncate(7);
        assert_eq!(marks.before(10, 0), Some(6));
        assert_eq!(marks.append(7, 200).map(|mark| mark.appended), Some(800));
        marks.purge(5);
        assert_eq!(marks.before(7, 200), Some(6));
        assert_eq!(marks.before(7, 400), None);
        marks.purge(100);
        assert_eq!(marks.append(8, 200).map(|mark| mark.appended), Some(1000));
    }
}
