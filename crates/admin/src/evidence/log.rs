//! The file `log` of a pack: the whole audit log, in which a subtree's root can stand for its leaves (docs/internals/format/evidence.md). So one
//! pass proves each leaf, and that no leaf of the period is missing.

use crate::limits::LEAF_BYTES_MAX;
use conclave_core::AuditRecord;
use conclave_core::audit::{AuditTree, Hash, leaf_hash, root_over};
use conclave_evidence::{Scope, Side, Tally, is_needed};
use prost::Message as _;
use std::io::{self, BufRead, ErrorKind, Write};

/// In the first byte of an item: the rest of the byte is the level of a subtree. A leaf begins with its length, in four bytes.
const SUBTREE: u8 = 0x80;
/// No log has 2^62 records.
const LEVEL_MAX: u32 = 61;

/// Writes the leaves that a report needs, and roots in place of the others.
pub(super) struct Writer<W> {
    out: W,
    scope: Scope,
    /// The number of records in the whole log.
    size: u64,
    is_whole: bool,
    tree: AuditTree,
    tally: Tally,
    /// The last leaf. It waits, because the next one decides whether it is at an edge of the period.
    waiting: Option<Waiting>,
    /// Subtrees that are left out, each with its level.
    left_out: Vec<(u32, Hash)>,
}

struct Waiting {
    leaf: Vec<u8>,
    record: AuditRecord,
    is_shown: bool,
}

/// Reads a log, and checks that it leaves out nothing between two sides of the period.
pub(super) struct Reader<R> {
    from: R,
    scope: Scope,
    pub(super) tree: AuditTree,
    pub(super) tally: Tally,
    pub(super) leaf: Vec<u8>,
    pub(super) record: AuditRecord,
    /// Where the last leaf lies: before, in or after the period.
    side: Option<Side>,
    /// Whether a subtree came after the last leaf.
    is_in_gap: bool,
}

pub(super) enum Item {
    Leaf(Side),
    Subtree,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(out: W, scope: Scope, size: u64, is_whole: bool) -> Self {
        Self {
            out,
            scope,
            size,
            is_whole,
            tree: AuditTree::default(),
            tally: Tally::new(scope),
            waiting: None,
            left_out: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, leaf: Vec<u8>, record: AuditRecord) -> io::Result<()> {
        let side = self.scope.side(record.time_ms);
        let mut is_edge = true;
        if let Some(mut before) = self.waiting.take() {
            is_edge = self.scope.side(before.record.time_ms) != side;
            before.is_shown |= is_edge;
            self.put(&before)?;
        }
        let is_last = self.tree.size() + 1 == self.size;
        let is_wanted =
            side == Side::Inside || (self.is_whole && side == Side::Before) || is_needed(&record);
        self.waiting = Some(Waiting {
            leaf,
            record,
            is_shown: is_edge || is_last || is_wanted,
        });
        Ok(())
    }

    /// Returns the root of the log, and the tally that a reader will get.
    pub(super) fn finish(mut self) -> io::Result<(Hash, Tally)> {
        if let Some(last) = self.waiting.take() {
            self.put(&last)?;
        }
        self.out.flush()?;
        Ok((self.tree.root(), self.tally))
    }

    fn put(&mut self, waiting: &Waiting) -> io::Result<()> {
        let (mut level, mut root) = (0, leaf_hash(&waiting.leaf));
        self.tree.append_subtree(0, root);
        if !waiting.is_shown {
            // Two neighbours of one level are siblings if the log so far ends at the edge of their parent.
            while let Some((_, left)) = self
                .left_out
                .pop_if(|subtree| subtree.0 == level && self.tree.size().is_multiple_of(2 << level))
            {
                (level, root) = (level + 1, root_over(vec![left, root]));
            }
            self.left_out.push((level, root));
            self.tally.skip(1);
            return Ok(());
        }
        for (level, root) in self.left_out.drain(..) {
            self.out
                .write_all(&[SUBTREE | u8::try_from(level).map_err(io::Error::other)?])?;
            self.out.write_all(&root)?;
        }
        self.tally.push(&waiting.record);
        self.out.write_all(
            &u32::try_from(waiting.leaf.len())
                .map_err(io::Error::other)?
                .to_be_bytes(),
        )?;
        self.out.write_all(&waiting.leaf)
    }
}

impl<R: BufRead> Reader<R> {
    pub(super) fn new(from: R, scope: Scope) -> Self {
        let (tree, tally) = (AuditTree::default(), Tally::new(scope));
        Self {
            from,
            scope,
            tree,
            tally,
            leaf: Vec::new(),
            record: AuditRecord::default(),
            side: None,
            is_in_gap: false,
        }
    }

