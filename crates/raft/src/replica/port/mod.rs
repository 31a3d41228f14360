//! The peer port: what this node does with the calls of other nodes.

mod gate;
pub(crate) mod service;
mod snapshots;
mod speaker;
pub(crate) mod tiles;

use super::Core;
use std::sync::Arc;

/// The peer port's service. Made by [`Replica::peer_service`](crate::Replica::peer_service).
#[derive(Clone)]
pub struct PeerApi(Arc<Core>);
