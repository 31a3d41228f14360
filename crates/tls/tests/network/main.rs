//! Tests who may connect to a node, and who may not.

#![allow(clippy::unwrap_used, reason = "tests")]

mod authority;
mod credentials;
mod lock_out;
mod logins;
mod signatures;

use authority::{Authority, Issued, uri};
use conclave_contract::{Ends, network_contract};
use conclave_env::{Audience, Expect, Network, RemoteIdentity};
use conclave_tls::limits::HANDSHAKES_MAX;
use conclave_tls::{TlsError, TlsNetwork};
use conclave_types::NodeId;
use futures::{FutureExt, StreamExt};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, HandshakeKind};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;

/// An address of loopback on which nobody listens now.
pub(crate) fn free_address() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

#[tokio::test]
async fn the_network_keeps_the_contract() {
    let ca = Authority::new();
    let ends = Ends {
        node: Arc::new(ca.network("node/1")),
        other_node: Arc::new(ca.network("node/2")),
        client: Arc::new(ca.network("principal/alice")),
        peers: free_address(),
        clients: free_address().replace("127.0.0.1", "localhost"),
    };
    network_contract(ends).await;
}

/// A client with only rustls, without any of our checks.
fn stranger(ca: &Authority, with: Option<&Issued>) -> Arc<ClientConfig> {
    stranger_by(classical(), ca, with)
}

/// Offers only P-256. Every build accepts it, so no node asks for a second greeting.
#[expect(deprecated, reason = "it is to lack the post-quantum group")]
pub(crate) fn classical() -> CryptoProvider {
    CryptoProvider {
        kx_groups: vec![rustls::crypto::ring::kx_group::SECP256R1],
        ..rustls::crypto::ring::default_provider()
    }
}

pub(crate) fn stranger_by(
    provider: CryptoProvider,
    ca: &Authority,
    with: Option<&Issued>,
) -> Arc<ClientConfig> {
    use rustls_pki_types::pem::PemObject;
    use rustls_pki_types::{CertificateDer, PrivateKeyDer};
    let mut roots = rustls::RootCertStore::empty();
    roots.add(ca.certificate()).unwrap();
    let builder = ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match with {
        None => builder.with_no_client_auth(),
        Some(issued) => {
            let cert = CertificateDer::from_pem_slice(issued.cert.as_bytes()).unwrap();
            let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![cert], key).unwrap()
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

async fn shake_hands(address: &str, with: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    shake_hands_from([127, 0, 0, 1].into(), address, with).await
}

pub(crate) async fn shake_hands_from(
    from: IpAddr,
    address: &str,
    with: Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from, 0).into())?;
    let tcp = socket.connect(address.parse().unwrap()).await?;
    let name = "localhost".try_into().unwrap();
    tokio_rustls::TlsConnector::from(with)
        .connect(name, tcp)
        .await
}

/// Connects, and reads the node's answer.
pub(crate) async fn knock(
    address: &str,
    ca: &Authority,
    with: Option<&Issued>,
) -> io::Result<usize> {
    let mut stream = shake_hands(address, stranger(ca, with)).await?;
    stream.write_all(b"hello").await?;
    stream.read(&mut [0; 16]).await
}

/// Greets like a client that knows only TLS 1.2.
async fn greet_by_tls_1_2(address: &str) {
    let mut hello = vec![0x03, 0x03];
    hello.extend([7; 32]);
    // No session, one cipher suite (ECDHE-ECDSA-AES128-GCM-SHA256), no compression, one signature algorithm.
    hello.extend([0, 0, 2, 0xC0, 0x2B, 1, 0, 0, 8, 0, 13, 0, 4, 0, 2, 4, 3]);
    let length = u8::try_from(hello.len()).unwrap();
    let mut record = vec![22, 3, 1, 0, length + 4, 1, 0, 0, length];
    record.extend(hello);
    #[expect(
        clippy::disallowed_methods,
        reason = "a stranger does not use our network"
    )]
    let mut tcp = TcpStream::connect(address).await.unwrap();
    tcp.write_all(&record).await.unwrap();
    let mut answer = Vec::new();
    tcp.read_to_end(&mut answer).await.unwrap();
    assert_eq!(
        answer,
        [21, 3, 3, 0, 2, 2, 70],
        "the alert protocol_version"
    );
}

