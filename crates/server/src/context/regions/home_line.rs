//! The connection on which a node of a region passes changes on to home.

use conclave_core::{ClusterId, Revision};
use tonic::transport::Channel;

#[derive(Clone)]
pub(crate) struct HomeLine {
    pub(crate) home: ClusterId,
    /// The entry that last gave the link a new authority. No connection outlasts it.
    pub(crate) trusted: Revision,
    pub(crate) address: String,
    pub(crate) channel: Channel,
    /// From the last reply. Empty before the first.
    pub(crate) ticket: Vec<u8>,
}
