//! Counts failed logins in constant memory. Of a caller, it keeps nothing but the address.

use crate::limits::FAILURE_SOURCES_COUNTED;
use conclave_core::limits::FAILURE_SOURCES_MAX;
use conclave_core::observations::{LoginKind, Observation};
use conclave_core::{Pairs, TimeMs};
use conclave_tls::network_of;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

pub(super) struct Failures {
    from: TimeMs,
    began: Instant,
    counts: BTreeMap<LoginKind, u64>,
    /// As in Misra and Gries, "Finding repeated elements" (1982): each count is too low by at most the total, divided by one more
    /// than the number of counters.
    sources: BTreeMap<IpAddr, u64>,
}

impl Failures {
    pub(super) fn new(from: TimeMs) -> Self {
        Self {
            from,
            began: Instant::now(),
            counts: BTreeMap::new(),
            sources: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, kind: LoginKind, address: &str) {
        *self.counts.entry(kind).or_default() += 1;
        let Ok(address) = address.parse::<SocketAddr>() else {
            return;
        };
        *self.sources.entry(network_of(address.ip())).or_default() += 1;
        if self.sources.len() > FAILURE_SOURCES_COUNTED {
            self.sources.retain(|_, count| {
                *count -= 1;
                *count > 0
            });
        }
    }

    pub(super) fn age(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn into_summary(self) -> Observation {
        let mut sources = Vec::from_iter(self.sources);
        sources.sort_by_key(|(_, count)| Reverse(*count));
        let text = |(source, count): (IpAddr, u64)| {
            let prefix = if source.is_ipv6() { "/64" } else { "" };
            (format!("{source}{prefix}"), count.to_string())
        };
        let most = sources.into_iter().take(FAILURE_SOURCES_MAX).map(text);
        Observation::FailedLogins {
            from: self.from,
            counts: self.counts,
            sources: Pairs::new(most.collect()).expect("a few addresses fit"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_neither_fills_the_memory_nor_hides_a_frequent_source() {
        let mut failures = Failures::new(TimeMs(1));
        for number in 0..10_000 {
            failures.add(LoginKind::ApiKey, &format!("[2001:db8:{number:x}::1]:1"));
            if number % 10 == 0 {
                failures.add(LoginKind::Passkey, &format!("[2001:db9::{number:x}]:2"));
            }
            assert!(failures.sources.len() <= FAILURE_SOURCES_COUNTED);
        }
        let Observation::FailedLogins {
            counts, sources, ..
        } = failures.into_summary()
        else {
            panic!("it is no summary");
        };
        assert_eq!(
            counts,
            [(LoginKind::ApiKey, 10_000), (LoginKind::Passkey, 1_000)].into()
        );
        assert!(sources.len() <= FAILURE_SOURCES_MAX);
        let frequent: u64 = sources.get("2001:db9::/64").unwrap().parse().unwrap();
        assert!((1_000 - 11_000 / 65..=1_000).contains(&frequent));
    }
}
