//! The parts and the texts of the details about certificates, trust and failed logins.

use super::level2::FromText;
use super::{CertificateFacts, FailedLogins, ReloadedSettings, TrustChange};
use std::fmt::{self, Display, Formatter};

/// The text of a change of trust names this many items. The details have all.
const ITEMS_NAMED_MAX: usize = 8;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TrustItem {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(bytes = "vec", tag = "3")]
    pub sha256: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailureCount {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

impl FailedLogins {
    pub fn total(&self) -> u64 {
        let counts = self.counts.iter().map(|it| it.count);
        counts.fold(0, u64::saturating_add)
    }
}

impl Display for CertificateFacts {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.key_sha256.is_empty() {
            let key = fingerprint(&self.key_sha256);
            write!(f, "{} {}, key {key}, ", self.kind, self.name)?;
        }
        write!(f, "serial {} of {}", self.serial, self.issuer)
    }
}

impl Display for ReloadedSettings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.changed.is_empty() {
            return f.write_str("changed: no setting");
        }
        write!(f, "changed: {}", self.changed.join(", "))
    }
}

impl Display for TrustChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let added = self.added.iter().map(|it| ("added", it));
        let all = added.chain(self.removed.iter().map(|it| ("removed", it)));
        let text = |(verb, it): (&str, &TrustItem)| {
            format!(
                "{verb} {} {} ({})",
                it.kind,
                fingerprint(&it.sha256),
                it.name
            )
        };
        let named: Vec<_> = all.take(ITEMS_NAMED_MAX).map(text).collect();
        if self.at_start {
            f.write_str("at the start: ")?;
        }
        f.write_str(&named.join("; "))?;
        match self.added.len() + self.removed.len() - named.len() {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}

impl Display for FailedLogins {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = |it: &FailureCount| format!("{} {}", it.count, it.kind);
        let counts: Vec<_> = self.counts.iter().map(text).collect();
        let seconds = self.until_ms.saturating_sub(self.from_ms).div_ceil(1_000);
        write!(f, "refused in {seconds} s: {}", counts.join(", "))
    }
}

/// As `conclave authority` shows it.
fn fingerprint(sha256: &[u8]) -> String {
    let groups: Vec<_> = sha256.chunks(2).take(6).map(hex::encode).collect();
    groups.join("-")
}

/// Level 2 has none of these records.
macro_rules! only_typed {
    ($($kind:ty),+) => {
        $(impl FromText for $kind {
            fn from_text(_: &str) -> Option<Self> {
                None
            }
        })+
    };
}

only_typed!(
    CertificateFacts,
    ReloadedSettings,
    TrustChange,
    FailedLogins
);
