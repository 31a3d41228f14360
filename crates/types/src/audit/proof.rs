//! Proofs that a record is in the audit log, and that a log begins with an earlier one (RFC 6962 sections 2.1.1 and 2.1.2).

use super::hash::{Hash, leaf_hash, node_hash};
use std::ops::Range;

/// Only the roots of subtrees with 2^8 leaves, 2^16 leaves and so on are stored as rows. So a proof reads fewer than
/// 256 rows of each of these levels, however long the log is.
const KEPT_LEVELS: u32 = 8;

/// A tile is a subtree of this level. Nodes check and exchange leaves tile by tile (docs/adr/0028).
pub const TILE_LEVEL: u32 = KEPT_LEVELS;

/// A segment is a file with the leaves of one subtree of this level.
pub const SEGMENT_LEVEL: u32 = 2 * KEPT_LEVELS;

/// A complete subtree of 2^`level` leaves, beginning at leaf `index × 2^level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subtree {
    /// 0 for a leaf.
    pub level: u32,
    /// How many subtrees of the same height are to the left.
    pub index: u64,
}

impl Subtree {
    /// Whether the root is stored as a row.
    pub fn is_kept(self) -> bool {
        self.level > 0 && self.level.is_multiple_of(KEPT_LEVELS)
    }

    /// The name of the row that stores the root.
    pub fn row(self) -> Vec<u8> {
        let level = u8::try_from(self.level).unwrap_or(u8::MAX);
        [[level].as_slice(), &self.index.to_be_bytes()].concat()
    }

    /// The hashes from which the root is computed: their level (0 or a stored level), and their range on this level.
    pub fn made_of(self) -> (u32, Range<u64>) {
        let above = self.level % KEPT_LEVELS;
        let first = self.index << above;
        let base = self.level.saturating_sub(above);
        (base, first..first.saturating_add(1 << above))
    }
}

/// Computes the root over subtrees of equal height. The number of hashes must be a power of two.
pub fn root_over(mut hashes: Vec<Hash>) -> Hash {
    while hashes.len() > 1 {
        let (pairs, _) = hashes.as_chunks();
        hashes = pairs.iter().map(|[l, r]| node_hash(l, r)).collect();
    }
    hashes.pop().expect("there is a subtree")
}

/// Returns the siblings on the path from leaf `sequence` to the root over the first `size` leaves, the lowest first.
/// There are at most 64. `sequence` must be less than `size`. `root_of` returns the root of a subtree.
pub fn inclusion_path<E>(
    sequence: u64,
    size: u64,
    mut root_of: impl FnMut(Subtree) -> Result<Hash, E>,
) -> Result<Vec<Hash>, E> {
    assert!(sequence < size, "only what is in the log can be proved");
    let mut path = Vec::new();
    let mut around = 0..size;
    while let Some(middle) = middle_of(&around) {
        let (left, right) = (around.start..middle, middle..around.end);
        let (way, sibling) = if sequence < middle {
            (left, right)
        } else {
            (right, left)
        };
        path.push(root_of_range(sibling, &mut root_of)?);
        around = way;
    }
    path.reverse();
    Ok(path)
}

/// Where RFC 6962 splits a range: the left part has the largest power of two that leaves at least one leaf on the right. `None`
/// for a single leaf.
pub(super) fn middle_of(range: &Range<u64>) -> Option<u64> {
    let last = range.end.saturating_sub(range.start).saturating_sub(1);
    Some(range.start.saturating_add(1 << last.checked_ilog2()?))
}

/// The root of a range. The range must begin where a subtree of this size begins.
fn root_of_range<E>(
    range: Range<u64>,
    root_of: &mut impl FnMut(Subtree) -> Result<Hash, E>,
) -> Result<Hash, E> {
    let mut roots = Vec::new();
    let mut start = range.start;
    while let Some(level) = range.end.saturating_sub(start).checked_ilog2() {
        let index = start >> level;
        roots.push(root_of(Subtree { level, index })?);
        start = start.saturating_add(1 << level);
    }
    let mut from_the_right = roots.into_iter().rev();
    let last = from_the_right.next().expect("no sibling is empty");
    Ok(from_the_right.fold(last, |right, left| node_hash(&left, &right)))
}

/// Computes the root of a log of `size` leaves from the leaf at `sequence` and its proof `path` (RFC 9162 section 2.1.3.2). A
/// verifier compares the result with the root of a checkpoint. `None` if the path has the wrong length.
pub fn root_by_path(leaf: &[u8], sequence: u64, size: u64, path: &[Hash]) -> Option<Hash> {
    let (_, root) = climb(leaf_hash(leaf), sequence, size.checked_sub(1)?, path)?;
    Some(root)
}

