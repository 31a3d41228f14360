//! The cluster's id and its members, as `node.toml` and a join file give them.

use conclave_core::members::{Member, is_address};
use conclave_core::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileMember {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) api: String,
    pub(super) peer: String,
    #[serde(default)]
    pub(super) tiebreaker: bool,
}

pub(super) fn check_members(listed: Vec<FileMember>) -> Result<BTreeMap<NodeId, Member>, String> {
    let count = listed.len();
    if let Some(bad) = listed
        .iter()
        .flat_map(|m| [&m.api, &m.peer])
        .find(|address| !is_address(address))
    {
        return Err(format!(
            "write each address as host:port: {bad:?} does not have this form"
        ));
    }
    if let Some(bad) = listed.iter().find(|it| it.name.contains(char::is_control)) {
        return Err(format!(
            "the name of member {} has a line feed or another control character: remove it",
            bad.id
        ));
    }
    let named = |m: FileMember| {
        (
            NodeId(m.id),
            Member {
                name: m.name,
                api: m.api,
                peer: m.peer,
                is_tiebreaker: m.tiebreaker,
                ..Member::default()
            },
        )
    };
    let members: BTreeMap<_, _> = listed.into_iter().map(named).collect();
    if members.len() != count || members.contains_key(&NodeId(0)) {
        return Err("each member needs its own id, from 1 up".to_owned());
    }
    Ok(members)
}

pub(super) fn parse_cluster_id(text: &str) -> Option<ClusterId> {
    ClusterId::from_slice(&hex::decode(text).ok()?)
}
