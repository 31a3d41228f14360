//! The sessions that the web port resumes. A resumed handshake needs no signature, so it spares the HSM (docs/adr/0019).

use crate::limits::{SESSION_BYTES_MAX, SESSIONS_MAX};
use rustls::server::{ServerSessionMemoryCache, StoresServerSessions};
use std::sync::Arc;

/// Has only sessions without a client's certificate. So each caller with a certificate proves its key on each connection.
#[derive(Debug)]
pub(crate) struct AnonymousSessions(Arc<ServerSessionMemoryCache>);

impl AnonymousSessions {
    pub(crate) fn new() -> Self {
        Self(ServerSessionMemoryCache::new(SESSIONS_MAX))
    }
}

impl StoresServerSessions for AnonymousSessions {
    /// rustls gives us only the encoded session, and a certificate makes it long.
    fn put(&self, ticket: Vec<u8>, session: Vec<u8>) -> bool {
        session.len() <= SESSION_BYTES_MAX && self.0.put(ticket, session)
    }

    fn get(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.0.get(ticket)
    }

    fn take(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.0.take(ticket)
    }

    fn can_cache(&self) -> bool {
        true
    }
}
