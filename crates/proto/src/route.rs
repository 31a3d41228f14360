//! The route of each request, as its call declares it. `proto/conclave/v1/route.proto` explains the kinds and the fields.

use crate::v1;

/// Which cluster answers a request, if there are regions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Route<'a> {
    pub kind: Kind,
    pub about: About<'a>,
    /// Whether a region passes this request on to its home.
    pub is_forwarded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    FirstCluster,
    Use,
    Read,
    List,
    Change,
    AtHome,
}

/// What a request names. Nobody has checked it yet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum About<'a> {
    Nothing,
    /// A name, an alias, an id or a prefix.
    Key(&'a str),
    Keyring(&'a str),
    DataKey(&'a [u8]),
    /// The rules of a keyring, or of `*`.
    RulesOn(&'a str),
    /// The rules of this rule's keyring.
    Rule(&'a str),
}

pub trait Routed {
    fn route(&self) -> Route<'_>;
}

include!(concat!(env!("OUT_DIR"), "/routes.rs"));
