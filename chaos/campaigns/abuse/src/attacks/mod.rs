//! The table of all attacks. The files beside it have their functions. docs/internals/abuse-tests.md shows how to add one.

mod calls;
mod certificates;
mod console;
mod frames;
mod heavy;
mod peers;
mod ports;
mod region;
mod streams;
mod web;

use crate::attacker::Attacker;
use crate::attacker::tally::{
    DONE, Goal, NOT_PROVED, OPEN, OVERLOADED, PERMISSION_DENIED, TOO_LONG, Tally, UNREAD,
};
use crate::world::Target;
use anyhow::Result;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::hint::black_box;
use std::time::Duration;

/// Makes [`Attack`] from the table. The comment of a row is its help text.
macro_rules! attacks {
    ($($(#[$help:meta])+ $name:ident => $run:path, ($attempts:literal, $outcome:expr, $times:literal);)+) => {
        /// One way to attack.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
        #[serde(rename_all = "kebab-case")]
        pub enum Attack {
            $($(#[$help])+ $name,)+
        }

        impl Attack {
            pub(crate) fn goal(self) -> Goal {
                match self {
                    $(Self::$name => Goal { attempts: $attempts, outcome: $outcome, times: $times },)+
                }
            }

            async fn run(self, attacker: &mut Attacker<'_>) -> Result<()> {
                match self {
                    $(Self::$name => $run(attacker).await,)+
                }
            }
        }
    };
}

// In the order in which `siege` runs them. The last column is the goal: so many attempts, and this outcome so many times. With fewer
// attempts, a node could do without its defence. Most numbers are a little larger than the node's limits.
attacks! {
    /// Burns the attacker's share of the CPU, and calls nobody.
    None              => burn,                       (0, DONE, 0);
    /// TCP connections that never say anything.
    SilentConnections => frames::silent_connections, (300, OPEN, 300);
    /// The same on the port for nodes.
    SilentPeers       => frames::silent_peers,       (300, OPEN, 300);
    /// The same on the web port.
    SilentWeb         => frames::silent_web,         (300, OPEN, 300);
    /// The same on the port for KMIP.
    SilentKmip        => frames::silent_kmip,        (300, OPEN, 300);
    /// At the port for metrics: half a request, and then silence.
    SilentMetrics     => frames::silent_metrics,     (300, OPEN, 300);
    /// At the port for KMIP: another tenant's longest requests, without their last byte.
    HalfKmipRequests  => ports::half_kmip_requests,  (80, OPEN, 80);
    /// Scrapes of the metrics, without a pause.
    HeavyScrapes      => ports::scrapes,             (256, DONE, 256);
    /// Logins with tokens whose signature is wrong.
    ForgedLogins      => ports::forged_logins,       (72, "TOKEN_INVALID", 72);
    /// Another tenant's bridge, which reports new keys without end.
    HeavyReports      => ports::reports,             (128, DONE, 32);
    /// Requests for leases, in the name of a region and with a wrong signature.
    ForgedRenewals    => region::forged_renewals,    (32, "REGION_NOT_FOUND", 32);
    /// A linked region that asks for leases without a pause.
    EndlessRenewals   => region::endless_renewals,   (220, DONE, 220);
    /// Half a TLS greeting, and then silence.
    HalfTls           => frames::half_tls,           (300, OPEN, 300);
    /// A valid certificate, half an HTTP/2 header, and then silence.
    HalfHttp2         => frames::half_header,        (300, OPEN, 300);
    /// At the web port: long headers of HTTP/1.1, and then silence.
    HalfHttp1         => web::half_headers,          (300, OPEN, 300);
    /// At the door of AWS: long bodies with a wrong signature, and without their last byte.
    HalfSignedBodies  => web::half_signed_bodies,    (300, OPEN, 32);
    /// At both doors: the good client's access key with a wrong secret.
    ForgedProofs      => web::forged_proofs,         (1_000, NOT_PROVED, 1_000);
    /// At Vault's door: another tenant's largest batches, without their last byte.
    HalfWebBatches    => web::half_batches,          (48, OVERLOADED, 1);
    /// At Vault's door: another tenant sends whole batches, and reads only the first line of each answer.
    UnreadWebBatches  => web::unread_batches,        (24, UNREAD, 1);
    /// At Vault's door: another tenant's bodies of 100 MiB.
    HugeWebBodies     => web::huge_bodies,           (12, TOO_LONG, 6);
    /// At the console: wrong codes, invented cookies and forged signatures.
    ForgedSignIns     => console::forged_sign_ins,   (96, NOT_PROVED, 96);
    /// At the console: another tenant asks for the pages that make a node work most.
    HeavyPages        => console::heavy_pages,       (96, DONE, 32);
    /// Streams that are reset as soon as they are opened.
    RapidResets       => streams::rapid_resets,      (1_000, DONE, 1_000);
    /// Headers without an end.
    Continuations     => frames::continuations,      (1_000, DONE, 1_000);
    /// Calls with large headers and without a body, by somebody without any role.
    IdleStreams       => streams::idle_streams,      (32_768, OPEN, 256);
    /// Large answers that are never read.
    SlowReaders       => streams::slow_readers,      (256, UNREAD, 1);
    /// Sessions whose large replies are never read.
    UnreadReplies     => streams::unread_replies,    (32, OPEN, 32);
    /// Sessions that rest after a large request.
    RestingSessions   => streams::resting_sessions,  (1_536, OPEN, 1_536);
    /// Large bodies on as many streams as a connection has.
    LargeBodies       => streams::large_bodies,      (256, OPEN, 1);
    /// Requests that grow when they are decoded, on as many streams.
    TinyItems         => streams::tiny_items,        (512, "INVALID_REQUEST", 1);
    /// Uses by somebody without any role, each with another key's name.
    RefusedUses       => calls::refused_uses,        (2_048, PERMISSION_DENIED, 1_000);
    /// Changes by somebody without any role, each with another name.
    RefusedWrites     => calls::refused_writes,      (64, PERMISSION_DENIED, 64);
    /// RSA keys that somebody without any role wants to have made.
    RsaKeys           => calls::rsa_keys,            (128, PERMISSION_DENIED, 128);
    /// An administrator of another keyring who grants and revokes without end.
    OwnRules          => calls::own_rules,           (256, DONE, 128);
    /// An administrator of another keyring who makes calls with the good client's names.
    OthersNames       => calls::others_names,        (64, PERMISSION_DENIED, 50);
    /// Another tenant's signatures with RSA-4096, more than a node can make.
    HeavyBatches      => heavy::software_batches,    (256, DONE, 1);
    /// The same with a key in the HSM.
    HeavyHsm          => heavy::hsm_batches,         (256, DONE, 1);
    /// Another tenant's changes of labels, as large as they may be.
    HeavyWrites       => heavy::writes,              (1_024, DONE, 64);
    /// Another tenant's re-encryptions under contexts as large as they may be.
    HeavyContexts     => heavy::contexts,            (1_792, DONE, 64);
    /// Another tenant's lists of data keys, in pages as large as they may be.
    HeavyLists        => streams::heavy_lists,       (256, UNREAD, 1);
    /// Certificates that are expired, revoked, of another authority, or of another cluster.
    BadCertificates   => certificates::knock,        (12, "refused", 12);
    /// A node that says that it is another one.
    PosingNode        => peers::pose,                (8, "PermissionDenied", 8);
    /// Messages between nodes in a format that does not exist.
    OtherFormats      => peers::speak_otherwise,     (8, "understood", 1);
}

impl fmt::Display for Attack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}

/// Attacks for `length`, within the attacker's share of the CPU.
pub async fn attack(target: &Target, attack: Attack, length: Duration) -> Result<Tally> {
    let mut attacker = Attacker::begin(target, attack.goal(), length)?;
    attack.run(&mut attacker).await?;
    Ok(attacker.into_tally())
}

async fn burn(attacker: &Attacker<'_>) -> Result<()> {
    while attacker.goes_on().await? {
        for n in 0..100_000_u32 {
            black_box(n);
        }
    }
    Ok(())
}
