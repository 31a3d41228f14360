//! Short tokens, for protocols whose clients log in (docs/adr/0058). The door reads the request, and the node verifies the evidence.

use crate::{Holder, Visit};
use std::time::{Duration, SystemTime};
use tonic::Status;
use zeroize::Zeroizing;

#[tonic::async_trait]
pub trait Tokens: Send + Sync + 'static {
    /// `role` is the principal that the caller expects to be.
    async fn issue(
        &self,
        visit: &Visit,
        evidence: Evidence<'_>,
        role: Option<&str>,
        terms: Terms,
    ) -> Result<(Zeroizing<String>, Holder), Status>;

    /// Makes the caller's token valid for `ttl` from now on, or for as long as at first.
    async fn renew(&self, visit: &Visit, ttl: Option<Duration>) -> Result<Holder, Status>;

    /// Ends the caller's token, and all its children.
    async fn revoke(&self, visit: &Visit) -> Result<(), Status>;
}

/// There is no `Debug`, because the texts are secret.
#[derive(Clone, Copy)]
pub enum Evidence<'a> {
    Jwt(&'a str),
    Credential(&'a str),
    /// The caller's certificate of TLS.
    Certificate,
    /// The proof that the node has admitted the request with.
    Caller,
}

/// The node's limits cut longer times.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    pub ttl: Duration,
    pub age_max: Duration,
    pub is_renewable: bool,
}

impl Terms {
    pub const LONGEST: Self = Self {
        ttl: Duration::MAX,
        age_max: Duration::MAX,
        is_renewable: true,
    };
}

#[derive(Clone, Copy, Debug)]
pub struct Life {
    pub created_at: SystemTime,
    /// The terms that the cluster has granted, which can be shorter than those asked for.
    pub terms: Terms,
    pub has_parent: bool,
}