#[tokio::test]
async fn strangers_are_refused_and_counted() {
    let (ca, other_ca) = (Authority::new(), Authority::new());
    let node = ca.network("node/1");
    let address = free_address();
    let mut incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let [alice, bob, two] = ["principal/alice", "principal/bob", "node/2"].map(uri);
    let wildcard = alice.replace("alice", "*");
    let capitals = alice.replace("alice", "Alice");
    let issued = |uris: &[&str]| Some(ca.issue(uris));
    let long_ago = |params: &mut CertificateParams| {
        params.not_before = rcgen::date_time_ymd(2019, 1, 1);
        params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    };
    let server_only = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    };
    let strangers = [
        ("no certificate", None),
        ("another authority's", Some(other_ca.issue(&[&alice]))),
        ("an expired one", Some(ca.issue_with(&[&alice], long_ago))),
        (
            "one for servers only",
            Some(ca.issue_with(&[&alice], server_only)),
        ),
        ("a node's", issued(&[&two])),
        ("two names", issued(&[&alice, &bob])),
        ("a principal and a node", issued(&[&alice, &two])),
        ("no name", issued(&[])),
        ("a name of another scheme", issued(&["https://alice"])),
        (
            "a name without a cluster",
            issued(&["conclave://principal/alice"]),
        ),
        ("a name in capitals", issued(&[&capitals])),
        ("a wildcard", issued(&[&wildcard])),
    ];
    for (number, (what, issued)) in strangers.iter().enumerate() {
        let outcome = knock(&address, &ca, issued.as_ref()).await;
        assert!(
            matches!(outcome, Ok(0) | Err(_)),
            "{what} was let in: {outcome:?}"
        );
        while node.refused_connections() <= number as u64 {
            tokio::task::yield_now().await;
        }
    }
    greet_by_tls_1_2(&address).await;
    assert!(incoming.next().now_or_never().is_none(), "nobody came in");
    let client = ca.network("principal/alice");
    let _io = client
        .connect(&address, Expect::Node(NodeId(1)))
        .await
        .unwrap();
    let accepted = incoming.next().await.unwrap().unwrap();
    assert!(
        matches!(&accepted.remote().identity, RemoteIdentity::Principal(name) if name.as_str() == "alice")
    );
    assert_eq!(node.refused_connections(), strangers.len() as u64 + 1);
}

#[tokio::test]
async fn servers_are_checked_and_refusals_explained() {
    let (ca, other_ca) = (Authority::new(), Authority::new());
    let node = ca.network("node/2");
    let address = free_address();
    let _incoming = node.listen(&address, Audience::Peers).await.unwrap();
    let stranger = other_ca.network("node/1");
    let error = stranger
        .connect(&address, Expect::AnyNode)
        .await
        .err()
        .unwrap();
    assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{error}");

    let issued_elsewhere = other_ca.issue(&[&uri("node/3")]);
    let fooled = TlsNetwork::open(ca.files(&issued_elsewhere)).unwrap();
    let mut io = fooled.connect(&address, Expect::AnyNode).await.unwrap();
    let error = io.read(&mut [0; 1]).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{error}");
    assert!(
        error.to_string().contains("refused our certificate"),
        "{error}"
    );

    let impostor = ca.network("principal/mallory");
    let fake = free_address();
    let _incoming = impostor.listen(&fake, Audience::Clients).await.unwrap();
    let alice = ca.network("principal/alice");
    let error = alice.connect(&fake, Expect::AnyNode).await.err().unwrap();
    assert_eq!(
        error.to_string(),
        format!("{fake} is principal mallory, expected a node")
    );

    for bad in ["nonsense", "no port:", ":7101", "a b:1"] {
        let error = alice.connect(bad, Expect::AnyNode).await.err().unwrap();
        assert!(
            error.kind() != io::ErrorKind::PermissionDenied,
            "{bad}: {error}"
        );
    }
}

