//! [`Report`]: one observation of a node, on its way into the audit log.

use super::certificate::{CertificateEvent, EventKind};
use crate::codec::Later;
use crate::context::Pairs;
use crate::descriptor::{About, By, Descriptor};
use crate::ids::TimeMs;
use crate::level::Feature;
use crate::limits::{
    FAILURE_SOURCES_MAX, OBSERVED_TEXT_BYTES_MAX, RELOADED_SETTINGS_MAX, TRUSTED_MAX,
};
use crate::rules::{Permission, Scope};
use conclave_record::AuditOperation as Op;
use conclave_record::details::{FailedLogins, FailureCount, ReloadedSettings, TrustItem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Does not count for a certificate, which has an id of its own.
    pub id: ReportId,
    /// By the node's clock.
    pub at: TimeMs,
    pub observation: Observation,
    pub later: Later<()>,
}

/// A node sends its reports in order, and repeats each until it has an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportId {
    /// Differs at each start of the node.
    pub process: u64,
    /// From 1.
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observation {
    Reload {
        /// The names of the settings, without their values.
        changed: Vec<String>,
    },
    /// `apply` records the difference to the node's previous report.
    Trust {
        all: BTreeSet<Trusted>,
        at_start: bool,
    },
    Certificate(CertificateEvent),
    FailedLogins {
        from: TimeMs,
        counts: BTreeMap<LoginKind, u64>,
        /// Addresses with their counts. They are personal data.
        sources: Pairs,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Trusted {
    pub kind: TrustedKind,
    pub name: String,
    pub sha256: [u8; 32],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TrustedKind {
    Authority,
    WebCertificate,
    RevocationList,
    /// Stands for all that exceed [`TRUSTED_MAX`].
    More,
}

/// A kind of proof with which a caller can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LoginKind {
    PeerCertificate,
    ApiCertificate,
    WebCertificate,
    KmipCertificate,
    /// A token of an issuer, an SVID, or a login that has ended.
    Token,
    ApiKey,
    AwsSignature,
    VaultLogin,
    VaultToken,
    /// Also the code that adds one.
    Passkey,
}

impl Report {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let of = |operation| {
            let it = Descriptor::new(operation, Permission::Seal, About::Scope(Scope::All));
            it.by(By::Node)
                .needs(Feature::Observations)
                .not_remembered()
        };
        match &self.observation {
            Observation::Reload { changed } => {
                let (changed, at_ms) = (changed.clone(), self.at.0);
                let it = of(Op::ReloadConfiguration).by(By::PermittedOrNode);
                it.detail(ReloadedSettings { changed, at_ms })
            }
            Observation::Trust { .. } => of(Op::TrustChanged),
            Observation::Certificate(event) => of(event.operation()).detail(event.details()),
            Observation::FailedLogins { from, counts, .. } => {
                let counts = counts.iter().map(|(kind, count)| FailureCount {
                    kind: kind.as_str().to_owned(),
                    count: *count,
                });
                of(Op::LoginsFailed).detail(FailedLogins {
                    counts: counts.collect(),
                    from_ms: from.0,
                    until_ms: self.at.0,
                })
            }
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        match &self.observation {
            Observation::Reload { changed } => {
                changed.len() <= RELOADED_SETTINGS_MAX && changed.iter().all(|it| is_plain(it))
            }
            Observation::Trust { all, .. } => {
                all.len() <= TRUSTED_MAX && all.iter().all(|it| is_plain(&it.name))
            }
            Observation::Certificate(event) => {
                let is_listed = event.kind == EventKind::Revoked;
                is_plain(&event.issuer)
                    && is_plain(&event.serial)
                    && event
                        .holder
                        .as_ref()
                        .map_or(is_listed, |it| is_plain(&it.name))
            }
            Observation::FailedLogins { sources, .. } => {
                sources.len() <= FAILURE_SOURCES_MAX
                    && sources
                        .iter()
                        .all(|(source, count)| is_plain(source) && is_plain(count))
            }
        }
    }
}

impl ReportId {
    pub(super) fn follows(self, last: Self) -> bool {
        self.process != last.process || self.number > last.number
    }
}

impl Trusted {
    pub(super) fn details(&self) -> TrustItem {
        let kind = match self.kind {
            TrustedKind::Authority => "authority",
            TrustedKind::WebCertificate => "web-certificate",
            TrustedKind::RevocationList => "revocation-list",
            TrustedKind::More => "more",
        };
        TrustItem {
            kind: kind.to_owned(),
            name: self.name.clone(),
            sha256: self.sha256.into(),
        }
    }
}

impl LoginKind {
    fn as_str(self) -> &'static str {
        match self {
            Self::PeerCertificate => "peer-certificate",
            Self::ApiCertificate => "api-certificate",
            Self::WebCertificate => "web-certificate",
            Self::KmipCertificate => "kmip-certificate",
            Self::Token => "token",
            Self::ApiKey => "api-key",
            Self::AwsSignature => "aws-signature",
            Self::VaultLogin => "vault-login",
            Self::VaultToken => "vault-token",
            Self::Passkey => "passkey",
        }
    }
}

/// Makes any text fit for a report: printable ASCII, within the limit.
pub fn plain(text: &str) -> String {
    plain_within(text, OBSERVED_TEXT_BYTES_MAX)
}

pub fn plain_within(text: &str, bytes_max: usize) -> String {
    let mut plain = String::new();
    for it in text.chars().take(bytes_max) {
        match it {
            ' '..='~' => plain.push(it),
            _ => plain.extend(it.escape_default()),
        }
    }
    plain.truncate(bytes_max);
    plain
}

fn is_plain(text: &str) -> bool {
    text.len() <= OBSERVED_TEXT_BYTES_MAX && text.bytes().all(|it| matches!(it, b' '..=b'~'))
}
