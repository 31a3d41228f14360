//! The configuration file as it is written, and the rules for its values.

use super::{Hsm, Keys, Log, Member, Raft, Tls, TlsKey};
use conclave_core::{ClusterId, NodeId};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub(super) cluster: FileCluster,
    pub(super) node: FileNode,
    #[serde(default)]
    pub(super) log: Log,
    pub(super) tls: Tls,
    pub(super) hsm: Hsm,
    #[serde(default)]
    pub(super) raft: Raft,
    #[serde(default)]
    pub(super) keys: Keys,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileCluster {
    pub(super) id: String,
    pub(super) admins: Vec<String>,
    pub(super) members: Vec<FileMember>,
    pub(super) raise_level_after_hours: Option<u16>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileMember {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) api: String,
    pub(super) peer: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileNode {
    pub(super) id: u64,
    pub(super) data_dir: PathBuf,
    #[serde(default)]
    pub(super) reflection: bool,
    #[serde(default = "connections_max_default")]
    pub(super) connections_max: usize,
}

fn connections_max_default() -> usize {
    4_096
}

pub(super) fn parse_cluster_id(text: &str) -> Option<ClusterId> {
    ClusterId::from_slice(&hex::decode(text).ok()?)
}

pub(super) fn check_members(listed: Vec<FileMember>) -> Result<BTreeMap<NodeId, Member>, String> {
    let count = listed.len();
    if !(1..=9).contains(&count) || count.is_multiple_of(2) {
        return Err(format!(
            "list an odd number of members, at most 9 ({count} are listed)"
        ));
    }
    let addresses: BTreeSet<_> = listed
        .iter()
        .flat_map(|m| [&m.api, &m.peer])
        .cloned()
        .collect();
    if addresses.len() != count * 2 {
        return Err("every api and peer address must be different".to_owned());
    }
    if let Some(bad) = addresses.iter().find(|address| !is_address(address)) {
        return Err(format!(
            "write each address as host:port: {bad:?} does not have this form"
        ));
    }
    let named = |m: FileMember| {
        (
            NodeId(m.id),
            Member {
                name: m.name,
                api: m.api,
                peer: m.peer,
            },
        )
    };
    let members: BTreeMap<_, _> = listed.into_iter().map(named).collect();
    if members.len() != count || members.contains_key(&NodeId(0)) {
        return Err("each member needs its own id, from 1 up".to_owned());
    }
    Ok(members)
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

pub(super) fn check_raft(raft: &Raft) -> Result<(), String> {
    let timing = raft.heartbeat_ms >= 10
        && raft.election_timeout_min_ms >= raft.heartbeat_ms * 3
        && raft.election_timeout_max_ms > raft.election_timeout_min_ms;
    if !timing {
        return Err(
            "heartbeat_ms must be at least 10, election_timeout_min_ms at least three times \
             heartbeat_ms, and election_timeout_max_ms more than election_timeout_min_ms"
                .to_owned(),
        );
    }
    if raft.snapshot_every_entries < 10 {
        return Err("snapshot_every_entries must be at least 10".to_owned());
    }
    Ok(())
}

pub(super) fn check_tls_key(key: &TlsKey, hsm: &Hsm) -> Result<(), String> {
    let rule = match (key, hsm) {
        (TlsKey::Hsm(label), _) if label.is_empty() => "write the key's label after hsm:",
        (TlsKey::File(_), _) | (TlsKey::Hsm(_), Hsm::Pkcs11 { .. }) => return Ok(()),
        (TlsKey::Hsm(_), Hsm::Software) => {
            "name a file: hsm.kind is software, and the software HSM loses its keys when the node \
             stops"
        }
    };
    Err(rule.to_owned())
}

pub(super) fn locate(hsm: Hsm, base: &Path) -> Hsm {
    match hsm {
        Hsm::Pkcs11 {
            module,
            token,
            pin_file,
            residency,
            import,
        } => {
            let (module, pin_file) = (base.join(module), base.join(pin_file));
            Hsm::Pkcs11 {
                module,
                token,
                pin_file,
                residency,
                import,
            }
        }
        Hsm::Software => Hsm::Software,
    }
}