/// Proves that the log of `size` leaves begins with the log of `old` leaves. `old` must be at most `size`.
pub fn consistency_path<E>(
    old: u64,
    size: u64,
    mut root_of: impl FnMut(Subtree) -> Result<Hash, E>,
) -> Result<Vec<Hash>, E> {
    let Some(last) = old.checked_sub(1).filter(|_| old != size) else {
        return Ok(Vec::new());
    };
    // The proof is the last complete subtree of the old log, and its path. A verifier knows this subtree if it is the whole old log.
    let level = old.trailing_zeros();
    let mut path = inclusion_path(last, size, &mut root_of)?.split_off(level as usize);
    if !old.is_power_of_two() {
        let index = last >> level;
        path.insert(0, root_of(Subtree { level, index })?);
    }
    Ok(path)
}

/// Whether `path` proves that the second log begins with the first one (RFC 9162 section 2.1.4.2). Each log is its size and its root.
pub fn is_consistent(old: (u64, Hash), new: (u64, Hash), path: &[Hash]) -> bool {
    let ((old_size, old_root), (size, root)) = (old, new);
    if old_size == size || old_size == 0 {
        return path.is_empty() && (old_size < size || old_root == root);
    }
    let level = old_size.trailing_zeros();
    let first = if old_size.is_power_of_two() {
        Some((&old_root, path))
    } else {
        path.split_first()
    };
    let [node, last] = [old_size, size].map(|it| it.saturating_sub(1) >> level);
    old_size < size
        && first.and_then(|(subtree, path)| climb(*subtree, node, last, path))
            == Some((old_root, root))
}