/// A resumed session would let in clients whose certificate has ended or was revoked meanwhile.
#[tokio::test]
async fn every_connection_proves_itself_anew() {
    let ca = Authority::new();
    let node = ca.network("node/1");
    let address = free_address();
    let mut incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let client = stranger(&ca, Some(&ca.issue(&[&uri("principal/alice")])));
    for _ in 0..2 {
        let mut near = shake_hands(&address, client.clone()).await.unwrap();
        let mut far = incoming.next().await.unwrap().unwrap();
        far.write_all(b"x").await.unwrap();
        far.flush().await.unwrap();
        // A client receives tickets for the next session while it reads.
        near.read_u8().await.unwrap();
        let kind = near.get_ref().1.handshake_kind();
        assert_eq!(kind, Some(HandshakeKind::Full));
    }
}

#[tokio::test]
async fn the_web_port_resumes_only_sessions_without_a_certificate() {
    let ca = Authority::new();
    let (node, address) = (ca.network("node/1"), free_address());
    let mut incoming = node.listen(&address, Audience::Strangers).await.unwrap();
    let alice = ca.issue(&[&uri("principal/alice")]);
    for (own, second) in [
        (None, HandshakeKind::Resumed),
        (Some(&alice), HandshakeKind::Full),
    ] {
        let client = stranger(&ca, own);
        for kind in [HandshakeKind::Full, second] {
            let mut near = shake_hands(&address, client.clone()).await.unwrap();
            let mut far = incoming.next().await.unwrap().unwrap();
            far.write_all(b"x").await.unwrap();
            far.flush().await.unwrap();
            near.read_u8().await.unwrap();
            assert_eq!(near.get_ref().1.handshake_kind(), Some(kind));
        }
    }
}

#[tokio::test]
async fn silent_connections_do_not_keep_others_out() {
    let ca = Authority::new();
    let node = ca.network("node/1");
    let (clients, peers) = (free_address(), free_address());
    let mut at_clients = node.listen(&clients, Audience::Clients).await.unwrap();
    let mut at_peers = node.listen(&peers, Audience::Peers).await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..HANDSHAKES_MAX + 64 {
        #[expect(
            clippy::disallowed_methods,
            reason = "a stranger does not use our network"
        )]
        silent.push(TcpStream::connect(&clients).await.unwrap());
    }
    let (alice, two) = (ca.network("principal/alice"), ca.network("node/2"));
    let _alice = alice.connect(&clients, Expect::AnyNode).await.unwrap();
    at_clients.next().await.unwrap().unwrap();
    let _two = two.connect(&peers, Expect::AnyNode).await.unwrap();
    at_peers.next().await.unwrap().unwrap();
}

#[test]
fn broken_files_are_named() {
    let (ca, other_ca) = (Authority::new(), Authority::new());
    let node = uri("node/1");
    let good = ca.issue(&[&node]);
    let authority = std::fs::read_to_string(ca.dir().join("ca.pem")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
    let open = || TlsNetwork::from_files(&path("ca"), &path("cert"), &path("key"));
    let reset = || {
        write("ca", &authority);
        write("cert", &good.cert);
        write("key", &good.key);
    };
    reset();
    assert_eq!(open().unwrap().identity(), RemoteIdentity::Node(NodeId(1)));
    let refused = |what: &str, is_expected: &dyn Fn(&TlsError) -> bool| {
        let error = open().err().expect(what);
        assert!(is_expected(&error), "{what}: {error}");
        assert!(
            error.to_string().contains(&*dir.path().to_string_lossy()),
            "{error}"
        );
        reset();
    };
    for name in ["ca", "cert", "key"] {
        std::fs::remove_file(path(name)).unwrap();
        refused(
            "a missing file",
            &|error| matches!(error, TlsError::Input(it) if it.is_not_found()),
        );
        write(name, "");
        refused("an empty file", &|error| {
            error.to_string().contains("found an empty file")
        });
        let rubbish = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        write(name, rubbish);
        refused("rubbish", &|error| {
            error.to_string().contains("line 1: this block is damaged")
        });
    }
    let expired = ca.issue_with(&[&node], |params| {
        params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    });
    write("cert", &expired.cert);
    refused("an expired one", &|error| {
        matches!(error, TlsError::Expired { .. })
    });
    write("cert", &ca.issue(&[]).cert);
    refused("a nameless one", &|error| {
        matches!(error, TlsError::Nameless { .. })
    });
    write("key", &other_ca.issue(&[]).key);
    refused("another's key", &|error| {
        matches!(error, TlsError::Mismatch { .. })
    });
}
