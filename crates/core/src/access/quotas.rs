//! Counts uses against `limit` rules. `apply` counts, so the count is exact for the whole cluster. Nodes check first, to save the work.

use super::meter::{Allowance, Meter};
use crate::audit::{AuditOperation, Note};
use crate::codec;
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::names::PrincipalName;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use crate::rules::Rule;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Meters(BTreeMap<Rule, BTreeMap<PrincipalName, Meter>>);

/// The meters that a batch has changed. Each is saved once for the whole batch.
pub(crate) type Charged = BTreeSet<(Rule, PrincipalName)>;

pub(crate) type Alerts = Vec<(AuditOperation, Note)>;

impl Meters {
    pub(crate) fn get(&self, rule: &Rule, principal: &PrincipalName) -> Meter {
        self.0
            .get(rule)
            .and_then(|meters| meters.get(principal))
            .copied()
            .unwrap_or_default()
    }

    /// The most that any principal has used today.
    pub(crate) fn most_today(&self, rule: &Rule, now: TimeMs) -> u64 {
        let meters = self.0.get(rule).into_iter().flat_map(BTreeMap::values);
        meters.map(|it| it.at(now).day).max().unwrap_or(0)
    }

    /// Counts an allowed use, and returns the alerts that the audit log needs before its record. Counts nothing, and returns `None`, if
    /// the use does not fit into all its quotas.
    pub(crate) fn charge(
        &mut self,
        entry: Entry,
        limits: Vec<(Rule, Allowance)>,
        (principal, items): (&PrincipalName, u64),
        charged: &mut Charged,
    ) -> Option<Alerts> {
        let is_full = |(rule, quota): &(Rule, Allowance)| {
            self.get(rule, principal)
                .at(entry.time)
                .check(*quota, items)
                .is_err()
        };
        if limits.iter().any(is_full) {
            return None;
        }
        let mut alerts = Alerts::new();
        for (rule, quota) in limits {
            let meter = self
                .0
                .entry(rule.clone())
                .or_default()
                .entry(principal.clone())
                .or_default();
            *meter = meter.at(entry.time);
            for (alert, words) in meter.count(quota, items) {
                let note = Note {
                    keyring: rule.scope.keyring().to_owned(),
                    ..Note::of(format!("{principal} has used {words} under `{rule}`"))
                };
                alerts.push((alert, note));
            }
            charged.insert((rule, principal.clone()));
        }
        Some(alerts)
    }

    pub(crate) fn save(&self, rows: &mut Rows, charged: &Charged) {
        for name @ (rule, principal) in charged {
            rows.save(
                Table::Meters,
                codec::encode(name),
                &self.get(rule, principal),
            );
        }
    }

    /// Forgets what a removed rule has counted.
    pub(crate) fn forget(&mut self, rows: &mut Rows, rule: &Rule) {
        for principal in self.0.remove(rule).unwrap_or_default().keys() {
            rows.remove(Table::Meters, codec::encode(&(rule, principal)));
        }
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.0.keys()
    }

    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        let (rule, principal) = row.encoded_name()?;
        self.0
            .entry(rule)
            .or_default()
            .insert(principal, row.value()?);
        Ok(())
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        let meters = self.0.iter().flat_map(|(rule, meters)| {
            meters
                .iter()
                .map(move |(who, meter)| (codec::encode(&(rule, who)), meter))
        });
        for (name, meter) in meters.collect::<BTreeMap<_, _>>() {
            sink.add(Table::Meters, &name, meter);
        }
    }
}
