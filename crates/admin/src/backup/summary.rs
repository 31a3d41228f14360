//! [`Summary`]: what people are told about a verified backup.

use crate::text::time_ms;
use conclave_backup::Verified;
use serde::Serialize;

#[derive(Serialize)]
pub struct Summary {
    /// The path or the URL of the backup.
    #[serde(rename = "verified")]
    pub location: String,
    pub cluster: String,
    pub taken: String,
    pub index: u64,
    pub keys: usize,
    pub records: u64,
    pub archived: u64,
    /// Who can unseal the backup.
    pub shares: Option<String>,
}

impl Summary {
    pub(super) fn of(location: &str, Verified { state, index, .. }: &Verified) -> Self {
        let shares = state.custody().map(|custody| {
            let names = custody
                .custodians
                .iter()
                .map(|custodian| custodian.name.as_str());
            let names = names.collect::<Vec<_>>().join(", ");
            format!("{} of {names} (set {})", custody.threshold, custody.set)
        });
        Self {
            location: location.to_owned(),
            cluster: state.cluster().unwrap_or_default().to_string(),
            taken: time_ms(state.time().0),
            index: index.0,
            keys: state.keys().list("", None).count(),
            records: state.audit().size(),
            archived: state.archived().agreed().archived_records(),
            shares,
        }
    }
}
