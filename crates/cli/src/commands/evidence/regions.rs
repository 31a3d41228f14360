//! Checks the packs of regions against the roots in their home's pack.

use super::pack::{self, Head, Leaf};
use crate::commands::audit::regions::root_in;
use crate::error::CliError;
use conclave_core::audit::Hash;
use conclave_core::audit::details::Sharing;
use conclave_core::{AuditOperation, AuditOutcome, AuditRecord};
use conclave_crypto::succession::verify_checkpoint;
use conclave_evidence::{Report, Side};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) struct Regions {
    /// The roots take memory, and only packs need them.
    keeps_roots: bool,
    /// The regions that have got keys, in the period or before it.
    names: BTreeSet<String>,
    /// By verifier key.
    logs: BTreeMap<String, Log>,
}

/// What the period says of one region's log.
#[derive(Default)]
struct Log {
    region: String,
    records: u64,
    /// By the number of records.
    roots: BTreeMap<u64, Hash>,
    /// With the number of records up to which the pack agrees with home's roots.
    verified: Option<(Report, u64)>,
}

impl Regions {
    pub(super) fn new(keeps_roots: bool) -> Self {
        Self {
            keeps_roots,
            names: BTreeSet::new(),
            logs: BTreeMap::new(),
        }
    }

    pub(super) fn read(&mut self, record: &AuditRecord, side: Side) {
        let is_share = record.known_operation() == Ok(AuditOperation::ShareKeyring)
            && record.outcome() == AuditOutcome::Allowed;
        if is_share && side != Side::After {
            self.names
                .extend(record.read().map(|it: Sharing| it.region));
        }
        if let Some(root) = root_in(record).filter(|_| side == Side::Inside) {
            let signed = self
                .keeps_roots
                .then(|| verify_checkpoint(&root.verifier_key, &root.checkpoint).ok());
            let log = self.logs.entry(root.verifier_key).or_default();
            log.roots.extend(signed.flatten());
            (log.region, log.records) = (root.region, root.records);
        }
    }

    /// Compares each root, because home does not check that a root continues the one before. The clocks differ, so the pack may not
    /// reach the first and the last ones.
    pub(super) fn verify(&mut self, path: &Path, home: &Head) -> Result<(), CliError> {
        let invalid = |why: &str| CliError::Pack {
            path: path.to_owned(),
            why: why.to_owned(),
        };
        let (head, _) = pack::read(path, None, None, |_| Ok(()))?;
        let misfit = |problem: &str, remedy| CliError::Usage {
            problem: format!("{}: {problem}", conclave_input::shown(path)),
            remedy,
        };
        self.join_logs_of(&head.verifier_key);
        let known = self.logs.get_mut(&head.verifier_key).ok_or_else(|| {
            misfit(
                "the first pack has no root of this log in its period",
                "name home's pack first, and the packs of its regions with --region. If the region has replaced its audit key, let the \
                 period end after it was linked again",
            )
        })?;
        let period = |it: &Head| it.scope.from_ms..it.scope.until_ms;
        if period(&head) != period(home) {
            return Err(misfit(
                "it has another period than home's pack",
                "make both packs with the same --from and --to",
            ));
        }
        let (size, _) = verify_checkpoint(&head.verifier_key, &head.checkpoint).unwrap_or_default();
        if size < known.records {
            return Err(misfit(
                &format!(
                    "it ends after {size} records, and home's pack has a root of {}",
                    known.records
                ),
                "make the region's pack again. If it stays shorter, the region has lost records",
            ));
        }
        let mut agreed = None;
        let compare = |Leaf { log, .. }: Leaf<'_>| match known.roots.get(&log.size()) {
            Some(root) if *root != log.root() => Err(invalid(&format!(
                "its first {} records are not those that the region has shown to home",
                log.size()
            ))),
            root => {
                agreed = root.map(|_| log.size()).or(agreed);
                Ok(())
            }
        };
        let (_, report) = pack::read(path, Some(&head.verifier_key), None, compare)?;
        let agreed = agreed.ok_or_else(|| {
            misfit(
                "it has no record at which a root in home's pack ends",
                "choose a longer period",
            )
        })?;
        known.verified = Some((report, agreed));
        Ok(())
    }

    /// A region that replaces its audit key keeps its log and the name of its key. So its pack must agree with the roots under all keys.
    fn join_logs_of(&mut self, key: &str) {
        let Some(mut joined) = self.logs.remove(key) else {
            return;
        };
        self.logs.retain(|other, log| {
            let is_same =
                other.split('+').next() == key.split('+').next() && log.verified.is_none();
            if is_same {
                joined.records = joined.records.max(log.records);
                joined.roots.append(&mut log.roots);
                // Otherwise a region that was linked again under another name would look silent.
                self.names.remove(&log.region);
            }
            !is_same
        });
        self.logs.insert(key.to_owned(), joined);
    }

    /// Each line begins with a line break.
    pub(super) fn text(&self, summary: fn(&Report) -> String) -> String {
        let logs = self.logs.values().map(|Log { region, records, verified, .. }| match verified {
            Some((report, agreed)) => format!(
                "\n\nregion:    {region}, verified: home's roots cover {records} records, and prove the pack's first {agreed}. Only the region vouches for later records\n{}",
                summary(report)
            ),
            None => format!("\n\ngap:       region {region} has at least {records} records in its own log: add its pack with --region"),
        });
        let silent = self.silent().map(|it| {
            format!(
                "\n\ngap:       region {it} has got keys, and the period has no root of its log"
            )
        });
        logs.chain(silent).collect::<Vec<_>>().concat()
    }

    pub(super) fn json(&self, summary: fn(&Report) -> Value) -> Value {
        let logs = self.logs.values().map(|it| {
            let (report, agreed) = it.verified.as_ref().map(|(report, agreed)| (summary(report), agreed)).unzip();
            json!({ "name": it.region, "records": it.records, "verified": report.is_some(), "verified_records": agreed, "report": report })
        });
        logs.chain(
            self.silent()
                .map(|it| json!({ "name": it, "verified": false })),
        )
        .collect()
    }

    fn silent(&self) -> impl Iterator<Item = &String> {
        self.names
            .iter()
            .filter(|name| self.logs.values().all(|it| it.region != **name))
    }
}
