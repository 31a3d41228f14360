//! [`CertificateEvent`]: a certificate was issued, was seen for the first time, or was revoked.

use crate::codec::Later;
use crate::ids::TimeMs;
use conclave_record::AuditOperation as Op;
use conclave_record::details::CertificateFacts;
use conclave_types::sha256;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateEvent {
    pub kind: EventKind,
    /// The distinguished name.
    pub issuer: String,
    /// In hexadecimal.
    pub serial: String,
    /// `None` if the node has only a revocation list.
    pub holder: Option<Holder>,
    pub later: Later<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// The authority has reported the certificate.
    Issued,
    /// Somebody has connected with the certificate.
    Seen,
    Revoked,
}

/// What only the certificate itself says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub is_node: bool,
    pub name: String,
    pub key_sha256: [u8; 32],
    /// Of the certificate in DER.
    pub sha256: [u8; 32],
    pub begins: TimeMs,
    pub ends: TimeMs,
}

/// The kind of an event in one byte, and the beginning of a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventId(pub [u8; 16]);

impl EventId {
    /// By the whole certificate, because a CA can reuse a serial number.
    pub fn issued(certificate_sha256: &[u8; 32]) -> Self {
        Self::new(EventKind::Issued, certificate_sha256)
    }

    pub fn revoked(issuer: &str, serial: &str) -> Self {
        let both = [serial, " ", issuer].concat();
        Self::new(EventKind::Revoked, &sha256(both.as_bytes()))
    }

    pub(super) fn is_sight(&self) -> bool {
        self.0[0] == EventKind::Seen as u8
    }

    fn new(kind: EventKind, hash: &[u8; 32]) -> Self {
        let mut id = [kind as u8; 16];
        id[1..].copy_from_slice(&hash[..15]);
        Self(id)
    }
}

impl CertificateEvent {
    pub(super) fn id(&self) -> EventId {
        match (self.kind, &self.holder) {
            (EventKind::Revoked, _) | (_, None) => EventId::revoked(&self.issuer, &self.serial),
            (kind, Some(holder)) => EventId::new(kind, &holder.sha256),
        }
    }

    pub(super) fn operation(&self) -> Op {
        match self.kind {
            EventKind::Issued => Op::CertificateIssued,
            EventKind::Seen => Op::CertificateSeen,
            EventKind::Revoked => Op::CertificateRevoked,
        }
    }

    pub(super) fn details(&self) -> CertificateFacts {
        let listed = CertificateFacts {
            serial: self.serial.clone(),
            issuer: self.issuer.clone(),
            ..CertificateFacts::default()
        };
        let Some(holder) = &self.holder else {
            return listed;
        };
        CertificateFacts {
            kind: if holder.is_node { "node" } else { "principal" }.to_owned(),
            name: holder.name.clone(),
            key_sha256: holder.key_sha256.into(),
            sha256: holder.sha256.into(),
            begins_ms: holder.begins.0,
            ends_ms: holder.ends.0,
            ..listed
        }
    }
}
