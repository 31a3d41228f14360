//! How much of the audit log is in the archive, so that nodes need not keep it (docs/adr/0035).

use crate::codec::{self, DecodeError, Later};
use crate::ids::NodeId;
use conclave_types::audit::SEGMENT_LEVEL;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Two numbers of segments, both counted from the beginning of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The archive has the leaves of these segments.
    pub archived: u64,
    /// The personal data of these segments has expired. Never more than `archived`.
    pub expired: u64,
}

impl Reach {
    pub fn archived_records(self) -> u64 {
        self.archived.saturating_mul(1 << SEGMENT_LEVEL)
    }

    pub fn expired_records(self) -> u64 {
        self.expired.saturating_mul(1 << SEGMENT_LEVEL)
    }

    /// The higher number of each kind.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        Self {
            archived: self.archived.max(other.archived),
            expired: self.expired.max(other.expired),
        }
    }

    pub(crate) fn fits(self, log_size: u64) -> bool {
        self.expired <= self.archived && self.archived_records() <= log_size
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (archived, expired) = (self.archived_records(), self.expired_records());
        write!(f, "{archived} records archived, {expired} expired")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archived {
    agreed: Reach,
    reports: BTreeMap<NodeId, Reach>,
    later: Later<()>,
}

impl Archived {
    /// The row in [`crate::Table::Meta`]. It is missing until the first report.
    pub const ROW: &[u8] = b"archived";

    pub fn from_row(value: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(value)
    }

    /// What a majority of the voters has reported. It never goes back.
    pub fn agreed(&self) -> Reach {
        self.agreed
    }

    /// The node's last report, or the agreed numbers if they are higher.
    pub fn known_of(&self, node: NodeId) -> Reach {
        let reported = self.reports.get(&node).copied().unwrap_or_default();
        reported.join(self.agreed)
    }

    pub(crate) fn fits(&self, log_size: u64) -> bool {
        let mut all = self.reports.values().chain([&self.agreed]);
        all.all(|it| it.fits(log_size))
    }

    /// `members` says for each member whether it votes.
    pub(crate) fn report(&mut self, node: NodeId, reach: Reach, members: &BTreeMap<NodeId, bool>) {
        self.reports.insert(node, self.known_of(node).join(reach));
        self.reports.retain(|node, _| members.contains_key(node));
        let of_most = |number: fn(Reach) -> u64| {
            let voters = members.iter().filter(|(_, votes)| **votes);
            let mut all: Vec<_> = voters.map(|(it, _)| number(self.known_of(*it))).collect();
            all.sort_unstable_by(|a, b| b.cmp(a));
            all.get(all.len() / 2).copied().unwrap_or(0)
        };
        self.agreed = self.agreed.join(Reach {
            archived: of_most(|it| it.archived),
            expired: of_most(|it| it.expired),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_the_voters_moves_the_log_on() {
        let votes = [(1, true), (2, true), (3, true), (4, true), (5, false)];
        let members = votes.map(|(node, votes)| (NodeId(node), votes)).into();
        let mut it = Archived::default();
        // The node, its report, and what is agreed afterwards. Node 5 is a learner, and node 6 is no member.
        for (node, report, agreed) in [
            (1, (9, 9), (0, 0)),
            (5, (9, 9), (0, 0)),
            (6, (9, 9), (0, 0)),
            (2, (7, 1), (0, 0)),
            (3, (4, 3), (4, 1)),
            (3, (2, 0), (4, 1)),
            (4, (8, 8), (7, 3)),
        ] {
            let reach = |(archived, expired)| Reach { archived, expired };
            it.report(NodeId(node), reach(report), &members);
            assert_eq!(it.agreed(), reach(agreed), "node {node}");
        }
        let row = [7, 3, 5, 1, 9, 9, 2, 7, 1, 3, 4, 3, 4, 8, 8, 5, 9, 9, 0];
        assert!(
            codec::encode(&it).ends_with(&row),
            "the row keeps its bytes"
        );
    }
}
