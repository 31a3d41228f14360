//! Makes the new data directories from the state of one old node.

use crate::format1::{self, decode, decode_extended};
use crate::keys::Keks;
use crate::old_node::OldNode;
use crate::shares;
use anyhow::{Context as _, Result, ensure};
use conclave_core::{
    Adopted, ClusterId, DataKeyId, Key, KeyId, KeyInfo, KeyName, KeyVersion, LogIndex,
    PrincipalName, RowChange, State, Table, VersionNumber,
};
use conclave_crypto::ShareFile;
use conclave_env::Entropy;
use conclave_env::os::OsEntropy;
use conclave_raft::{Identity, Restoring};
use conclave_server::config::JoinFile;
use conclave_storage::RocksStorage;
use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

/// The audit log goes to the new directories in parts of this many rows, so its length does not count for the memory.
const ROWS_AT_ONCE: usize = 4_096;

/// Returns a report for the operator.
pub(crate) async fn convert(old: OldNode, shares: &[ShareFile], to: &Path) -> Result<String> {
    let entropy: &dyn Entropy = &OsEntropy::new();
    let adopted = read_state(&old, shares, entropy)?;
    let (report, index, members) = (
        report(&old, &adopted)?,
        adopted.index,
        adopted.members.clone(),
    );
    let mut dirs = BTreeMap::new();
    for (id, member) in &members {
        let is_plain = PrincipalName::new(&member.name).is_ok()
            && members.values().filter(|it| it.name == member.name).count() == 1;
        let dir = to.join(if is_plain {
            member.name.clone()
        } else {
            format!("id-{id}")
        });
        DirBuilder::new().mode(0o700).create(&dir)?;
        dirs.insert(*id, (RocksStorage::new(&dir), dir));
    }
    let mut nodes: Vec<_> = dirs
        .values()
        .map(|(storage, _)| Restoring::begin(storage))
        .collect::<Result<_, _>>()?;
    let mut write = |rows: Vec<RowChange>| {
        Ok(nodes
            .iter_mut()
            .try_for_each(|node| node.write(rows.clone()))?)
    };

    let mut state = copy_audit_log(&old, &mut write)?.adopt(adopted)?;
    state
        .take_changes()
        .chunks(ROWS_AT_ONCE)
        .try_for_each(|rows| write(rows.to_vec()))?;

    // With its own incarnation, the new cluster refuses an old node that somebody starts again.
    let incarnation = ClusterId(entropy.draw());
    for (restoring, (node, (_, dir))) in nodes.into_iter().zip(&dirs) {
        let identity = Identity {
            cluster: incarnation,
            node: *node,
        };
        restoring.finish(&state, index, identity).await?;
        let (cluster, members) = (old.cluster, members.clone());
        JoinFile {
            cluster,
            incarnation,
            is_upgraded: true,
            node: *node,
            members,
        }
        .save_in(dir)?;
    }
    Ok(report)
}

fn read_state(old: &OldNode, shares: &[ShareFile], entropy: &dyn Entropy) -> Result<Adopted> {
    let custody: format1::Custody = decode(&old.row("custody", "custody")?)?;
    let root_key = shares::root_key(shares, old.cluster, &custody)?;
    let (keks, wrapped) = Keks::open(&root_key, old.cluster, &custody, entropy)?;
    drop(root_key);
    let (mut data_keys, mut aliases, mut rules) = (Vec::new(), Vec::new(), Vec::new());
    old.scan("data-keys", |id, row| {
        data_keys.push((
            DataKeyId::from_slice(&id).context("a row has no id")?,
            decode_extended(&row)?,
        ));
        Ok(())
    })?;
    old.scan("aliases", |name, row| {
        aliases.push((
            KeyName::new(str::from_utf8(&name)?)?,
            decode_extended(&row)?,
        ));
        Ok(())
    })?;
    old.scan("grants", |name, _| {
        format1::rule(&name).map(|rule| rules.push(rule))
    })?;
    Ok(Adopted {
        cluster: old.cluster,
        index: LogIndex(old.place.applied.map_or(0, |id| id.index) + 1),
        time: old.meta.time,
        members: old.place.members(),
        custody: custody.with(wrapped),
        keys: read_keys(old, &keks, entropy)?,
        data_keys,
        aliases,
        rules,
    })
}

