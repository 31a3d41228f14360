//! What a home knows after it has heard that another cluster has taken its keyrings over (docs/adr/0079).

use super::link::ShareTerms;
use super::offer::Offer;
use super::votes::Votes;
use crate::codec::Later;
use crate::ids::Revision;
use crate::names::{KeyringName, RegionName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// It outlasts the link, so that no administrator can lift it alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// This cluster keeps their keys, but neither uses nor changes them. Each has the terms of its last share.
    pub keyrings: BTreeMap<KeyringName, ShareTerms>,
    /// The cluster that has claimed them last. `None` after a restore, until it calls.
    pub by: Option<(RegionName, Offer)>,
    pub since: Revision,
    /// For taking the keyrings back.
    pub votes: Votes,
    pub(crate) later: Later<()>,
}

impl Fence {
    pub(crate) fn new(since: Revision) -> Self {
        Self {
            keyrings: BTreeMap::new(),
            by: None,
            since,
            votes: Votes::default(),
            later: Later::default(),
        }
    }

    /// The id of the cluster that has taken over. Zero while it is unknown.
    pub fn cluster(&self) -> crate::ClusterId {
        let cluster = self.by.as_ref().map(|(_, offer)| offer.region);
        cluster.unwrap_or_default()
    }

    /// Stands for home's addresses in refusals.
    pub fn whereabouts(&self) -> String {
        match &self.by {
            Some((name, _)) => format!("site {name}, which has taken over"),
            None => "the site that has taken over".to_owned(),
        }
    }
}
