//! The Merkle tree over the audit log: RFC 6962 section 2.1, SHA-256.

use super::hash::{Hash, leaf_hash, node_hash};
use super::proof::{Subtree, inclusion_path, middle_of};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The right edge of the tree. This is enough to append leaves and to compute the root, and needs only 40 hashes for a
/// million million leaves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditTree {
    size: u64,
    /// The roots of the complete subtrees that the leaves form, the largest first. There is one for each set bit of `size`.
    edge: Vec<Hash>,
}

impl AuditTree {
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The Merkle tree hash of all leaves. For an empty log, the hash of an empty input.
    pub fn root(&self) -> Hash {
        let mut from_the_right = self.edge.iter().rev();
        match from_the_right.next() {
            None => Sha256::digest([]).into(),
            Some(last) => from_the_right.fold(*last, |right, left| node_hash(left, &right)),
        }
    }

    /// The path of a leaf in this log, from its path in a longer log. `None` if this log lacks the leaf, or the path is too short.
    pub fn path_from(&self, sequence: u64, longer: &[Hash]) -> Option<Vec<Hash>> {
        let root_of = |Subtree { level, index }| {
            let whole = self.size >> level;
            let (hashes, place) = if whole % 2 == 1 && index == whole.saturating_sub(1) {
                (&self.edge[..], (whole >> 1).count_ones())
            } else {
                (longer, level)
            };
            hashes.get(place as usize).copied().ok_or(())
        };
        (sequence < self.size).then(|| inclusion_path(sequence, self.size, root_of).ok())?
    }

    /// Adds a leaf. Returns the completed subtrees whose roots the caller must store, with these roots.
    pub fn append(&mut self, leaf: &[u8]) -> Vec<(Subtree, Hash)> {
        self.append_subtree(0, leaf_hash(leaf))
    }

    /// Adds a complete subtree of 2^`level` leaves. The size of this tree must be a multiple of 2^`level`.
    pub fn append_subtree(&mut self, level: u32, root: Hash) -> Vec<(Subtree, Hash)> {
        let mut kept = Vec::new();
        let mut hash = root;
        let mut above = level;
        // From this level up to the first zero bit of the size, each set bit is a subtree that becomes the left half of a
        // larger one.
        for _ in 0..(self.size >> level).trailing_ones() {
            let left = self
                .edge
                .pop()
                .expect("there is a subtree for each set bit of the size");
            hash = node_hash(&left, &hash);
            above = above.saturating_add(1);
            let index = self.size >> above;
            let subtree = Subtree {
                level: above,
                index,
            };
            if subtree.is_kept() {
                kept.push((subtree, hash));
            }
        }
        self.edge.push(hash);
        self.size = self
            .size
            .checked_add(1 << level)
            .expect("no log has 2^64 records");
        kept
    }

    /// Whether `later` is this log with records added at its end (RFC 6962 section 2.1.2). `root_of` returns the root
    /// of a subtree of `later`. It is called only for leaves that are not in this log, at most twice for each level.
    pub fn is_extended_by<E>(
        &self,
        later: &Self,
        mut root_of: impl FnMut(Subtree) -> Result<Hash, E>,
    ) -> Result<bool, E> {
        let mut tree = self.clone();
        while let Some(level) = later.size.saturating_sub(tree.size).checked_ilog2() {
            let level = level.min(tree.size.trailing_zeros());
            let index = tree.size >> level;
            tree.append_subtree(level, root_of(Subtree { level, index })?);
        }
        Ok(tree == *later)
    }

    pub fn is_sound(&self) -> bool {
        u32::try_from(self.edge.len()).is_ok_and(|len| len == self.size.count_ones())
    }
}

/// Rebuilds the earlier log that ended with `leaf`. `path` must be the leaf's valid path in a log of `size` leaves. So a path also
/// proves that the longer log begins with the shorter one.
pub fn log_up_to(leaf: &[u8], sequence: u64, size: u64, path: &[Hash]) -> AuditTree {
    let (mut log, mut around) = (AuditTree::default(), 0..size);
    for sibling in path.iter().rev() {
        let Some(middle) = middle_of(&around) else {
            break;
        };
        if sequence < middle {
            around.end = middle;
        } else {
            log.append_subtree(middle.saturating_sub(around.start).ilog2(), *sibling);
            around.start = middle;
        }
    }
    log.append(leaf);
    log
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_longer_log_gives_the_path_in_each_shorter_one() {
        let leaves: Vec<_> = (0..21_u8).map(|it| vec![it]).collect();
        let path = |sequence: u64, size: u64| {
            inclusion_path(sequence, size, |Subtree { level, index }| {
                let mut subtrees = leaves.chunks(1 << level);
                subtrees
                    .nth(index.try_into().unwrap())
                    .map(by_definition)
                    .ok_or(())
            })
        };
        let mut tree = AuditTree::default();
        for leaf in &leaves {
            tree.append(leaf);
            for sequence in 0..tree.size() {
                let longer = path(sequence, 21).unwrap();
                assert_eq!(
                    tree.path_from(sequence, &longer),
                    path(sequence, tree.size()).ok()
                );
            }
            assert_eq!(tree.path_from(tree.size(), &[]), None);
        }
    }

    /// The definition of RFC 6962 section 2.1, word for word.
    fn by_definition(leaves: &[Vec<u8>]) -> Hash {
        match leaves {
            [] => Sha256::digest([]).into(),
            [leaf] => leaf_hash(leaf),
            _ => {
                let k = leaves.len().next_power_of_two() / 2;
                let (left, right) = leaves.split_at(k);
                node_hash(&by_definition(left), &by_definition(right))
            }
        }
    }

    #[test]
    fn root_is_that_of_the_definition() {
        let mut tree = AuditTree::default();
        let mut leaves = Vec::new();
        assert_eq!(tree.root(), by_definition(&leaves));
        for n in 0_u32..200 {
            let leaf = n.to_be_bytes().repeat(usize::try_from(n % 5).unwrap());
            tree.append(&leaf);
            leaves.push(leaf);
            assert_eq!(
                tree.root(),
                by_definition(&leaves),
                "of {} leaves",
                leaves.len()
            );
            assert!(tree.is_sound());
        }
    }

    /// The known answers of the Certificate Transparency project's test data.
    #[test]
    fn root_of_known_leaves() {
        let mut tree = AuditTree::default();
        let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(hex::encode(tree.root()), empty);
        tree.append(b"");
        let one = "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d";
        assert_eq!(hex::encode(tree.root()), one);
        tree.append(&[0]);
        let two = "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125";
        assert_eq!(hex::encode(tree.root()), two);
    }
}