/// Follows a path up from number `node` of the nodes `0..=last` of one level. Returns the root of the log that ends with this node,
/// and the root of the whole log.
fn climb(start: Hash, mut node: u64, mut last: u64, path: &[Hash]) -> Option<(Hash, Hash)> {
    if node > last {
        return None;
    }
    let (mut earlier, mut root) = (start, start);
    for sibling in path {
        if last == 0 {
            return None;
        }
        if node % 2 == 1 || node == last {
            (earlier, root) = (node_hash(sibling, &earlier), node_hash(sibling, &root));
            // The last node of a level may have no sibling. Then its sibling is on a higher level.
            while node.is_multiple_of(2) && node != 0 {
                node /= 2;
                last /= 2;
            }
        } else {
            root = node_hash(&root, sibling);
        }
        node /= 2;
        last /= 2;
    }
    (last == 0).then_some((earlier, root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::{AuditTree, log_up_to};
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use std::convert::Infallible;

    #[derive(Default)]
    struct Log {
        leaves: Vec<Vec<u8>>,
        tree: AuditTree,
        kept: BTreeMap<Subtree, Hash>,
    }

    impl Log {
        fn of(size: u64) -> Self {
            let mut log = Self::default();
            for n in 0..size {
                let leaf = n.to_be_bytes().to_vec();
                log.kept.extend(log.tree.append(&leaf));
                log.leaves.push(leaf);
            }
            log
        }

        fn root_of(&self, subtree: Subtree) -> Hash {
            let (level, range) = subtree.made_of();
            let hash = |index: u64| match level {
                0 => leaf_hash(&self.leaves[usize::try_from(index).unwrap()]),
                _ => self.kept[&Subtree { level, index }],
            };
            root_over(range.map(hash).collect())
        }

        fn consistency(&self, old: u64, size: u64) -> Vec<Hash> {
            let Ok(path) = consistency_path(old, size, |it| Ok::<_, Infallible>(self.root_of(it)));
            path
        }

        fn path(&self, sequence: u64, size: u64) -> Vec<Hash> {
            let root_of = |subtree| Ok::<_, Infallible>(self.root_of(subtree));
            let Ok(path) = inclusion_path(sequence, size, root_of);
            path
        }
    }

    // The paths of the example in RFC 6962 section 2.1.3, for a tree of seven leaves.
    #[test]
    fn paths_are_those_of_the_rfc() {
        let log = Log::of(7);
        let root = |level, index| log.root_of(Subtree { level, index });
        let leaf = |index| root(0, index);
        let l = node_hash(&root(1, 2), &leaf(6));
        assert_eq!(log.path(0, 7), [leaf(1), root(1, 1), l]);
        assert_eq!(log.path(3, 7), [leaf(2), root(1, 0), l]);
        assert_eq!(log.path(4, 7), [leaf(5), leaf(6), root(2, 0)]);
        assert_eq!(log.path(6, 7), [root(1, 2), root(2, 0)]);
        assert!(log.path(0, 1).is_empty());
        assert_eq!(log.consistency(3, 7), [leaf(2), leaf(3), root(1, 0), l]);
        assert_eq!(log.consistency(4, 7), [l]);
        assert_eq!(log.consistency(6, 7), [root(1, 2), leaf(6), root(2, 0)]);
    }

    #[test]
    fn a_log_is_consistent_with_its_own_beginnings_only() {
        let log = Log::of(40);
        let signed: Vec<_> = (0..=40)
            .map(|size| (size, Log::of(size).tree.root()))
            .collect();
        for (&old, &new) in signed
            .iter()
            .flat_map(|old| signed.iter().map(move |new| (old, new)))
        {
            let path = log.consistency(old.0.min(new.0), old.0.max(new.0));
            assert_eq!(is_consistent(old, new, &path), old.0 <= new.0);
            assert!(!is_consistent(
                old,
                new,
                &[path.as_slice(), &[new.1]].concat()
            ));
            if old.0 > 0 {
                assert!(!is_consistent((old.0, [1; 32]), new, &path));
                assert!(!is_consistent(old, (new.0, [1; 32]), &path));
            }
            for place in 0..path.len() {
                let mut changed = path.clone();
                changed[place][0] ^= 1;
                assert!(!is_consistent(old, new, &changed));
                assert!(!is_consistent(old, new, &path[..place]));
            }
        }
    }

    /// Large logs take long, so only `make test-all` has them in every second case.
    fn log_size() -> impl Strategy<Value = u64> {
        let runs_all = std::env::var("ALL_TESTS").is_ok_and(|all| all == "yes");
        let weight = if runs_all { 1 } else { 7 };
        prop_oneof![weight => 1_u64..300, 1 => 65_000_u64..70_000]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Logs with more than 2^16 leaves have stored roots on two levels.
        #[test]
        fn each_leaf_of_each_size_is_proved_and_nothing_else(
            now in log_size(),
            (then, at, other) in (any::<u64>(), any::<u64>(), any::<u64>()),
        ) {
            let log = Log::of(now);
            let size = then % now + 1;
            let (sequence, other) = (at % size, other % size);
            let path = log.path(sequence, size);
            let leaf = |sequence: u64| sequence.to_be_bytes();
            let root = Log::of(size).tree.root();
            prop_assert_eq!(root_by_path(&leaf(sequence), sequence, size, &path), Some(root));
            prop_assert_eq!(log_up_to(&leaf(sequence), sequence, size, &path), Log::of(sequence + 1).tree);
            if other != sequence {
                prop_assert_ne!(root_by_path(&leaf(other), sequence, size, &path), Some(root));
                prop_assert_ne!(root_by_path(&leaf(sequence), other, size, &path), Some(root));
            }
            let mut longer = path.clone();
            longer.push([0; 32]);
            prop_assert_eq!(root_by_path(&leaf(sequence), sequence, size, &longer), None);
            if let Some((_, shorter)) = path.split_last() {
                prop_assert_ne!(root_by_path(&leaf(sequence), sequence, size, shorter), Some(root));
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_log_is_extended_by_its_own_later_self_only(
            now in log_size(),
            (then, changed) in (any::<u64>(), any::<u64>()),
        ) {
            let later = Log::of(now);
            let (then, changed) = (then % (now + 1), changed % now);
            let mut earlier = AuditTree::default();
            let mut forged = AuditTree::default();
            for n in 0..then {
                let leaf = n.to_be_bytes();
                earlier.append(&leaf);
                forged.append(if n == changed { b"forged" } else { &leaf });
            }
            let mut asked = 0;
            let mut is_extended = |tree: &AuditTree, by: &AuditTree| {
                let Ok(is_extended) = tree.is_extended_by(by, |subtree| {
                    asked += 1;
                    Ok::<_, Infallible>(later.root_of(subtree))
                });
                is_extended
            };
            prop_assert!(is_extended(&earlier, &later.tree));
            prop_assert_eq!(is_extended(&forged, &later.tree), changed >= then);
            prop_assert_eq!(is_extended(&later.tree, &earlier), then == now);
            prop_assert!(asked <= 2 * 2 * 17, "{} subtrees", asked);
        }
    }

    #[test]
    fn what_is_not_in_the_log_has_no_root() {
        assert_eq!(root_by_path(b"", 0, 0, &[]), None);
        assert_eq!(root_by_path(b"", 1, 1, &[]), None);
        assert_eq!(root_by_path(b"", u64::MAX, u64::MAX, &[[0; 32]; 70]), None);
    }

    #[test]
    fn rows_are_in_the_order_of_level_and_place() {
        let first = Subtree { level: 8, index: 1 }.row();
        assert_eq!(first, [8, 0, 0, 0, 0, 0, 0, 0, 1], "as stored");
        let row = |level, index| Subtree { level, index }.row();
        assert!(row(8, u64::MAX) < row(16, 0));
        assert!(row(8, 255) < row(8, 256));
        assert_eq!(
            Subtree {
                level: 11,
                index: 3
            }
            .made_of(),
            (8, 24..32)
        );
        assert_eq!(Subtree { level: 7, index: 0 }.made_of(), (0, 0..128));
    }
}
