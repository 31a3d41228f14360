//! [`Reading`]: the backup to restore with its later records, as the first new node will read them.

use super::Restore;
use crate::backup::identity::Opener;
use crate::plan::absolute;
use crate::{Error, text};
use conclave_backup::{
    Replay, Report, Selection, Source, Trust, Verified, Wanted, read_checkpoint,
};
use conclave_core::audit::Replayed;
use conclave_core::members::Seat;
use conclave_core::{NodeId, SetId, TimeMs};
use conclave_pki::{NodeHsm, RestoreSource};
use std::collections::BTreeMap;
use toml::Table;

pub(super) struct Reading {
    pub(super) replay: Replay,
    pub(super) report: Report,
    pub(super) source: RestoreSource,
    pub(super) file: String,
    pub(super) repository_end: Option<u64>,
    pub(super) taken_at: TimeMs,
    /// Of the node that took the backup. Empty for a backup from below level 4.
    pub(super) settings: String,
    /// Whether the cluster has encrypted this repository for its custodians.
    pub(super) is_protected: bool,
}

impl Restore {
    /// Returns the URL or the whole path of the repository.
    pub(super) fn location(&self) -> String {
        if self.from.contains("://") {
            return self.from.clone();
        }
        absolute(self.from.as_ref()).display().to_string()
    }
}

impl Reading {
    /// Verifies the backup, and replays the later records.
    pub(super) fn of(restore: &Restore, opener: &Opener, now: TimeMs) -> Result<Self, Error> {
        let location = restore.location();
        let wanted = Wanted {
            location: Some(&location),
            records: &[],
            identity: opener.identity.clone(),
            until: restore.until,
            undo: restore.undo.as_deref(),
        };
        let mut selection = Selection::find(&wanted, Trust::new(&opener.verifier_key)?)?;
        let checkpoints = restore.checkpoints.iter().map(|path| read_checkpoint(path));
        let checkpoints = checkpoints.collect::<Result<Vec<_>, _>>()?;
        for checkpoint in &checkpoints {
            selection.add_checkpoint(checkpoint)?;
        }
        let (trust, until) = (selection.trust, selection.until);
        let source = selection.backup.expect("a location was wanted");
        let sink = &mut |_| Ok(());
        let verified = Verified::backup(source.pieces(), &trust, sink);
        let verified = verified.map_err(|why| source.with_last_good(why, &trust))?;
        let (taken_at, settings) = (verified.state.time(), verified.settings.clone());
        let mut replay = Replay::new(verified, trust, now);
        if let Some(record) = until {
            replay.stop_changes_at(record)?;
        }
        replay.read_later(Vec::new(), std::slice::from_ref(&source), sink)?;
        let report = replay.report();
        if until.is_some_and(|record| record >= replay.size()) {
            return Err(Error::NothingDone {
                problem: format!(
                    "the repository has only the first {} records",
                    replay.size()
                ),
                remedy: "check the number. If the old cluster still runs, take a backup into this repository first",
            });
        }
        let identities = opener.for_node(&source, replay.state())?;
        Ok(Self {
            source: RestoreSource {
                place: location,
                verifier_key: opener.verifier_key.clone(),
                identities: identities.text().unwrap_or_default().to_owned(),
                checkpoints,
                until,
                records: replay.size(),
                losses: report.known_losses(),
            },
            file: source.place(),
            repository_end: end_of(&source),
            is_protected: source.has_identity_files(),
            replay,
            report,
            taken_at,
            settings,
        })
    }

    pub(super) fn seats(&self) -> &BTreeMap<NodeId, Seat> {
        self.replay.state().members().seats()
    }

    /// Returns the set of shares that unseals the restored cluster.
    pub(super) fn set(&self) -> Option<SetId> {
        self.replay.state().custody().map(|custody| custody.set)
    }

    /// Says in one line what this restore loses.
    pub(super) fn loss(&self) -> String {
        let report = &self.report;
        format!(
            "all that happened after {}. Before that, lost changes: {}, changes to repeat: {}, missing records: {}",
            text::time_ms(report.end().1.0),
            report.count(Replayed::Lost),
            report.count(Replayed::ToRepeat) + report.count(Replayed::LeftOut),
            report.missing_records(),
        )
    }

    /// Returns the HSM of the node that took the backup.
    pub(super) fn hsm(&self) -> Option<NodeHsm> {
        let all = self.sections();
        let text = |name| all.get("hsm")?.get(name)?.as_str();
        Some(match text("kind")? {
            "software" => NodeHsm::Software,
            _ => NodeHsm::Pkcs11 {
                module: text("module")?.into(),
                token: text("token")?.to_owned(),
                auto_unseal: text("residency") == Some("token"),
            },
        })
    }

    /// Says which ports the new nodes open, and which settings they cannot take over.
    pub(super) fn listeners(&self) -> String {
        let all = self.sections();
        let port = |name: &str| {
            let listen = all.get(name)?.get("listen")?.as_str()?;
            Some(format!("[{name}] at port {}", listen.rsplit(':').next()?))
        };
        let ports = ["web", "kmip"].into_iter().filter_map(port);
        let ports = ["the API".to_owned()].into_iter().chain(ports);
        let lacking = [
            all.get("console").map(|_| "[console]"),
            all.get("web")
                .and_then(|web| web.get("certificates"))
                .map(|_| "web.certificates"),
        ];
        let why = " needs files of the old machines, so node.toml gets it as a comment";
        let lacking = (lacking.into_iter().flatten()).flat_map(|name| [". ", name, why]);
        ports.collect::<Vec<_>>().join(", ") + &lacking.collect::<String>()
    }

    fn sections(&self) -> Table {
        toml::from_str(&self.settings).unwrap_or_default()
    }
}

/// Returns the size of the audit log by the names in the repository.
pub(super) fn end_of(source: &Source) -> Option<u64> {
    let listing = source.listing();
    listing.end_after(listing.newest()?, u64::MAX)
}
