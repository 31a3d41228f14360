//! `conclave backup drill`.

use super::{SourceArgs, text};
use crate::error::CliError;
use crate::session::Session;
use conclave_admin::backup::drill;
use serde_json::json;

pub(crate) const HELP: &str = "\
Example:
  conclave backup drill /var/backups/conclave

The drill changes nothing in the cluster. It needs the program conclaved, and room for the restored node in TMPDIR. Nobody can \
reach this node or unseal it: custodians prove their shares with `conclave custody rehearse`. The drill fails if they have discarded the shares \
that this backup needs.";

pub(crate) async fn run(args: &SourceArgs, session: &Session) -> Result<(), CliError> {
    let beside = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name("conclaved"))
        .filter(|path| path.exists());
    let program = beside.unwrap_or_else(|| "conclaved".into());
    let drilled = drill::run(
        &args.place,
        args.identity.as_deref(),
        &program,
        session.context(),
    )
    .await?;
    let (seconds, unsaved) = (drilled.restore_time.as_secs_f64(), drilled.unsaved_records);
    let mut shown = json!(drilled.checked);
    shown["restore_seconds"] = json!(seconds);
    shown["unsaved_records"] = json!(unsaved);
    shown["changes_lost"] = json!(drilled.changes_lost());
    shown["changes_to_repeat"] = json!(drilled.changes_to_repeat());
    shown["report"] = drilled.stored.json();
    let said = format!(
        "{}\nA node was restored and has committed an entry, after {seconds:.1} s.\n{}\
         A disaster now would also lose the audit records that are not saved yet, with their changes: {unsaved}\n{}",
        text(&shown),
        drilled.stored.changes(false),
        drilled.live.all_changes()
    );
    session.output.print(|| said, || shown)
}
