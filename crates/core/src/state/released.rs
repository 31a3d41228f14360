//! Compares the types of commands, outcomes and rows with those of each release (docs/start/compatibility.md). A node of a release must
//! be able to read everything that this version writes at the release's level, and the other way round.

mod probe;

use super::rows::Meta;
use crate::access::{Account, KeySet, Meter};
use crate::access::{Login, Row};
use crate::audit::Archived;
use crate::clouds::TargetStatus;
use crate::clouds::{CloudCopy, CloudTarget, ObservedKey};
use crate::custody::{Custody, Succession};
use crate::keys::{Alias, DataKey, ImportJob, KeyInfo, KeyVersion, Usage};
use crate::members::Members;
use crate::merge::{BaseRow, Split};
use crate::places::{BackupJobs, Exported};
use crate::proposal::Proposal;
use crate::protection::{CustodianRequest, Decided, Ending, Periods};
use crate::regions::{Fence, Home};
use crate::requests::Remembered;
use crate::rules::Rule;
use crate::uses::{AppliedBatch, Incarnations};
use crate::{Command, Level, Outcome, Table};
use probe::{Probe, probes};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The lines of variants and fields that only outcomes and rows have, and that no release has. `Command::since` cannot guard them.
/// So add a line here only after you have made `apply` check `State::level` before it writes the new thing.
const GUARDED_IN_APPLY: &[&str] = &[];

/// Relative to the package, where tests run.
const RELEASES: &str = "../../chaos/releases";

type Lines = BTreeSet<String>;

/// The probes of what `apply` makes.
fn outputs() -> Vec<Probe<()>> {
    assert_eq!(
        Table::ALL.len(),
        21,
        "add the rows of the new table to the list below"
    );
    macro_rules! all {
        ($($type:ty),+) => { [$(without_values(probes::<$type>())),+].into_iter().flatten().collect() };
    }
    all! {
        Outcome, Account, Alias, AppliedBatch, Archived, CloudCopy, CloudTarget, Custody, DataKey, ImportJob, Incarnations, KeyInfo,
        KeySet, KeyVersion, Login, Members, Meta, Meter, Proposal, Remembered, Row, Rule, ObservedKey, Succession, TargetStatus, Usage,
        BackupJobs, BaseRow, CustodianRequest, Decided, Ending, Exported, Fence, Home, Periods, Split
    }
}

fn without_values<T>(probes: Vec<Probe<T>>) -> Vec<Probe<()>> {
    let without = |it: Probe<T>| Probe {
        lines: it.lines,
        refusal: it.refusal,
        value: it.value.map(drop),
    };
    probes.into_iter().map(without).collect()
}

impl<T> Probe<T> {
    /// The line of the sample, if the type refuses it.
    fn refused(&self) -> Option<&String> {
        self.refusal.as_ref().filter(|_| self.value.is_none())
    }

    /// The first thing in this value that the release does not know.
    fn news(&self, released: &Lines) -> Option<&String> {
        let accepted = self.refusal.as_ref().filter(|_| self.value.is_some());
        let unknown = self.lines.iter().find(|it| !released.contains(*it));
        unknown.or(accepted.filter(|it| released.contains(*it)))
    }
}

fn listing<T>(probes: &[Probe<T>]) -> Lines {
    let lines = probes
        .iter()
        .flat_map(|it| it.lines.iter().chain(it.refused()));
    lines.cloned().collect()
}

/// What the release could read, and this version cannot.
fn lost<T>(probes: &[Probe<T>], released: &Lines) -> Lines {
    let known = probes.iter().filter(|it| it.news(released).is_none());
    let refused = known.filter_map(Probe::refused);
    refused
        .filter(|it| !released.contains(*it))
        .cloned()
        .collect()
}

/// What the release cannot read, and a command can bring into the log at the release's level.
fn unguarded(commands: &[Probe<Command>], released: &Lines, level: Level) -> Lines {
    let old = commands.iter().filter(|it| it.news(released).is_none());
    // A new field with its default value has no bytes.
    let old: BTreeSet<_> = old
        .filter_map(|it| Some(it.value.as_ref()?.encode()))
        .collect();
    let is_unguarded = |it: &Command| it.since() <= level && !old.contains(&it.encode());
    let found = commands
        .iter()
        .filter(|it| it.value.as_ref().is_some_and(is_unguarded));
    found.filter_map(|it| it.news(released)).cloned().collect()
}

