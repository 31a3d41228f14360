//! What a log says of the other clusters that use the same keys. Their records are in their own logs.

use crate::exceptions::Exceptions;
use crate::words;
use conclave_record::details::RegionRoot;
use conclave_record::{AuditOperation as Op, AuditRecord, UnreadableRecord};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Regions {
    /// By region: the last record of the period with its checkpoint, and how many records this covers.
    roots: BTreeMap<String, (u64, u64)>,
    /// Leases that have ended in the period.
    pub(crate) gaps: Exceptions,
    /// Keyrings that a region has got, in the period or before it.
    shared: BTreeSet<String>,
    /// The record of a takeover.
    takeover: Option<u64>,
    /// The last record with which a keyring came from the other site of a pair, or went to it.
    switchover: Option<u64>,
    /// Whether a custodian has approved a pair.
    has_pair: bool,
    /// In a region: the keyrings of home.
    of_home: BTreeSet<String>,
}

impl Regions {
    /// Takes an allowed record that is not after the period.
    pub(crate) fn read(
        &mut self,
        record: &AuditRecord,
        is_inside: bool,
    ) -> Result<(), UnreadableRecord> {
        let (operation, keyring) = (record.known_operation()?, &record.keyring);
        if operation == Op::RegionRoot && is_inside {
            let root: RegionRoot = record.read()?;
            self.roots
                .insert(root.region, (record.sequence, root.records));
        } else if operation == Op::LeaseEnded && is_inside {
            self.gaps.add(record.sequence, || {
                format!("keyring {keyring}: {}", record.detail)
            });
        } else if operation == Op::ShareKeyring {
            self.shared.insert(keyring.clone());
        } else if operation == Op::ReceiveKeyring {
            self.of_home.insert(keyring.clone());
        } else if operation == Op::DropKeyring {
            self.of_home.remove(keyring);
        } else if [Op::StepDown, Op::StepUp].contains(&operation) {
            self.switchover = Some(record.sequence);
            self.shared.insert(keyring.clone());
            if operation == Op::StepDown {
                self.of_home.insert(keyring.clone());
            } else {
                self.of_home.remove(keyring);
            }
        } else if operation == Op::ApprovePair {
            self.has_pair = true;
        } else if operation == Op::TakeOver {
            self.takeover = Some(record.sequence);
            self.of_home.clear();
        }
        Ok(())
    }

    /// A sentence to append. Empty if nothing was shared.
    pub(crate) fn shared(&self) -> String {
        if self.shared.is_empty() {
            return String::new();
        }
        format!(
            " Regions have got all keys of these keyrings: {}.",
            words::list(&self.shared)
        )
    }

    /// Whether only home's log has the life of this key.
    pub(crate) fn is_of_home(&self, key: &str) -> bool {
        key.split_once('/')
            .is_some_and(|(keyring, _)| self.of_home.contains(keyring))
    }

    /// Whether a node has taken on a share as the new home of a pair. No caller asks for that.
    pub(crate) fn is_inherited_share(&self, record: &AuditRecord) -> bool {
        self.has_pair && record.operation == Op::ShareKeyring && record.principal.is_empty()
    }

    /// What the report lacks.
    pub(crate) fn basis(&self) -> impl Iterator<Item = String> {
        let regions = self.roots.iter().map(|(name, (record, records))| {
            let (record, records) = (words::number(*record), words::count(*records, "record"));
            format!("The uses in region {name} are in its own log, so make a pack there, too. Record {record} has its checkpoint of {records}.")
        });
        let home = (!self.of_home.is_empty()).then(|| {
            let keyrings = words::list(self.of_home.iter().cloned());
            format!("This cluster is a region. Only home's log has the life of the keys in {keyrings}, so no line compares their uses with their states.")
        });
        let takeover = self.takeover.map(|it| {
            format!("With record {}, this cluster took over keys of its home. No line counts them, because only home's log has their creation.", words::number(it))
        });
        let switchover = self.switchover.map(|it| {
            format!(
                "Keyrings have changed their home, last with record {}. Only the other site's log has the keys that were \
                 created there, and the rotations that were made there, so make a pack there, too.",
                words::number(it)
            )
        });
        regions.chain(home).chain(takeover).chain(switchover)
    }
}
