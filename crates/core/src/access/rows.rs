//! The rows of the rules.

use super::Access;
use super::quotas::Meters;
use crate::codec::{self, Later};
use crate::ids::Revision;
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use crate::rules::Rule;
use std::collections::{BTreeMap, BTreeSet};

/// Collects the rows of the rules, in any order.
#[derive(Default)]
pub(crate) struct RulesLoader {
    rules: Vec<Rule>,
    changed: BTreeMap<String, Revision>,
}

impl RulesLoader {
    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        if row.table == Table::Rules {
            row.value::<Later<()>>()?;
            self.rules.push(row.encoded_name()?);
        } else {
            let keyring = row.name(|key| str::from_utf8(key).ok())?;
            self.changed.insert(keyring.to_owned(), row.only_field()?);
        }
        Ok(())
    }

    /// `above` is the revision of the rules on `*`.
    pub(crate) fn finish(
        self,
        above: Revision,
        meters: &Meters,
        of_home: &[Rule],
    ) -> Result<Access, CorruptRow> {
        let access = Access::restore(self.rules, above, self.changed);
        let access = access.filter(|access| {
            meters
                .rules()
                .all(|rule| access.contains(rule) || of_home.contains(rule))
        });
        let detail = "the rules do not fit their revisions or their meters";
        access.ok_or_else(|| CorruptRow::new(Table::RulesChanged, &[], detail))
    }
}

impl Access {
    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        let rules: BTreeSet<_> = self.rules().map(codec::encode).collect();
        for rule in &rules {
            sink.add(Table::Rules, rule, &Later(()));
        }
        for (keyring, changed) in self.keyrings() {
            sink.add(
                Table::RulesChanged,
                keyring.as_bytes(),
                &(changed, Later(())),
            );
        }
    }
}