    /// `None` at the end. After a leaf, `leaf` and `record` have it.
    pub(super) fn next(&mut self) -> io::Result<Option<Item>> {
        let at = self.tree.size();
        match self.from.fill_buf()?.first().copied() {
            None if self.is_in_gap || self.side.is_none() => {
                Err(wrong("the log does not end with a record".to_owned()))
            }
            None => Ok(None),
            Some(first) if first & SUBTREE != 0 => {
                let ([_, root @ ..], level) = (self.read::<33>()?, u32::from(first & !SUBTREE));
                if level > LEVEL_MAX || at >> LEVEL_MAX > 0 || !at.is_multiple_of(1 << level) {
                    return Err(wrong(format!(
                        "no subtree of level {level} begins at record {at}"
                    )));
                }
                if matches!(self.side, None | Some(Side::Inside)) {
                    return Err(wrong(format!("record {at} is missing")));
                }
                self.tree.append_subtree(level, root);
                self.tally.skip(1 << level);
                self.is_in_gap = true;
                Ok(Some(Item::Subtree))
            }
            Some(_) => self.read_leaf(at).map(|side| Some(Item::Leaf(side))),
        }
    }

    fn read_leaf(&mut self, at: u64) -> io::Result<Side> {
        let unreadable = || wrong(format!("record {at} is malformed"));
        let length = usize::try_from(u32::from_be_bytes(self.read()?)).ok();
        self.leaf.resize(
            length
                .filter(|length| *length <= LEAF_BYTES_MAX)
                .ok_or_else(unreadable)?,
            0,
        );
        self.from.read_exact(&mut self.leaf)?;
        self.record.clear();
        self.record
            .merge(self.leaf.as_slice())
            .map_err(|_| unreadable())?;
        if self.record.sequence != at {
            return Err(wrong(format!(
                "record {} is in the place of record {at}",
                self.record.sequence
            )));
        }
        let side = self.scope.side(self.record.time_ms);
        if std::mem::take(&mut self.is_in_gap) && self.side != Some(side) {
            return Err(wrong(format!("record {} is missing", at - 1)));
        }
        self.side = Some(side);
        self.tree.append(&self.leaf);
        self.tally.push(&self.record);
        Ok(side)
    }

    fn read<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.from.read_exact(&mut bytes).map(|()| bytes)
    }
}

pub(super) fn wrong(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_evidence::{Framework, Report};
    use proptest::prelude::*;

    const SCOPE: Scope = Scope {
        from_ms: 10,
        until_ms: 20,
        sample: 2,
        seed: 1,
    };

    proptest! {
        /// Times can also go back, as after a correction.
        #[test]
        fn a_reader_gets_the_root_the_period_and_the_report_of_the_writer(
            runs in prop::collection::vec((0_u64..30, 1_usize..40, any::<bool>()), 1..8),
            is_whole in any::<bool>(),
        ) {
            let each = runs.iter().flat_map(|(time_ms, count, is_change)| (0..*count).map(move |index| (*time_ms, *is_change && index == 3)));
            let records: Vec<_> = (0..).zip(each).map(|(sequence, (time_ms, is_change))| {
                let operation = if is_change { "RotateKey" } else { "Decrypt" }.to_owned();
                AuditRecord { sequence, time_ms, operation, outcome: 1, ..AuditRecord::default() }
            }).collect();
            let (mut bytes, mut tree) = (Vec::new(), AuditTree::default());
            let mut writer = Writer::new(&mut bytes, SCOPE, records.len() as u64, is_whole);
            for record in &records {
                tree.append(&record.encode_to_vec());
                writer.push(record.encode_to_vec(), record.clone()).unwrap();
            }
            let (root, written) = writer.finish().unwrap();

            let (mut reader, mut inside) = (Reader::new(bytes.as_slice(), SCOPE), Vec::new());
            while let Some(item) = reader.next().unwrap() {
                inside.extend(matches!(item, Item::Leaf(Side::Inside)).then(|| reader.record.clone()));
            }
            prop_assert_eq!((root, &reader.tree), (tree.root(), &tree));
            prop_assert!(inside.iter().eq(records.iter().filter(|record| (10..20).contains(&record.time_ms))));
            let framework = Framework::parse(Framework::BUILT_IN[0].1).unwrap();
            let [written, read] = [written, reader.tally].map(|tally| Report::new(tally, &framework, ("", "")).to_html());
            prop_assert_eq!(written, read);
        }
    }
}
