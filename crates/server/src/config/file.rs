//! The configuration file as it is written, and the rules for its values.

use super::members::{FileMember, check_members};
use super::{
    Archive, ConfigError, Console, Hsm, JoinFile, Keys, Kmip, Log, Pkcs11, Port, Raft, Tls, TlsKey,
    Traces, Web,
};
use crate::limits::{HSM_KEYS_MIN, HSM_SESSIONS_MAX};
use conclave_core::limits::{LONG_TOKEN_MAX_MS, VOTERS_MAX};
use conclave_core::members::{Member, is_address};
use conclave_core::{ClusterId, NodeId, PrincipalName};
use conclave_input::{locate, toml_error};
use conclave_keystore::limits::LOADED_VERSIONS_MAX;
use conclave_tls::{Proxies, server_name};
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
    #[serde(default)]
    pub(super) proxy: FileProxy,
    pub(super) web: Option<Web>,
    pub(super) kmip: Option<Kmip>,
    pub(super) console: Option<Console>,
    pub(super) metrics: Option<Port>,
    pub(super) traces: Option<Traces>,
    pub(super) archive: Option<Archive>,
}

impl File {
    /// Parses the text, and checks no value. `path` is for errors.
    pub(super) fn parse(text: &str, path: &Path) -> Result<Self, ConfigError> {
        toml::from_str(text).map_err(|error| ConfigError::Parse {
            path: path.to_owned(),
            why: toml_error(text, error.span().map(|span| span.start), error.message()),
        })
    }

    /// An error names the field.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        check_raft(&self.raft).map_err(|rule| ("raft", rule))?;
        check_tls_key(&self.tls.key, &self.hsm).map_err(|rule| ("tls.key", rule))?;
        if let Hsm::Pkcs11(hsm) = &self.hsm {
            for (field, number, min, max) in [
                ("hsm.sessions", hsm.sessions, 1, HSM_SESSIONS_MAX),
                (
                    "hsm.keys_max",
                    hsm.keys_max,
                    HSM_KEYS_MIN,
                    LOADED_VERSIONS_MAX,
                ),
            ] {
                if !(min..=max).contains(&number) {
                    return Err((field, format!("write a number from {min} to {max}")));
                }
            }
        }
        if let Some(web) = &self.web {
            check_token_life(web).map_err(|rule| ("web.vault_token_minutes", rule))?;
        }
        let is_host = |it: &String| {
            server_name(&format!("{it}:1")).is_ok() && (it.starts_with('[') || !it.contains(':'))
        };
        if !self.node.bind.as_ref().is_none_or(is_host) {
            return Err((
                "node.bind",
                "write a host without a port, such as 10.0.0.1, or [::] for all addresses"
                    .to_owned(),
            ));
        }
        let web = self.web.as_ref().map(|it| &it.listen);
        let metrics = self.metrics.as_ref().map(|it| &it.listen);
        let kmip = self.kmip.as_ref().map(|it| &it.listen);
        for (field, address) in [
            ("web.listen", web),
            ("kmip.listen", kmip),
            ("console.listen", self.console.as_ref().map(|it| &it.listen)),
            ("metrics.listen", metrics),
        ] {
            if address.is_some_and(|it| !is_address(it)) {
                return Err((field, "write host:port".to_owned()));
            }
        }
        if self
            .traces
            .as_ref()
            .is_some_and(|it| !is_plain_url(&it.endpoint))
        {
            let rule =
                "write a URL like http://collector:4318, without a password and without a query";
            return Err(("traces.endpoint", rule.to_owned()));
        }
        let is_no_place =
            |it: &str| it.is_empty() || (it.contains(":/") && !it.starts_with("s3://"));
        if self
            .archive
            .as_ref()
            .is_some_and(|it| is_no_place(&it.place))
        {
            return Err((
                "archive.place",
                "name a directory, or s3://BUCKET/PREFIX".to_owned(),
            ));
        }
        Ok(())
    }
}

fn check_token_life(web: &Web) -> Result<(), String> {
    let max = LONG_TOKEN_MAX_MS / 60_000;
    if (1..=max).contains(&web.vault_token_minutes) {
        return Ok(());
    }
    Err(format!("write a number from 1 to {max}, which is a year"))
}

/// The configuration must hold no secret, because logs and `conclave debug bundle` show it.
fn is_plain_url(text: &str) -> bool {
    let url = text.parse::<http::Uri>();
    !text.contains(['@', '?', '#'])
        && url.is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https")))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileCluster {
    pub(super) id: String,
    #[serde(default)]
    pub(super) admins: Vec<String>,
    #[serde(default)]
    pub(super) members: Vec<FileMember>,
    #[serde(default)]
    pub(super) may_be_alone: bool,
    pub(super) raise_level_after_hours: Option<u16>,
}