fn read(file: &Path) -> (Level, Lines) {
    let text = fs::read_to_string(file).expect("a release has this file");
    let mut lines = text.lines().filter(|it| !it.starts_with('#'));
    let level = lines
        .next()
        .and_then(|it| it.strip_prefix("level ")?.parse().ok());
    let level = level
        .and_then(Level::new)
        .expect("the first line has the level");
    (level, lines.map(str::to_owned).collect())
}

#[test]
fn released_levels_keep_their_types() {
    let (commands, outputs) = (probes::<Command>(), outputs());
    let (of_commands, of_outputs) = (listing(&commands), listing(&outputs));
    let present = &of_commands | &of_outputs;
    if let Some(folder) = std::env::var_os("CONCLAVE_FREEZE_INTO") {
        let lines = Vec::from_iter(present).join("\n");
        let text = format!("level {}\n{lines}\n", Level::NEWEST);
        return fs::write(Path::new(&folder).join("types.txt"), text).expect("the folder exists");
    }
    let folders = fs::read_dir(RELEASES).expect("the checkout has releases");
    let files = folders.map(|it| it.expect("an entry").path().join("types.txt"));
    let files: Vec<_> = files.filter(|it| it.exists()).collect();
    assert!(!files.is_empty(), "{RELEASES} has no release");
    let newest = files.iter().map(|it| read(it).0).max();
    for file in files {
        let ((level, released), file) = (read(&file), file.display());
        let mut gone = &released - &present;
        gone.retain(|it| !it.contains(" refuses "));
        gone.extend(lost(&commands, &released));
        gone.extend(lost(&outputs, &released));
        assert!(
            gone.is_empty(),
            "this version cannot read what level {level} has stored, because these lines of {file} no longer hold: {gone:#?}\n\
             Put them back. Enums grow only at their end, and structs only in their field `later`. If you have only renamed \
             something, rename it in that file, too."
        );
        let next = level.next();
        let found = unguarded(&commands, &released, level);
        assert!(
            found.is_empty(),
            "level {level} is frozen, and its nodes cannot read a command with {found:#?}\n\
             Make `Command::since` return level {next} for such a command (docs/adr/0024)."
        );
        let news = outputs.iter().filter_map(|it| it.news(&released));
        let mut news: BTreeSet<_> = news.filter(|it| !of_commands.contains(*it)).collect();
        news.retain(|it| !GUARDED_IN_APPLY.contains(&it.as_str()) && Some(level) == newest);
        assert!(
            news.is_empty(),
            "level {level} is frozen, and its nodes cannot read an outcome or a row with {news:#?}\n\
             Make `apply` write this only from level {next}, and then add it to GUARDED_IN_APPLY in {}.",
            file!()
        );
    }
}

/// The check above, against the types of today with one line less.
#[test]
fn a_new_variant_field_or_name_needs_a_new_level() {
    let commands = probes::<Command>();
    let present = listing(&commands);
    assert_eq!(unguarded(&commands, &present, Level::NEWEST), Lines::new());
    // Level 2 brought the first two, and `Command::since` knows this.
    for (name, guarded) in [
        (" RemoveMaterial:", true),
        (" life:", true),
        (" Tick:", false),
    ] {
        let mut earlier = present.clone();
        earlier.retain(|it| !it.contains(name));
        assert_eq!(
            unguarded(&commands, &earlier, Level::FIRST).is_empty(),
            guarded,
            "{name}"
        );
        assert!(
            !unguarded(&commands, &earlier, Level::SECOND).is_empty(),
            "{name}"
        );
    }
    let capitals = Lines::from([r#"KeyName refuses "a/A" * 1"#.to_owned()]);
    assert_eq!(
        unguarded(&commands, &(&present | &capitals), Level::SECOND),
        capitals
    );
    let empty = Lines::from([r#"KeyName refuses "" * 1"#.to_owned()]);
    assert_eq!(lost(&commands, &(&present - &empty)), empty);
}
