//! The protection period: what has ended and is not final yet, and what the custodians decide about it (docs/adr/0091).

mod decision;
mod ending;
mod endings;
mod requests;

pub use crate::periods::Periods;
pub use decision::{Decision, Guarded, ProtectionStep, Selection};
pub(crate) use ending::Kept;
pub use ending::{Ending, EndingId, EndingKind, earlier_holders};
pub use endings::{Endings, Group};
pub use requests::CustodianRequest;
pub(crate) use requests::Requests;

use crate::codec::Later;
use crate::custody::Signatures;
use crate::ids::{AuditSequence, Revision};
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use crate::shared::Shared;
use serde::{Deserialize, Serialize};

/// The rows are in [`crate::Table::Proposals`], behind all proposals. That table is rewritten when personal data is forgotten, and a
/// deleted data key has a context.
pub(crate) const ROWS: u8 = u8::MAX;
const ENDING_ROW: [u8; 2] = [ROWS, 0];
const REQUEST_ROW: [u8; 2] = [ROWS, 1];
const SETTINGS_ROW: [u8; 2] = [ROWS, 2];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Protection {
    pub(crate) endings: Endings,
    pub(crate) requests: Requests,
    pub(crate) decided: Decided,
}

/// What stays of the custodians' decisions after their requests are gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Decided {
    /// The last change of a period. It proves to a node that gets a snapshot that the custodians have acted.
    pub(crate) period: Option<(Revision, Decision, Signatures)>,
    /// Recoveries that need further entries. Each takes only the endings before its record.
    pub(crate) recoveries: Vec<(Selection, AuditSequence)>,
    later: Later<()>,
}

impl Protection {
    pub(crate) fn save_settings(&self, shared: &mut Shared) {
        if self.has_settings(&shared.periods) {
            let row = (&shared.periods, &self.decided);
            shared.rows.save(Table::Proposals, SETTINGS_ROW, &row);
        } else {
            shared.rows.remove(Table::Proposals, SETTINGS_ROW);
        }
    }

    pub(crate) fn load_row(
        &mut self,
        shared: &mut Shared,
        row: StoredRow<'_>,
    ) -> Result<(), CorruptRow> {
        if row.key == SETTINGS_ROW {
            (shared.periods, self.decided) = row.value()?;
            Ok(())
        } else if row.key.starts_with(&REQUEST_ROW) {
            self.requests.load_row(row)
        } else {
            self.endings.load_row(shared, row)
        }
    }

    pub(crate) fn each_row(&self, periods: &Periods, sink: &mut RowSink<'_>) {
        self.endings.each_row(sink);
        self.requests.each_row(sink);
        if self.has_settings(periods) {
            sink.add(Table::Proposals, &SETTINGS_ROW, &(periods, &self.decided));
        }
    }

    fn has_settings(&self, periods: &Periods) -> bool {
        *periods != Periods::default() || self.decided != Decided::default()
    }
}
