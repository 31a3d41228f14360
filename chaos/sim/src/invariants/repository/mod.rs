//! What must hold of the repository of the backup jobs. It is judged from the bytes of the store and from the people's files, and never from
//! what a job reports.

mod erased_was_clean;
mod good_status_restores;
mod mistakes_can_be_undone;

use super::broken;
use super::watch::ledger::Ledger;
use crate::world::shared::Shared;
use crate::world::store::{Shelf, State as Store};
use anyhow::Result;
use conclave_checker::invariants::Violation;
use conclave_client::v1::BackupPiece;
use erased_was_clean::ErasedWasClean;
use good_status_restores::GoodStatusRestores;
use mistakes_can_be_undone::MistakesCanBeUndone;
use std::time::Duration;

/// Nobody can know of a change in the store before a job has looked again. This is the time for its look and its report.
const LOOK_DELAY: Duration = Duration::from_secs(60);

pub(crate) struct Repository {
    shelf: Shelf,
    status: GoodStatusRestores,
    erased: ErasedWasClean,
    mistakes: MistakesCanBeUndone,
}

/// What the checks look at.
struct View<'a> {
    shared: &'a Shared,
    ledger: &'a Ledger,
    store: &'a Store,
    shelf: &'a mut Shelf,
}

impl Repository {
    pub(crate) fn new(shelf: Shelf) -> Self {
        Self {
            shelf,
            status: GoodStatusRestores::default(),
            erased: ErasedWasClean::default(),
            mistakes: MistakesCanBeUndone::default(),
        }
    }

    /// Runs after each step. Most checks run only when a new second has begun.
    pub(crate) fn check(
        &mut self,
        shared: &Shared,
        ledger: &Ledger,
        is_new_second: bool,
    ) -> Result<(), Violation> {
        let store = &*shared.store.lock();
        if let Some(trespass) = store.trespass.clone() {
            return Err(broken("jobs_keep_to_their_repository", "P8", trespass));
        }
        let view = &mut View {
            shared,
            ledger,
            store,
            shelf: &mut self.shelf,
        };
        self.mistakes.note_new(view);
        let sighting = shared.all_right.lock().take();
        // A node that lags behind speaks of an earlier state.
        if let Some(sighting) = sighting.filter(|seen| seen.applied + 1 == ledger.count()) {
            shared.count("status all right");
            self.status.check(view, sighting.now)?;
            self.erased.check_still_clean(view)?;
        }
        if is_new_second {
            self.erased.check(view)?;
            self.mistakes.check(view)?;
        }
        Ok(())
    }

    /// Each backup that the cluster's jobs have stored, also if it is gone now.
    pub(crate) fn taken(
        &mut self,
        shared: &Shared,
        ledger: &Ledger,
    ) -> Result<Vec<Vec<BackupPiece>>> {
        let (store, identity) = (shared.store.lock(), shared.folders.identity_in_safe());
        let read = |bytes: &std::sync::Arc<[u8]>| {
            let opener = (ledger.committed(), identity.clone());
            let pieces = self.shelf.read(&store.volume, opener, bytes)?;
            Ok(pieces.collect::<Result<_, _>>()?)
        };
        store.taken.iter().map(read).collect()
    }
}
