//! The hosts of turmoil: their names, addresses and distances.

use super::time::EPOCH_MS;
use crate::plan::{Plan, Stream, rng};
use conclave_core::ClusterId;
use rand::Rng as _;
use std::time::{Duration, UNIX_EPOCH};
use turmoil::Sim;

pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);
pub(crate) const API_PORT: u16 = 7100;
pub(crate) const PEER_PORT: u16 = 7200;
pub(crate) const WEB_PORT: u16 = 7300;
pub(crate) const CONSOLE_PORT: u16 = 7400;

/// Hosts that run the clients.
pub(crate) const CLIENT_HOSTS: u64 = 2;

/// A simulation without hosts.
pub(crate) fn build(plan: &Plan) -> Sim<'static> {
    turmoil::Builder::new()
        .rng_seed(rng(plan.seed, Stream::Plan).next_u64() ^ plan.seed)
        .epoch(UNIX_EPOCH + Duration::from_millis(EPOCH_MS))
        .simulation_duration(Duration::MAX)
        .tick_duration(plan.tick)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(plan.latency_max)
        .repair_rate(0.5)
        .tcp_capacity(65_536)
        .build()
}

pub(crate) fn host(id: u64) -> String {
    format!("node-{id}")
}

/// The address at which a node serves clients.
pub(crate) fn api(id: u64) -> String {
    format!("{}:{API_PORT}", host(id))
}

pub(crate) fn web(id: u64) -> String {
    format!("{}:{WEB_PORT}", host(id))
}

/// The address at which a node listens to other nodes.
pub(crate) fn peer(id: u64) -> String {
    format!("{}:{PEER_PORT}", host(id))
}

pub(crate) fn client_host(number: u64) -> String {
    format!("clients-{number}")
}

pub(crate) fn set_distance(sim: &Sim<'_>, plan: &Plan) {
    let Some(latency) = plan.distance else {
        return;
    };
    for one in 1..=plan.nodes {
        for other in 1..one {
            sim.set_link_latency(host(one), host(other), latency);
        }
    }
}
