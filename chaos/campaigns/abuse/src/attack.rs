//! The ways to attack, and what each attack must reach to count as one.

use super::attacker::{DONE, OPEN, PERMISSION_DENIED, UNREAD};
use super::web::{NOT_PROVED, OVERLOADED, TOO_LONG};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One way to attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Attack {
    /// Burns the attacker's share of the CPU, and calls nobody.
    None,
    /// TCP connections that never say anything.
    SilentConnections,
    /// The same on the port for nodes.
    SilentPeers,
    /// The same on the web port.
    SilentWeb,
    /// The same on the port for KMIP.
    SilentKmip,
    /// At the port for metrics: half a request, and then silence.
    SilentMetrics,
    /// At the port for KMIP: another tenant's longest requests, without their last byte.
    HalfKmipRequests,
    /// Scrapes of the metrics, without a pause.
    HeavyScrapes,
    /// Logins with tokens whose signature is wrong.
    ForgedLogins,
    /// Another tenant's bridge, which reports new keys without end.
    HeavyReports,
    /// Requests for leases, in the name of a region and with a wrong signature.
    ForgedRenewals,
    /// A linked region that asks for leases without a pause.
    EndlessRenewals,
    /// Half a TLS greeting, and then silence.
    HalfTls,
    /// A valid certificate, half an HTTP/2 header, and then silence.
    HalfHttp2,
    /// At the web port: long headers of HTTP/1.1, and then silence.
    HalfHttp1,
    /// At the door of AWS: long bodies with a wrong signature, and without their last byte.
    HalfSignedBodies,
    /// At both doors: the good client's access key with a wrong secret.
    ForgedProofs,
    /// At Vault's door: another tenant's largest batches, without their last byte.
    HalfWebBatches,
    /// At Vault's door: another tenant sends whole batches, and reads only the first line of each answer.
    UnreadWebBatches,
    /// At Vault's door: another tenant's bodies of 100 MiB.
    HugeWebBodies,
    /// At the console: wrong codes, invented cookies and forged signatures.
    ForgedSignIns,
    /// At the console: another tenant asks for the pages that make a node work most.
    HeavyPages,
    /// Streams that are reset as soon as they are opened.
    RapidResets,
    /// Headers without an end.
    Continuations,
    /// Calls with large headers and without a body, by somebody without any role.
    IdleStreams,
    /// Large answers that are never read.
    SlowReaders,
    /// Sessions whose large replies are never read.
    UnreadReplies,
    /// Sessions that rest after a large request.
    RestingSessions,
    /// Large bodies on as many streams as a connection has.
    LargeBodies,
    /// Requests that grow when they are decoded, on as many streams.
    TinyItems,
    /// Uses by somebody without any role, each with another key's name.
    RefusedUses,
    /// Changes by somebody without any role, each with another name.
    RefusedWrites,
    /// RSA keys that somebody without any role wants to have made.
    RsaKeys,
    /// An administrator of another keyring who grants and revokes without end.
    OwnRules,
    /// An administrator of another keyring who makes calls with the good client's names.
    OthersNames,
    /// Another tenant's signatures with RSA-4096, more than a node can make.
    HeavyBatches,
    /// The same with a key in the HSM.
    HeavyHsm,
    /// Another tenant's changes of labels, as large as they may be.
    HeavyWrites,
    /// Another tenant's re-encryptions under contexts as large as they may be.
    HeavyContexts,
    /// Another tenant's lists of data keys, in pages as large as they may be.
    HeavyLists,
    /// Certificates that are expired, revoked, of another authority, or of another cluster.
    BadCertificates,
    /// A node that says that it is another one.
    PosingNode,
    /// Messages between nodes in a format that does not exist.
    OtherFormats,
}

/// What an attack must reach to count as one. The attacker goes on until then, even if the machine is slow.
pub(super) struct Goal {
    /// How many attempts there must be.
    pub(super) attempts: u64,
    /// The outcome that some of them must have.
    pub(super) outcome: &'static str,
    /// How many attempts must have this outcome.
    pub(super) times: u64,
}

impl Attack {
    /// With fewer attempts, a node could do without its defence. Most numbers are a little larger than the node's
    /// limits.
    pub(super) fn goal(self) -> Goal {
        let (attempts, outcome, times) = match self {
            Self::None => (0, DONE, 0),
            Self::SilentConnections
            | Self::SilentPeers
            | Self::SilentWeb
            | Self::SilentKmip
            | Self::SilentMetrics
            | Self::HalfTls
            | Self::HalfHttp2
            | Self::HalfHttp1 => (300, OPEN, 300),
            Self::HalfKmipRequests => (80, OPEN, 80),
            Self::HeavyScrapes => (256, DONE, 256),
            Self::ForgedLogins => (72, "TOKEN_INVALID", 72),
            Self::HeavyReports => (128, DONE, 32),
            Self::ForgedRenewals => (32, "REGION_NOT_FOUND", 32),
            Self::EndlessRenewals => (220, DONE, 220),
            Self::HalfSignedBodies => (300, OPEN, 32),
            Self::ForgedProofs => (1_000, NOT_PROVED, 1_000),
            Self::ForgedSignIns => (96, NOT_PROVED, 96),
            Self::HeavyPages => (96, DONE, 32),
            Self::HalfWebBatches => (48, OVERLOADED, 1),
            Self::UnreadWebBatches => (24, UNREAD, 1),
            Self::HugeWebBodies => (12, TOO_LONG, 6),
            Self::RapidResets | Self::Continuations => (1_000, DONE, 1_000),
            Self::IdleStreams => (32_768, OPEN, 256),
            Self::SlowReaders | Self::HeavyLists => (256, UNREAD, 1),
            Self::LargeBodies => (256, OPEN, 1),
            Self::TinyItems => (512, "INVALID_REQUEST", 1),
            Self::UnreadReplies => (32, OPEN, 32),
            Self::RestingSessions => (1_536, OPEN, 1_536),
            Self::RefusedUses => (2_048, PERMISSION_DENIED, 1_000),
            Self::RefusedWrites => (64, PERMISSION_DENIED, 64),
            Self::RsaKeys => (128, PERMISSION_DENIED, 128),
            Self::OwnRules => (256, DONE, 128),
            Self::OthersNames => (64, PERMISSION_DENIED, 50),
            Self::HeavyBatches | Self::HeavyHsm => (256, DONE, 1),
            Self::HeavyWrites => (1_024, DONE, 64),
            Self::HeavyContexts => (1_792, DONE, 64),
            Self::BadCertificates => (12, "refused", 12),
            Self::PosingNode => (8, "PermissionDenied", 8),
            Self::OtherFormats => (8, "understood", 1),
        };
        Goal {
            attempts,
            outcome,
            times,
        }
    }
}

impl fmt::Display for Attack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}
