//! All that a node does for regions and pairs: the services that other sites and people call, the jobs that call other sites, and what
//! each use and each change must wait for. Uses and services reach the last part as methods of [`crate::NodeContext`].

mod acknowledging;
mod channel;
mod forwardable;
mod forwarding;
pub(crate) mod jobs;
mod leases;
mod notice;
mod offers;
mod pair;
mod second_site;
mod services;
mod waiting;

pub(crate) use services::{ForwardApi, LinkApi, RegionApi};
