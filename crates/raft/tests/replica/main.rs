//! Tests replicas that talk to each other, in one process.
//!
//! Tests run on a paused clock, so that a busy machine causes no election. Real time and threads are for tests with real disks, and
//! for tests that hold whichever node leads.

#![allow(clippy::unwrap_used, reason = "tests")]

mod agreement;
mod answers;
mod appends;
mod archive;
mod catching_up;
mod clocks;
mod cluster;
mod damage;
mod distance;
mod erasure;
mod impostors;
mod keyrings;
mod level;
mod lies;
mod members;
mod partitions;
mod peer_port;
mod segments;
mod support;
mod vacancy;
