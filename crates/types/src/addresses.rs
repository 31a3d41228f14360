//! The addresses of a node.

use crate::limits::ADDRESS_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Where a member is: `host:port` for clients, and for the other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    pub api: String,
    pub peer: String,
}

impl Addresses {
    pub fn is_well_formed(&self) -> bool {
        is_address(&self.api) && is_address(&self.peer) && self.api != self.peer
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {}", self.api, self.peer)
    }
}

/// Whether the text has the form `host:port`.
pub fn is_address(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte);
    let has_parts = |(host, port): (&str, &str)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
    };
    text.len() <= ADDRESS_BYTES_MAX
        && text.bytes().all(is_plain)
        && text.rsplit_once(':').is_some_and(has_parts)
}
