//! Looks into the sites of a pair after every step: at most one is home, and it has all that was acknowledged.

use crate::invariants::broken;
use crate::world::machine::Machine;
use crate::world::regions::keys::REWRAPPED;
use crate::world::regions::{STANDBY, World, other};
use crate::world::trace::describe;
use conclave_checker::invariants::Violation;
use conclave_core::regions::Home;
use conclave_core::{
    AuditOperation as Op, AuditRecord, AuditSequence, Feature, Key, KeyName, KeyState, State,
};
use conclave_raft::Replica;
use prost::Message as _;
use std::time::Duration;

pub(crate) fn check(world: &World, at: Duration) -> Result<(), Violation> {
    world.roles.lock().have_changed = false;
    for (place, site) in world.sites.iter().enumerate() {
        let known = world.roles.lock().records[place];
        let Some((records, replica)) = newest(world.machines_of(place)).filter(|it| it.0 >= known)
        else {
            continue;
        };
        world.roles.lock().records[place] = records;
        if records > known {
            trace_changes(world, at, site.name, (&replica, known));
        }
        if place <= STANDBY {
            replica.with_state(|state| check_site(world, place, state))?;
            replica.with_state(|state| check_return(world, place, state))?;
            replica.with_state(|state| check_data_keys(site.name, state))?;
        }
    }
    let roles = world.roles.lock();
    if roles.is_home == [true; 2] && !roles.may_have_two_homes {
        let [new, old] = [roles.home, other(roles.home)].map(|it| world.sites[it].name);
        let detail = format!("{new} has become home, although {old} has not stepped down");
        return Err(broken("pairs_have_one_home", "P1", detail));
    }
    Ok(())
}

/// Whether a node of a former home knows that it has lost its keyrings.
pub(crate) fn has_heard_of_takeover(machine: &Machine) -> bool {
    let has_heard = |state: &State| {
        let regions = state.regions();
        regions.fence().is_some() || regions.home().is_some_and(Home::keeps_keys_of_another)
    };
    machine.replica().is_some_and(|it| it.with_state(has_heard))
}

/// Writes into the trace what each site has committed about its links.
pub(crate) fn trace_links(world: &World, at: Duration) {
    for (place, site) in world.sites.iter().enumerate() {
        let line = |text: String| world.trace.line(at, &format!("{} {text}", site.name));
        let trace = |state: &State| {
            let regions = state.regions();
            if let Some(home) = regions.home() {
                let partner = regions.partner();
                let partner = partner.map(|it| (it.epoch, it.handover.is_some()));
                line(format!(
                    "knows cluster {}: is home {}, epoch and handover {partner:?}, copies {:?}",
                    home.cluster, home.has_taken_over, home.keyrings
                ));
            }
            for (name, link) in regions.links() {
                line(format!("links {name}: {:?} {:?}", link.state, link.shares));
            }
            if let Some(fence) = regions.fence() {
                line(format!("is fenced for {:?}", fence.keyrings));
            }
        };
        if let Some((_, replica)) = newest(world.machines_of(place)) {
            replica.with_state(trace);
        }
    }
}

fn check_site(world: &World, site: usize, state: &State) -> Result<(), Violation> {
    let mut roles = world.roles.lock();
    if roles.note_role(site, state) && !roles.may_have_two_homes {
        world.count("switchover");
    }
    let owed = std::mem::take(&mut roles.owed[site]);
    let Some((key, why)) = owed.iter().find(|it| state.keys().get(&it.0).is_none()) else {
        return Ok(());
    };
    let ((invariant, reason), name) = (why.words(), world.sites[site].name);
    let detail = format!("{name} {reason}, and lacks key {key}, whose creation was acknowledged");
    Err(broken(invariant, "P2", detail))
}

/// Home may be lost in any moment of a return.
fn check_return(world: &World, site: usize, state: &State) -> Result<(), Violation> {
    let brought = &mut world.roles.lock().brought[site];
    let is_returning = |home: &&Home| {
        let is_copying = |name| home.keyrings.get(name).is_none_or(|it| !it.is_complete());
        let is_standby = !home.has_taken_over && home.later.partner.is_some();
        is_standby && (home.keeps_keys_of_another() || home.leased().any(is_copying))
    };
    let home = state.regions().home().filter(is_returning);
    let Some(home) = home.filter(|_| state.has(Feature::Merges)) else {
        brought.clear();
        return Ok(());
    };
    if home.keeps_keys_of_another() {
        let has_material = |key: &&Key| key.versions.iter().any(|(_, it)| it.wrapped.is_some());
        let keys = state.keys().list("", None).filter(has_material);
        *brought = keys.map(|it| (it.info.id, it.info.name.clone())).collect();
    }
    let mut shared = brought.iter().filter(|it| home.is_leased(&it.1.keyring()));
    let Some((_, key)) = shared.find(|it| state.keys().by_id(it.0).is_none()) else {
        return Ok(());
    };
    let name = world.sites[site].name;
    let detail = format!("{name} has erased key {key} before it has home's copy");
    Err(broken("returns_leave_two_copies", "P2", detail))
}

/// Home may also be lost while its standby catches up.
fn check_data_keys(site: &str, state: &State) -> Result<(), Violation> {
    let (keys, name) = (state.keys(), KeyName::new(REWRAPPED));
    let Some(key) = keys.get(&name.expect("our own names are valid")) else {
        return Ok(());
    };
    for (number, version) in key.versions.iter() {
        let count = keys.data_key_count(key.info.id, number);
        if count > 0 && matches!(version.state, KeyState::Deactivated | KeyState::Destroyed) {
            let detail = format!(
                "{site} has {count} data keys under version {number}, which is {}",
                version.state
            );
            return Err(broken("standbys_keep_data_keys_readable", "P2", detail));
        }
    }
    Ok(())
}

/// The replica with the longest audit log, and the length of this log.
fn newest(machines: &[Machine]) -> Option<(u64, Replica)> {
    let replicas = machines.iter().filter_map(Machine::replica);
    let measured = replicas.map(|it| (it.with_state(|state| state.audit().size()), it));
    measured.max_by_key(|it| it.0)
}

fn trace_changes(world: &World, at: Duration, site: &str, (replica, from): (&Replica, u64)) {
    let leaves = replica.audit_records(AuditSequence(from), usize::MAX);
    for (_, leaf) in leaves.unwrap_or_default() {
        let record = AuditRecord::decode(leaf.as_slice()).expect("a node wrote it");
        let is_routine = |it: Op| [Op::Encrypt, Op::Decrypt, Op::RegionRoot].contains(&it);
        if !record.known_operation().is_ok_and(is_routine) {
            let line = format!("{site}: {}", describe(&record));
            world.trace.line(at, &line);
        }
    }
}