impl FileCluster {
    pub(super) fn admins(&self) -> Result<Vec<PrincipalName>, String> {
        if self.admins.is_empty() && !self.members.is_empty() {
            return Err("name at least one principal: a cluster needs an administrator".to_owned());
        }
        let admins = self.admins.iter().map(|name| PrincipalName::new(name));
        admins
            .collect::<Result<_, _>>()
            .map_err(|why| why.to_string())
    }
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct FileProxy {
    trusted: Vec<String>,
}

impl FileProxy {
    pub(super) fn parse(&self) -> Result<Proxies, String> {
        Proxies::parse(&self.trusted).map_err(|text| {
            format!("write IP addresses, or networks such as 10.0.0.0/24: {text:?} is neither")
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileNode {
    pub(super) id: Option<u64>,
    pub(super) data_dir: PathBuf,
    pub(super) bind: Option<String>,
    #[serde(default)]
    pub(super) reflection: bool,
    #[serde(default = "connections_max_default")]
    pub(super) connections_max: usize,
    pub(super) disk_reserve_mib: Option<u32>,
}

fn connections_max_default() -> usize {
    4_096
}

/// Finds out who this node is: from the configuration if it is one of the first members, otherwise from its join file. An error
/// names the field.
pub(super) fn check_place(
    cluster: ClusterId,
    node: Option<u64>,
    listed: Vec<FileMember>,
    joining: Option<JoinFile>,
    hsm: &Hsm,
) -> Result<JoinFile, (&'static str, String)> {
    let wrong = |field, rule: &str| Err((field, rule.to_owned()));
    let place = match joining {
        // An upgrade leaves the configuration as it is.
        Some(it) if it.is_upgraded && it.cluster == cluster && node.is_some() => {
            if node != Some(it.node.0) {
                return wrong(
                    "node.data_dir",
                    &format!("this directory is of node {}", it.node),
                );
            }
            it
        }
        Some(_) if !listed.is_empty() => {
            return wrong(
                "cluster.members",
                "delete the members: only the first nodes of a cluster list them",
            );
        }
        Some(_) if node.is_some() => {
            return wrong(
                "node.id",
                "delete this line: the cluster gives this node its id",
            );
        }
        Some(it) if it.cluster != cluster => {
            return wrong(
                "cluster.id",
                &format!("the file belongs to cluster {}", it.cluster),
            );
        }
        Some(it) => it,
        None if listed.is_empty() => {
            return wrong(
                "cluster.members",
                "list the first members of a new cluster, or run `conclaved join` first. If this node was a member, its data \
                 directory is gone or cannot be read: see \"A node is lost\" in the manual (Incidents)",
            );
        }
        None => JoinFile {
            cluster,
            incarnation: cluster,
            is_upgraded: false,
            node: NodeId(node.unwrap_or(0)),
            members: check_first_members(listed).map_err(|rule| ("cluster.members", rule))?,
        },
    };
    match place.members.get(&place.node) {
        None => wrong("node.id", "name one of the members' ids"),
        Some(own) if matches!(hsm, Hsm::None) && !own.is_tiebreaker => {
            wrong("hsm.kind", "only a tiebreaker can run without an HSM")
        }
        Some(_) => Ok(place),
    }
}

fn check_first_members(listed: Vec<FileMember>) -> Result<BTreeMap<NodeId, Member>, String> {
    let count = listed.len();
    if !(1..=VOTERS_MAX).contains(&count) || count.is_multiple_of(2) {
        return Err(format!(
            "list an odd number of members, at most {VOTERS_MAX} ({count} are listed)"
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
    if listed.iter().all(|it| it.tiebreaker) {
        return Err("at least one member must not be a tiebreaker".to_owned());
    }
    check_members(listed)
}

fn check_raft(raft: &Raft) -> Result<(), String> {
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

fn check_tls_key(key: &TlsKey, hsm: &Hsm) -> Result<(), String> {
    let rule = match (key, hsm) {
        (TlsKey::Hsm(label), _) if label.is_empty() => "write the key's label after hsm:",
        (TlsKey::File(_), _) | (TlsKey::Hsm(_), Hsm::Pkcs11(_)) => return Ok(()),
        (TlsKey::Hsm(_), Hsm::None) => "name a file: hsm.kind is none",
        (TlsKey::Hsm(_), Hsm::Software) => {
            "name a file: hsm.kind is software, and the software HSM loses its keys when the node \
             stops"
        }
    };
    Err(rule.to_owned())
}

pub(super) fn locate_hsm(hsm: Hsm, base: &Path) -> Hsm {
    match hsm {
        Hsm::Pkcs11(hsm) => Hsm::Pkcs11(Pkcs11 {
            module: locate(base, &hsm.module),
            pin_file: locate(base, &hsm.pin_file),
            ..hsm
        }),
        Hsm::Software | Hsm::None => hsm,
    }
}

pub(super) fn locate_archive(mut archive: Archive, base: &Path) -> Archive {
    if !archive.place.contains("://") {
        archive.place = locate(base, archive.place.as_ref())
            .to_string_lossy()
            .into_owned();
    }
    archive
}

pub(super) fn locate_tls(tls: Tls, base: &Path) -> Tls {
    Tls {
        ca: locate(base, &tls.ca),
        cert: locate(base, &tls.cert),
        key: match tls.key {
            TlsKey::File(path) => TlsKey::File(locate(base, &path)),
            in_hsm @ TlsKey::Hsm(_) => in_hsm,
        },
        crl: tls.crl.iter().map(|list| locate(base, list)).collect(),
        ..tls
    }
}
