//! Takes a backup of a site, and restores the site on the spare machine.

use super::ceremony::unseal;
use super::cluster::Cluster;
use crate::invariants::regions::logs_and_disks;
use crate::workloads::backups::{pieces, read_backup};
use crate::world::hosts::{api, host, peer};
use crate::world::machine::Machine;
use crate::world::regions::World;
use anyhow::{Context as _, Result, ensure};
use conclave_backup::{Trust, pieces_of_entries};
use conclave_client::v1;
use conclave_core::AuditSequence;
use conclave_core::members::Member;
use conclave_env::Clock as _;
use conclave_mem::{MemEntropy, MemStorage};
use conclave_server::restore::{Origin, Restore};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_millis(100);
const BACKUP_MAX: Duration = Duration::from_secs(10);

pub(super) async fn take_backup(world: &World, site: usize) -> Vec<v1::BackupPiece> {
    let admin = Cluster::of(world, site).client(world, "admin");
    loop {
        if let Ok(Some(backup)) = timeout(BACKUP_MAX, read_backup(&admin, None)).await {
            return backup;
        }
        sleep(PAUSE).await;
    }
}

/// Nobody may use the site any more. The restore gets only so many of its audit records. With `is_twice`, the restored node is
/// lost, too, and its disk is the origin of a second restore.
pub(super) async fn lose_and_restore(
    world: &World,
    place: usize,
    (backup, records): (&[v1::BackupPiece], usize),
    is_twice: bool,
) -> Result<()> {
    let (site, spare) = (&world.sites[place], &world.spare);
    let mut leaves = logs_and_disks::leaves(site);
    leaves.truncate(records);
    let trust = trust_in(&site.machines, &leaves).context("no node can sign")?;
    {
        let mut notes = world.notes.lock();
        (notes.lost, notes.restored) = (Some(place), Some(place));
    }
    // The invariants overlook a site while its log is shorter than it was.
    world.roles.lock().records[place] = leaves.len() as u64;
    let entries = (0..)
        .zip(leaves.clone())
        .map(|(sequence, leaf)| v1::AuditEntry {
            sequence,
            leaf,
            ..Default::default()
        });
    let restore_from = |origin, records| Restore {
        origin,
        records,
        sources: Vec::new(),
        archive: None,
        now: spare.clock.now(),
        trust: trust.clone(),
        cluster: Some(site.cluster),
        first: Member {
            name: host(spare.id),
            api: api(spare.id),
            peer: peer(spare.id),
            ..Member::default()
        },
        until: None,
        accepts_loss: true,
        trusts_records: false,
        plan: None,
    };
    let records = vec![pieces(&pieces_of_entries(entries.collect()))];
    let mut restore = restore_from(Origin::Backup(pieces(backup)), records);
    let entropy = MemEntropy::new(world.plan.seed);
    if is_twice {
        let disk = MemStorage::new();
        restore.run(&disk, &entropy).await?;
        let survivor = Origin::Survivor {
            storage: Box::new(disk),
            only_committed: false,
        };
        restore = restore_from(survivor, Vec::new());
    }
    let (join_file, _) = restore.run(&spare.disk, &entropy).await?;
    spare.join(&world.plan, &join_file.to_text());
    spare.let_be_alone();
    unseal(world, &Cluster::of(world, place)).await;
    let log = spare
        .replica()
        .context("it runs")?
        .audit_records(AuditSequence(0), leaves.len())?;
    ensure!(
        log.iter().map(|(_, it)| it).eq(&leaves),
        "the log does not begin with the lost one"
    );
    Ok(())
}

/// What the operator has kept: the verifier keys, and a checkpoint of the whole log.
fn trust_in(machines: &[Machine], leaves: &[Vec<u8>]) -> Option<Trust> {
    let mut log = conclave_core::AuditTree::default();
    for leaf in leaves {
        log.append(leaf);
    }
    let node = machines.iter().find(|it| it.is_unsealed())?;
    let key = node
        .replica()?
        .with_state(|it| it.custodians().audit_keys())?;
    let mut trust = Trust::new(&key).ok()?;
    let checkpoint = node
        .context()?
        .seal
        .keys()
        .ok()?
        .checkpoint(log.size(), &log.root());
    trust.add_checkpoint(&checkpoint).ok()?;
    Some(trust)
}
