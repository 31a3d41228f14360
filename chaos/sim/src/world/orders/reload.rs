//! Simulated nodes have neither files nor certificates. So a reload makes up what a real node would find in them.

use conclave_core::observations::{
    CertificateEvent, EventKind, Holder, LoginKind, Observation, Trusted, TrustedKind,
};
use conclave_core::{Later, Pairs, TimeMs};
use conclave_server::NodeContext;

/// So few that observations repeat.
const VARIANTS: u8 = 4;

pub(crate) async fn reload(node: &NodeContext) {
    let [byte] = node.env.entropy.draw();
    let (sha256, name) = ([byte % VARIANTS; 32], format!("name{}", byte % VARIANTS));
    let authority = Trusted {
        kind: TrustedKind::Authority,
        name: name.clone(),
        sha256,
    };
    let (all, at_start) = ([authority].into(), false);
    node.observe(None, Observation::Trust { all, at_start });
    for kind in [EventKind::Seen, EventKind::Issued, EventKind::Revoked] {
        let holder = Holder {
            is_node: false,
            name: name.clone(),
            key_sha256: sha256,
            sha256,
            begins: TimeMs(1),
            ends: TimeMs(2),
        };
        let event = CertificateEvent {
            kind,
            issuer: "CN=simulated".to_owned(),
            serial: name.clone(),
            holder: Some(holder),
            later: Later::default(),
        };
        node.observe(None, Observation::Certificate(event));
    }
    let failures = Observation::FailedLogins {
        from: node.env.clock.now(),
        counts: [(LoginKind::ApiCertificate, 1)].into(),
        sources: Pairs::default(),
    };
    node.observe(None, failures);
    node.record_reload(None, &["web"]).await;
}
