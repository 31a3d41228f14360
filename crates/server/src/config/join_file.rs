//! The join file: tells a new node who it is, and where it finds its cluster. It has no secret. The node keeps a copy in its
//! data directory.

use super::ConfigError;
use super::members::{FileMember, check_members, parse_cluster_id};
use conclave_core::members::Member;
use conclave_core::{ClusterId, NodeId};
use conclave_input::{Input, Kind, toml_error};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinFile {
    pub cluster: ClusterId,
    /// The same as `cluster`, unless the cluster was restored from a backup.
    pub incarnation: ClusterId,
    /// Whether the cluster comes from the first release, by `conclave-upgrade`.
    pub is_upgraded: bool,
    pub node: NodeId,
    /// The new node, and the voters.
    pub members: BTreeMap<NodeId, Member>,
}

#[derive(Serialize, Deserialize)]
struct Written {
    cluster: String,
    incarnation: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    upgraded: bool,
    node: u64,
    members: Vec<FileMember>,
}

impl JoinFile {
    /// Where a node keeps its copy.
    pub fn path_in(data_dir: &Path) -> PathBuf {
        data_dir.join("member.toml")
    }

    /// `-` is the standard input.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let file = Input::read_or_stdin(path, Kind::SETTINGS)?;
        Self::parse(&file.lines()?, file.name().as_ref())
    }

    /// `path` is for errors.
    pub fn parse(text: &str, path: &Path) -> Result<Self, ConfigError> {
        let wrong = |why: String| ConfigError::JoinFile {
            path: path.to_owned(),
            why,
        };
        let file: Written = toml::from_str(text).map_err(|error| {
            wrong(toml_error(
                text,
                error.span().map(|it| it.start),
                error.message(),
            ))
        })?;
        let id = |text| {
            parse_cluster_id(text)
                .ok_or_else(|| wrong("an id does not have 32 hexadecimal digits".to_owned()))
        };
        let (node, members) = (
            NodeId(file.node),
            check_members(file.members).map_err(wrong)?,
        );
        if !members.contains_key(&node) {
            return Err(wrong(format!("node {node} is not among its members")));
        }
        Ok(Self {
            cluster: id(&file.cluster)?,
            incarnation: id(&file.incarnation)?,
            is_upgraded: file.upgraded,
            node,
            members,
        })
    }

    /// Writes the node's copy, durably.
    pub fn save_in(&self, data_dir: &Path) -> io::Result<()> {
        let path = Self::path_in(data_dir);
        let draft = path.with_extension("new");
        fs::write(&draft, self.to_text())?;
        File::open(&draft)?.sync_all()?;
        fs::rename(draft, path)?;
        File::open(data_dir)?.sync_all()
    }

    pub fn to_text(&self) -> String {
        let member = |(id, it): (&NodeId, &Member)| FileMember {
            id: id.0,
            name: it.name.clone(),
            api: it.api.clone(),
            peer: it.peer.clone(),
            tiebreaker: it.is_tiebreaker,
        };
        let file = Written {
            cluster: self.cluster.to_string(),
            incarnation: self.incarnation.to_string(),
            upgraded: self.is_upgraded,
            node: self.node.0,
            members: self.members.iter().map(member).collect(),
        };
        let text = toml::to_string(&file).expect("TOML has texts, numbers and lists");
        format!("# For `conclaved join`. This file has no secret.\n{text}")
    }
}
