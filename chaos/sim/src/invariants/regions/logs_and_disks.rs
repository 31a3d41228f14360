//! Judges the logs, the states and the disks at the end of a run with regions.

use crate::invariants::broken;
use crate::world::machine::{Machine, state_rows};
use crate::world::regions::keys::DESTROYED;
use crate::world::regions::{HOME, STANDBY, Site, World};
use conclave_checker::invariants::Violation;
use conclave_core::audit::details::RegionRoot;
use conclave_core::{
    AuditOperation, AuditOutcome, AuditRecord, AuditSequence, AuditTree, KeyName, State,
};
use conclave_crypto::succession::verify_checkpoint;
use prost::Message as _;
use std::collections::BTreeSet;

/// Whether each node of home has a root that covers all records of the region.
pub(crate) fn is_root_current(world: &World, region: usize) -> bool {
    let site = &world.sites[region];
    let length = |machine: &Machine| {
        machine
            .replica()
            .map(|it| it.with_state(|state| state.audit().size()))
    };
    let covers = |state: &State| {
        let mut links = state.regions().links().iter();
        let recorded = links
            .find(|(name, _)| name.as_str() == site.name)
            .map(|(_, it)| it.recorded.0);
        site.machines.iter().all(|it| length(it) == recorded)
    };
    world.sites[HOME]
        .machines
        .iter()
        .all(|it| it.replica().is_some_and(|it| it.with_state(covers)))
}

/// The material of the key that will be destroyed, as each region has wrapped it.
pub(crate) fn blobs(world: &World) -> Vec<Vec<u8>> {
    let name = KeyName::new(DESTROYED).expect("our own names are valid");
    let blob = |state: &State| {
        let key = state.keys().get(&name)?;
        Some(key.versions.get(key.info.primary)?.wrapped.clone()?.blob)
    };
    let of_site = |site: &Site| {
        site.machines
            .iter()
            .find_map(|it| it.replica()?.with_state(blob))
    };
    world.sites[1..]
        .iter()
        .map(|it| of_site(it).expect("the region has just used the key"))
        .collect()
}

pub(crate) fn check_erased(world: &World, blobs: &[Vec<u8>]) {
    for (site, blob) in world.sites[1..].iter().zip(blobs) {
        if let Some(place) = site.machines.iter().find_map(|it| it.disk.find(blob)) {
            let detail = format!(
                "home has certified a destruction, and {} has the material in {place}",
                site.name
            );
            world.fail("destroyed_is_erased_in_regions", "P6", detail);
        }
    }
}

/// P5: each use has a record where it was made, and each home's log has only true roots of the regions' logs.
pub(crate) fn check_logs(world: &World) -> Result<(), Violation> {
    let logs: Vec<_> = world.sites.iter().map(leaves).collect();
    let records = |site: usize| {
        logs[site]
            .iter()
            .map(|it| AuditRecord::decode(it.as_slice()).expect("a node wrote it"))
    };
    let roots = [HOME, STANDBY].map(|home| {
        let is_root = |it: &AuditRecord| it.known_operation() == Ok(AuditOperation::RegionRoot);
        let roots = records(home).filter(is_root);
        let roots = roots.filter_map(|it| it.read().ok());
        roots.collect::<Vec<RegionRoot>>()
    });
    for (place, site) in world.sites.iter().enumerate() {
        let allowed = records(place).filter(|it| it.outcome() == AuditOutcome::Allowed);
        let ids: BTreeSet<_> = allowed.map(|it| it.request_id).collect();
        if let Some((_, id)) = world
            .notes
            .lock()
            .uses
            .iter()
            .find(|(at, id)| *at == place && !ids.contains(id.as_slice()))
        {
            return uncovered(format!(
                "use {} has no record in {}",
                hex::encode(id),
                site.name
            ));
        }
        let covered = check_roots(site, &logs[place], &roots[HOME])?;
        check_roots(site, &logs[place], &roots[STANDBY])?;
        if place != HOME && covered < logs[place].len() as u64 {
            return uncovered(format!(
                "no root at home covers the last records of {}",
                site.name
            ));
        }
    }
    world.machines().try_for_each(check_rows)
}

/// Returns how many of the site's records the roots cover.
fn check_roots(site: &Site, log: &[Vec<u8>], roots: &[RegionRoot]) -> Result<u64, Violation> {
    let (mut tree, mut leaves) = (AuditTree::default(), log.iter());
    for root in roots.iter().filter(|it| it.region == site.name) {
        while let Some(leaf) = (tree.size() < root.records)
            .then(|| leaves.next())
            .flatten()
        {
            tree.append(leaf);
        }
        if verify_checkpoint(&root.verifier_key, &root.checkpoint) != Ok((tree.size(), tree.root()))
        {
            return uncovered(format!(
                "a home has a root of {} records that {} lacks",
                root.records, site.name
            ));
        }
    }
    Ok(tree.size())
}

fn uncovered<T>(detail: String) -> Result<T, Violation> {
    Err(broken("one_trail_covers_regions", "P5", detail))
}

pub(crate) fn leaves(site: &Site) -> Vec<Vec<u8>> {
    let replicas = site.machines.iter().filter_map(Machine::replica);
    let logs = replicas.filter_map(|it| it.audit_records(AuditSequence(0), usize::MAX).ok());
    let longest = logs.max_by_key(Vec::len).unwrap_or_default();
    longest.into_iter().map(|(_, leaf)| leaf).collect()
}

fn check_rows(machine: &Machine) -> Result<(), Violation> {
    let loaded = State::load(state_rows(machine));
    if machine
        .replica()
        .is_some_and(|it| it.with_state(|state| loaded.as_ref() == Ok(state)))
    {
        return Ok(());
    }
    let detail = format!(
        "node {} would load another state: {:?}",
        machine.id,
        loaded.err()
    );
    Err(broken("states_load_as_saved", "P2", detail))
}
