//! Turns certificates and revocation lists into observations.

use crate::certificate_store::CertificateStore;
use crate::config::Config;
use crate::limits::REVOCATIONS_RECORDED_MAX;
use conclave_core::limits::TRUSTED_MAX;
use conclave_core::observations::{
    CertificateEvent, EventKind, Holder, Trusted, TrustedKind, plain,
};
use conclave_core::{Later, sha256};
use conclave_env::RemoteIdentity;
use conclave_pki::{CALLER, Certificate, RevocationList};
use conclave_tls::{TlsNetwork, invitation_of};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// All by which the node accepts or refuses the certificates of others.
pub(crate) fn trusted(network: &TlsNetwork, settings: &Config) -> BTreeSet<Trusted> {
    let item = |kind, name: &str, content: &[u8]| Trusted {
        kind,
        name: plain(name),
        sha256: sha256(content),
    };
    let mut all = BTreeSet::new();
    for it in Certificate::parse_all(&network.authorities()) {
        all.insert(item(TrustedKind::Authority, &it.subject_text(), it.der()));
    }
    for it in settings.web.iter().flat_map(|it| &it.certificates) {
        let side = if it.of_home { " of home" } else { "" };
        let name = format!(
            "{}{side} for the common name {}",
            it.principal, it.common_name
        );
        let authorities = it.authorities.iter();
        all.extend(authorities.map(|der| item(TrustedKind::WebCertificate, &name, der)));
    }
    // Not by its bytes: an authority signs the same list again and again.
    for RevocationList { issuer, serials } in lists(network) {
        let name = format!("{} revoked by {issuer}", serials.len());
        let content = format!("{issuer}\n{}", Vec::from_iter(serials).join("\n"));
        all.insert(item(TrustedKind::RevocationList, &name, content.as_bytes()));
    }
    if all.len() > TRUSTED_MAX {
        let mut named = Vec::from_iter(all);
        let rest = named.split_off(TRUSTED_MAX - 1);
        let content = rest
            .iter()
            .flat_map(|it| [sha256(it.name.as_bytes()), it.sha256]);
        let content: Vec<_> = content.flatten().collect();
        named.push(item(
            TrustedKind::More,
            &format!("{} items", rest.len()),
            &content,
        ));
        return named.into_iter().collect();
    }
    all
}

/// What the authority has reported at its last visit, and then what the revocation lists say.
pub(crate) fn delivered_events(store: &CertificateStore) -> VecDeque<CertificateEvent> {
    let reported = Certificate::parse_all(&store.unrecorded());
    let issued = reported
        .iter()
        .filter_map(|it| event(EventKind::Issued, it));
    let mut events: VecDeque<_> = issued.collect();
    let holder =
        |it: &CertificateEvent| ((it.issuer.clone(), it.serial.clone()), it.holder.clone());
    let holders: BTreeMap<_, _> = events.iter().map(holder).collect();
    let mut lists = lists(store.network());
    // The long list of an authority that others use too must not hide a short one.
    lists.sort_by_key(|it| it.serials.len());
    let listed = lists.iter().flat_map(|list| {
        let serials = list.serials.iter();
        serials.map(|serial| (plain(&list.issuer), plain(serial)))
    });
    events.extend(
        listed
            .take(REVOCATIONS_RECORDED_MAX)
            .map(|name| CertificateEvent {
                kind: EventKind::Revoked,
                holder: holders.get(&name).cloned().flatten(),
                issuer: name.0,
                serial: name.1,
                later: Later::default(),
            }),
    );
    events
}

/// `None` for an invitation, which can only ask for a certificate, and for the authority, which makes a new one for each visit.
pub(super) fn sight(der: &[u8], network: &TlsNetwork) -> Option<CertificateEvent> {
    let certificate = Certificate::parse(der)?;
    let who = certificate.identity()?;
    let is_authority = matches!(&who, RemoteIdentity::Principal(name) if name.as_str() == CALLER)
        && Certificate::parse_all(&network.authorities())
            .iter()
            .any(|it| it.key_id() == certificate.key_id());
    if is_authority || invitation_of(&who).is_some() {
        return None;
    }
    event(EventKind::Seen, &certificate)
}

fn event(kind: EventKind, certificate: &Certificate) -> Option<CertificateEvent> {
    let (is_node, name) = match certificate.identity()? {
        RemoteIdentity::Node(id) => (true, id.to_string()),
        RemoteIdentity::Principal(name) => (false, name.to_string()),
        RemoteIdentity::Stranger(_) => return None,
    };
    Some(CertificateEvent {
        kind,
        issuer: plain(&certificate.issuer_text()),
        serial: plain(&certificate.serial()),
        holder: Some(Holder {
            is_node,
            name,
            key_sha256: certificate.key_id(),
            sha256: sha256(certificate.der()),
            begins: certificate.begins(),
            ends: certificate.ends(),
        }),
        later: Later::default(),
    })
}

fn lists(network: &TlsNetwork) -> Vec<RevocationList> {
    let all = network.revocation_lists();
    all.iter()
        .filter_map(|it| RevocationList::parse(it))
        .collect()
}
