//! A thief has the key that signs the certificates of logins. He makes no node with it.

use crate::authority::{Authority, uri};
use crate::free_address;
use conclave_env::network::LOGIN_AUTHORITY;
use conclave_env::{Audience, Expect, Network, Remote, RemoteIdentity};
use conclave_tls::{TlsDialer, TlsNetwork, subject_of};
use conclave_types::Authentication;
use futures::StreamExt as _;
use rcgen::{DistinguishedName, DnType, KeyPair, PKCS_ED25519};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;
use tokio::io::AsyncReadExt as _;

fn logins() -> (Authority, [u8; 32]) {
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let public = key.public_key_raw().try_into().unwrap();
    let authority = Authority::with_key(key, |params| {
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::CommonName, LOGIN_AUTHORITY);
    });
    (authority, public)
}

fn showing(ca: &Authority, by: &Authority, who: &str) -> Arc<dyn Network> {
    let issued = by.issue(&[&uri(who)]);
    let chain = [CertificateDer::from_pem_slice(issued.cert.as_bytes())
        .unwrap()
        .to_vec()];
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    let dialer = TlsDialer::new(&ca.dir().join("ca.pem")).unwrap();
    dialer.presenting(&chain, key.secret_der()).unwrap()
}

/// `None` if the node closes the connection.
async fn seen(node: &TlsNetwork, audience: Audience, caller: &dyn Network) -> Option<Remote> {
    let address = free_address();
    let mut incoming = node.listen(&address, audience).await.unwrap();
    let mut io = caller.connect(&address, Expect::AnyNode).await.ok()?;
    tokio::select! {
        accepted = incoming.next() => Some(accepted?.ok()?.remote().clone()),
        _ = io.read_u8() => None,
    }
}

#[tokio::test]
async fn the_authority_of_logins_makes_only_principals() {
    let (ca, (authority, public), (other, _)) = (Authority::new(), logins(), logins());
    let (node, alice) = (
        ca.network("node/1"),
        showing(&ca, &authority, "principal/alice"),
    );
    assert_eq!(seen(&node, Audience::Clients, &*alice).await, None);
    node.trust_logins(Arc::new(move || Some(public)));
    let remote = seen(&node, Audience::Clients, &*alice).await.unwrap();
    assert!(matches!(
        remote.authentication,
        Some(Authentication::Login(_))
    ));

    let (forged, twin) = (
        showing(&ca, &authority, "node/2"),
        showing(&ca, &other, "principal/alice"),
    );
    for (audience, caller) in [
        (Audience::Peers, &forged),
        (Audience::Clients, &forged),
        (Audience::Peers, &alice),
        (Audience::Clients, &twin),
    ] {
        assert_eq!(seen(&node, audience, &**caller).await, None, "{audience:?}");
    }
    // Not even a node that has this authority among its files by mistake.
    ca.trust(&authority);
    assert_eq!(
        seen(&ca.network("node/1"), Audience::Peers, &*forged).await,
        None
    );
}

#[tokio::test]
async fn the_port_for_strangers_names_nobody() {
    let ca = Authority::new();
    let (node, bare) = (
        ca.network("node/1"),
        TlsDialer::new(&ca.dir().join("ca.pem")).unwrap(),
    );
    assert_eq!(seen(&node, Audience::Clients, &bare).await, None);
    for (caller, count) in [
        (&bare as &dyn Network, 0),
        (&*showing(&ca, &ca, "principal/admin"), 1),
    ] {
        let remote = seen(&node, Audience::Strangers, caller).await.unwrap();
        assert!(matches!(remote.identity, RemoteIdentity::Stranger(chain) if chain.len() == count));
        assert_eq!(remote.authentication, None);
    }
}

/// With (r, s), (r, n − s) is a valid ECDSA signature, too. So a thief can change the last bytes of a stolen certificate.
#[test]
fn a_certificate_keeps_its_id_when_its_signature_changes() {
    let issued = Authority::new().issue(&[&uri("principal/alice")]);
    let mut der = CertificateDer::from_pem_slice(issued.cert.as_bytes())
        .unwrap()
        .to_vec();
    let before = subject_of(&der).unwrap();
    *der.last_mut().unwrap() ^= 1;
    assert_eq!(subject_of(&der).unwrap(), before);
}
