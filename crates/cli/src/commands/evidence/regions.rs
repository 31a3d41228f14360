//! Checks the packs of regions against the roots in their home's pack.

use super::pack::{self, Head};
use crate::commands::audit::regions::root_in;
use crate::error::CliError;
use conclave_core::AuditRecord;
use conclave_core::audit::details::RegionRoot;
use conclave_evidence::{Report, Side};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// By verifier key: the last root of each region in the period, and the report of its pack once this is verified.
#[derive(Default)]
pub(super) struct Regions(BTreeMap<String, (RegionRoot, Option<Report>)>);

impl Regions {
    pub(super) fn read(&mut self, record: &AuditRecord, side: Side) {
        if let Some(root) = root_in(record).filter(|_| side == Side::Inside) {
            self.0.insert(root.verifier_key.clone(), (root, None));
        }
    }

    pub(super) fn verify(&mut self, path: &Path, home: &Head) -> Result<(), CliError> {
        let invalid = |why: &str| CliError::Pack {
            path: path.to_owned(),
            why: why.to_owned(),
        };
        let (head, _) = pack::read(path, None, None, |_, _, _| Ok(()))?;
        let (root, report) = self
            .0
            .get_mut(&head.verifier_key)
            .ok_or_else(|| invalid("home's pack has no root of this log in its period"))?;
        let period = |it: &Head| it.scope.from_ms..it.scope.until_ms;
        if period(&head) != period(home) {
            return Err(invalid("it has another period than home's pack"));
        }
        let (_, verified) = pack::read(
            path,
            Some(&root.verifier_key),
            Some(&root.checkpoint),
            |_, _, _| Ok(()),
        )?;
        *report = Some(verified);
        Ok(())
    }

    /// Each line begins with a line break.
    pub(super) fn text(&self, summary: fn(&Report) -> String) -> String {
        let lines = self.0.values().map(|(RegionRoot { region, records, .. }, report)| match report {
            Some(report) => format!("\n\nregion:    {region}, verified; home's pack has the root of its first {records} records\n{}", summary(report)),
            None => format!("\n\ngap:       region {region} has at least {records} records in its own log; add its pack with --region"),
        });
        lines.collect::<Vec<_>>().concat()
    }

    pub(super) fn json(&self, summary: fn(&Report) -> Value) -> Value {
        let region = |(root, report): &(RegionRoot, Option<Report>)| json!({ "name": root.region, "records": root.records, "verified": report.is_some(), "report": report.as_ref().map(summary) });
        self.0.values().map(region).collect()
    }
}
