//! No procedure loses a share (P2). Whatever the people did, each custodian who has confirmed a share that is still needed has its file,
//! and an identity that opens it. Needed are the set that unseals now, the set of a handover, the set of the newest backup, and the
//! latest set that each planned repository has had a backup for.

use super::broken;
use crate::world::folders::Folders;
use conclave_checker::invariants::Violation;
use conclave_core::custody::OldSet;
use conclave_core::{PlaceId, PrincipalName, SetId, State};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct NeededShares {
    /// The last set that had a confirmed backup while it unsealed. A backup outside the planned repositories that is confirmed only
    /// after a handover comes too late to stop a custodian.
    backed_up: Option<SetId>,
    /// For each planned repository, the latest set. A lost mount or a rollback does not take it back.
    planned: BTreeMap<PlaceId, SetId>,
}

impl NeededShares {
    pub(crate) fn check(&mut self, state: &State, folders: &Folders) -> Result<(), Violation> {
        let has = |name: &PrincipalName, set: SetId, needed_by: &str| {
            if folders.share_of(name.as_str(), set.as_bytes()).is_some() {
                return Ok(());
            }
            let detail =
                format!("{name} cannot open a share of the set {set}, which {needed_by} needs");
            Err(broken("needed_shares_are_kept", "P2", detail))
        };
        let succession = state.custodians().succession();
        let drawn = succession
            .handover
            .as_ref()
            .and_then(|handover| handover.drawn.as_ref());
        let sets = [
            (state.custody(), "an unseal"),
            (drawn.map(|drawn| &drawn.custody), "the handover"),
        ];
        for (custody, needed_by) in sets {
            let Some(custody) = custody else { continue };
            for custodian in custody
                .custodians
                .iter()
                .filter(|custodian| custodian.confirmed)
            {
                has(&custodian.name, custody.set, needed_by)?;
            }
        }
        let newest = succession.backup.map(|backup| backup.set);
        if newest == state.custody().map(|custody| custody.set) {
            self.backed_up = newest;
        }
        let needed = newest.filter(|_| newest == self.backed_up);
        for old in succession
            .old_sets
            .iter()
            .filter(|old| Some(old.set) == needed)
        {
            for name in old.discarded.keys() {
                has(name, old.set, "the newest backup")?;
            }
        }
        self.follow_planned(state);
        let is_planned = |old: &&OldSet| self.planned.values().any(|set| *set == old.set);
        for old in succession.old_sets.iter().filter(is_planned) {
            for name in old.discarded.keys() {
                has(name, old.set, "a planned repository")?;
            }
        }
        Ok(())
    }

    fn follow_planned(&mut self, state: &State) {
        let (planned, old_sets) = (
            state.places().jobs().planned(),
            &state.custodians().succession().old_sets,
        );
        self.planned.retain(|id, _| planned.contains_key(id));
        for (id, repository) in planned {
            if let Some(newest) = repository.look.newest {
                let latest = self.planned.entry(*id).or_insert(newest.set);
                *latest = std::cmp::max_by_key(*latest, newest.set, |set| {
                    let index = old_sets.iter().position(|old| old.set == *set);
                    index.unwrap_or(old_sets.len())
                });
            }
        }
    }
}
