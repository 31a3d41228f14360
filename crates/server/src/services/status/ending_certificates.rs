//! Finds the certificates of principals that end soon, and what mends each.

use crate::certificate_store::{CertificateStore, Held};
use crate::context::NodeContext;
use crate::limits::{CERTIFICATE_NOTICE, ENDING_CERTIFICATES_MAX};
use crate::time::timestamp;
use conclave_core::{Authentication, PrincipalName, State, TimeMs};
use conclave_pki::{Certificate, RevocationList};
use conclave_proto::v1::{CertificateRemedy as Remedy, EndingCertificate};
use std::collections::BTreeSet;

impl NodeContext {
    /// Whether [`Self::ending_certificates`] has any that only the nodes which have seen them know.
    pub(super) fn has_late_callers(&self) -> bool {
        let is_seen_only = |it: &EndingCertificate| {
            it.principal.is_empty()
                && ![Remedy::RenewAll, Remedy::RenewByName].contains(&it.remedy())
        };
        self.ending_certificates(|_| false).iter().any(is_seen_only)
    }

    /// The earliest first. `may_name` says which principals the reader may learn of, besides the custodians.
    pub(crate) fn ending_certificates(
        &self,
        may_name: impl Fn(&PrincipalName) -> bool,
    ) -> Vec<EndingCertificate> {
        let (Ok(host), Some(replica)) = (self.host(), self.replica.any()) else {
            return Vec::new();
        };
        let (store, now) = (host.certificates(), self.env.clock.now());
        let (custodians, chains) = replica.with_state(|state| {
            let names = state.custody().into_iter().flat_map(|it| &it.custodians);
            let names: BTreeSet<_> = names.map(|it| it.name.clone()).collect();
            let known = &state.custodians().succession().later.certificates;
            let chains: Vec<_> = names
                .iter()
                .filter_map(|it| known.get(it)?.first().cloned())
                .collect();
            (names, chains)
        });
        let of_custodians = Certificate::parse_all(&chains)
            .into_iter()
            .filter_map(Held::of);
        let mut found = candidates(store, &of_custodians.collect::<Vec<_>>(), now);
        if found.is_empty() {
            return Vec::new();
        }
        let is_trusted = trust_of(store);
        found.retain(|(it, _)| is_trusted(it));
        replica.with_state(|state| found.retain(|(it, _)| stands(state, it)));
        found.sort_by_key(|(it, _)| (it.ends, it.key));
        found.dedup_by_key(|(it, _)| it.key);
        let shown = |(it, remedy): (Held, Remedy)| {
            let name = Some(&it.name).filter(|it| custodians.contains(*it) || may_name(it));
            EndingCertificate {
                principal: name.map_or_default(ToString::to_string),
                ends_at: Some(timestamp(it.ends)),
                remedy: remedy.into(),
            }
        };
        found
            .into_iter()
            .take(ENDING_CERTIFICATES_MAX)
            .map(shown)
            .collect()
    }
}

/// Also those that are revoked.
fn candidates(
    store: &CertificateStore,
    of_custodians: &[Held],
    now: TimeMs,
) -> Vec<(Held, Remedy)> {
    let notice_ms = u64::try_from(CERTIFICATE_NOTICE.as_millis()).unwrap_or(u64::MAX);
    let soon = now.plus(notice_ms);
    let custodians: BTreeSet<_> = of_custodians.iter().map(|it| it.key).collect();
    let issued = store.registered_ending(soon).into_iter().filter_map(|it| {
        let (has_ended, is_short) = (it.ends < now, it.is_short());
        // A short certificate was meant to end, and an old end surprises nobody.
        let is_over = has_ended && (is_short || it.ends.plus(notice_ms) < now);
        let remedy = if has_ended || is_short {
            Remedy::RenewByName
        } else {
            Remedy::RenewAll
        };
        (!is_over || custodians.contains(&it.key)).then_some((it, remedy))
    });
    let unregistered = if store.is_managed() {
        Remedy::RenewAll
    } else {
        Remedy::OwnAuthority
    };
    // All nodes know which certificate a custodian has used last.
    let seen = store.seen_ending(soon).into_iter();
    let seen = seen.filter(|it| of_custodians.iter().all(|own| own.name != it.name));
    let used: Vec<_> = seen
        .chain(of_custodians.iter().filter(|it| it.ends < soon).cloned())
        .collect();
    let used = used.into_iter().filter_map(|it| {
        let remedy = match store.registered(&it.key) {
            Some(newest) if newest.ends < soon || it.ends.plus(notice_ms) < now => None,
            Some(_) if store.has_renewal(&it.key) => Some(Remedy::Fetch),
            Some(_) => Some(Remedy::Admit),
            None if custodians.contains(&it.key) => Some(unregistered),
            None => (it.ends >= now && conclave_tls::is_ending(it.certificate.der(), now))
                .then_some(unregistered),
        };
        Some((it, remedy?))
    });
    issued.chain(used).collect()
}

/// Whether this node trusts the certificate's authority, and has no list that revokes it.
fn trust_of(store: &CertificateStore) -> impl Fn(&Held) -> bool {
    let authorities = Certificate::parse_all(&store.network().authorities());
    let issuers: BTreeSet<_> = authorities.iter().map(Certificate::subject_text).collect();
    let lists = store.network().revocation_lists();
    let lists: Vec<_> = lists
        .iter()
        .filter_map(|it| RevocationList::parse(it))
        .collect();
    let is_managed = store.is_managed();
    move |it| {
        let (issuer, serial) = (it.certificate.issuer_text(), it.certificate.serial());
        let is_revoked = lists
            .iter()
            .any(|it| it.issuer == issuer && it.serials.contains(&serial));
        // An operator's own authority may sign through an intermediate one.
        !is_revoked && (!is_managed || issuers.contains(&issuer))
    }
}

fn stands(state: &State, it: &Held) -> bool {
    let proof = Authentication::Certificate(it.key);
    state
        .standing(&it.name, &proof, state.time())
        .check()
        .is_ok()
}