fn read_keys(old: &OldNode, keks: &Keks, entropy: &dyn Entropy) -> Result<Vec<Key>> {
    let mut versions: BTreeMap<KeyId, Vec<(VersionNumber, KeyVersion)>> = BTreeMap::new();
    old.scan("versions", |name, row| {
        let (id, number) = version_of(&name)?;
        versions
            .entry(id)
            .or_insert_with(|| Vec::with_capacity(1))
            .push((number, decode_extended(&row)?));
        Ok(())
    })?;
    old.scan("usage", |name, row| {
        let (id, number) = version_of(&name)?;
        let found = versions
            .get_mut(&id)
            .and_then(|all| all.iter_mut().find(|(it, _)| *it == number));
        found
            .context("a row counts the uses of no version")?
            .1
            .usage = decode_extended(&row)?;
        Ok(())
    })?;
    let mut read = Vec::new();
    old.scan("keys", |_, row| {
        let info = KeyInfo::from(decode::<format1::KeyInfo>(&row)?);
        let mut versions = versions.remove(&info.id).unwrap_or_default();
        for (number, version) in &mut versions {
            let done = keks.rewrap(&info, *number, version, entropy);
            done.with_context(|| format!("version {number} of key {} does not open: leave out the node that has applied the most", info.name))?;
        }
        read.push(Key { info, versions: versions.into_iter().collect() });
        Ok(())
    })?;
    ensure!(versions.is_empty(), "the state has versions without a key");
    Ok(read)
}

fn version_of(name: &[u8]) -> Result<(KeyId, VersionNumber)> {
    let (id, number) = name.split_first_chunk().context("a row names no version")?;
    Ok((
        KeyId(*id),
        VersionNumber(u32::from_be_bytes(number.try_into()?)),
    ))
}

/// The new log continues the old one, so old checkpoints and proofs stay valid. Returns a state that has only this log.
fn copy_audit_log(
    old: &OldNode,
    write: &mut dyn FnMut(Vec<RowChange>) -> Result<()>,
) -> Result<State> {
    let (mut state, mut history) = (State::new(), Vec::new());
    old.scan("audit", |_, leaf| {
        if state
            .adopt_leaf(&leaf)
            .0
            .is_multiple_of(ROWS_AT_ONCE as u64)
        {
            write(state.take_changes())?;
        }
        Ok(())
    })?;
    write(state.take_changes())?;
    ensure!(
        *state.audit() == old.meta.audit,
        "the audit records do not have the root that the state names"
    );
    old.scan("history", |key, value| {
        history.push(RowChange {
            table: Table::History,
            key,
            value: Some(value),
        });
        if history.len() < ROWS_AT_ONCE {
            Ok(())
        } else {
            write(std::mem::take(&mut history))
        }
    })?;
    write(history)?;
    Ok(state)
}

fn report(old: &OldNode, new: &Adopted) -> Result<String> {
    let mut import_jobs = 0;
    old.scan("imports", |_, _| {
        import_jobs += 1;
        Ok(())
    })?;
    let versions = new.keys.iter().flat_map(|key| key.versions.iter()).count();
    let names: Vec<_> = new
        .members
        .values()
        .map(|member| member.name.as_str())
        .collect();
    let lines = [
        ("cluster", new.cluster.to_string()),
        ("nodes", names.join(", ")),
        (
            "keys",
            format!("{}, with {versions} versions", new.keys.len()),
        ),
        ("data keys", new.data_keys.len().to_string()),
        ("aliases", new.aliases.len().to_string()),
        (
            "grants",
            format!("{}, which are rules now", new.rules.len()),
        ),
        (
            "import jobs",
            format!("{import_jobs}, which do not come over"),
        ),
        ("audit records", old.meta.audit.size().to_string()),
        ("audit root", hex::encode(old.meta.audit.root())),
    ];
    Ok(lines
        .map(|(name, value)| format!("{:<15}{value}\n", format!("{name}:")))
        .concat())
}
