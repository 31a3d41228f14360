//! Certificates that are renewed, revoked, or of another cluster, while connections are open.

use crate::authority::{Authority, CLUSTER, replace, uri};
use crate::{free_address, knock};
use conclave_env::os::OsClock;
use conclave_env::{Audience, Clock as _, CredentialKind, Expect, Io, Network};
use conclave_tls::limits::CREDENTIALS_LOOK_INTERVAL;
use conclave_tls::{TlsError, TlsFiles, TlsNetwork};
use conclave_types::{NodeId, TimeMs};
use futures::StreamExt as _;
use rcgen::{DnType, date_time_ymd};
use std::time::Duration;
use std::{fs, io};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

const SOON: Duration = Duration::from_secs(20);

pub(crate) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + SOON;
    while !holds().await {
        assert!(Instant::now() < deadline, "in vain: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn exchange(near: &mut Io, far: &mut Io) {
    near.write_all(b"x").await.unwrap();
    near.flush().await.unwrap();
    assert_eq!(far.read_u8().await.unwrap(), b'x');
}

/// Connects, and waits until the node has accepted or closed the connection.
async fn try_to_enter(client: &TlsNetwork, address: &str) -> io::Result<()> {
    let mut io = client.connect(address, Expect::AnyNode).await?;
    match timeout(Duration::from_millis(200), io.read_u8()).await {
        Ok(Err(error)) => Err(error),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}

#[tokio::test]
async fn a_twin_of_another_cluster_is_refused() {
    let ca = Authority::new();
    let other = CLUSTER.replace('0', "f");
    let node = ca.network("node/1");
    let (peers, clients) = (free_address(), free_address());
    let _peers = node.listen(&peers, Audience::Peers).await.unwrap();
    let _clients = node.listen(&clients, Audience::Clients).await.unwrap();

    // The node refuses the twin, and the twin refuses the node.
    for (twin, address) in [("node/2", &peers), ("principal/admin", &clients)] {
        let issued = ca.issue(&[&format!("conclave://{other}/{twin}")]);
        let answer = knock(address, &ca, Some(&issued)).await;
        assert!(matches!(answer, Ok(0) | Err(_)), "{twin} was let in");
        let twin = TlsNetwork::open(ca.files(&issued)).unwrap();
        let error = twin.connect(address, Expect::AnyNode).await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{error}");
        let text = error.to_string();
        assert!(text.contains(CLUSTER) && text.contains(&other), "{text}");
    }
}

#[tokio::test]
async fn a_revoked_certificate_loses_its_connections() {
    let ca = Authority::new();
    let [alice, bob] = ["alice", "bob"].map(|name| ca.issue(&[&uri(&format!("principal/{name}"))]));
    let mut files = ca.files(&ca.issue(&[&uri("node/1")]));
    files.crl = vec![ca.revoke(&[])];
    let node = TlsNetwork::open(files).unwrap();
    let address = free_address();
    let mut incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let serial = alice.serial;
    let [alice, bob] = [alice, bob].map(|it| TlsNetwork::open(ca.files(&it)).unwrap());
    let mut near_alice = alice.connect(&address, Expect::AnyNode).await.unwrap();
    let mut far_alice = incoming.next().await.unwrap().unwrap();
    let mut near_bob = bob.connect(&address, Expect::AnyNode).await.unwrap();
    let mut far_bob = incoming.next().await.unwrap().unwrap();
    exchange(&mut near_alice, &mut far_alice).await;

    ca.revoke(&[serial]);
    let ended = timeout(SOON, far_alice.read_u8()).await.unwrap();
    assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    let error = try_to_enter(&alice, &address).await.unwrap_err();
    assert!(error.to_string().contains("CertificateRevoked"), "{error}");
    exchange(&mut near_bob, &mut far_bob).await;
    assert!(try_to_enter(&bob, &address).await.is_ok());
}

/// A client of HTTP/2 writes before it reads, and gives up at the first write that fails.
#[tokio::test]
async fn a_refused_client_that_writes_first_learns_why() {
    let ca = Authority::new();
    let alice = ca.issue(&[&uri("principal/alice")]);
    let mut files = ca.files(&ca.issue(&[&uri("node/1")]));
    files.crl = vec![ca.revoke(&[alice.serial])];
    let (node, address) = (TlsNetwork::open(files).unwrap(), free_address());
    let _incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let alice = TlsNetwork::open(ca.files(&alice)).unwrap();
    let mut near = alice.connect(&address, Expect::AnyNode).await.unwrap();
    for _ in 0..16 {
        near.write_all(b"x").await.unwrap();
        near.flush().await.unwrap();
        tokio::task::yield_now().await;
    }
    let error = near.read_u8().await.unwrap_err();
    assert!(error.to_string().contains("CertificateRevoked"), "{error}");
}

/// When an authority is replaced, the old one stays in the file until all certificates are new.
#[tokio::test]
async fn an_authority_that_ends_takes_only_its_own_with_it() {
    let soon = Duration::from_millis(OsClock.now().0) + Duration::from_secs(3);
    let old_ca = Authority::with(|it| {
        it.distinguished_name.push(DnType::CommonName, "old");
        it.not_after = date_time_ymd(1970, 1, 1) + soon;
    });
    let ca = Authority::new();
    ca.trust(&old_ca);
    let mut files = ca.files(&ca.issue(&[&uri("node/1")]));
    files.crl = vec![ca.revoke(&[]), old_ca.revoke(&[])];
    let node = TlsNetwork::open(files.clone()).unwrap();
    let address = free_address();
    let _incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let late = TlsNetwork::open(ca.files(&old_ca.issue(&[&uri("principal/late")]))).unwrap();
    let alice = ca.issue(&[&uri("principal/alice")]);
    let serial = alice.serial;
    let alice = TlsNetwork::open(ca.files(&alice)).unwrap();
    let is_refused = async |client: &TlsNetwork| try_to_enter(client, &address).await.is_err();
    eventually("the old authority counts no more", async || {
        is_refused(&late).await
    })
    .await;
    assert!(!is_refused(&alice).await);
    ca.revoke(&[serial]);
    eventually("revocations count", async || is_refused(&alice).await).await;
    assert!(TlsNetwork::open(files).is_ok(), "a node can start");

    let error = TlsNetwork::open(old_ca.files(&ca.issue(&[&uri("node/1")]))).err();
    assert!(matches!(error, Some(TlsError::Expired { .. })), "{error:?}");
}

#[tokio::test]
async fn revocations_count_though_other_files_are_broken() {
    let ca = Authority::new();
    let other_ca = Authority::with(|it| it.distinguished_name.push(DnType::CommonName, "other"));
    let files = ca.files(&ca.issue(&[&uri("node/1")]));
    let files = TlsFiles {
        crl: vec![ca.revoke(&[]), other_ca.revoke(&[])],
        ..files
    };
    let node = TlsNetwork::open(files.clone()).unwrap();
    let address = free_address();
    let _incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let alice = ca.issue(&[&uri("principal/alice")]);
    let serial = alice.serial;
    let alice = TlsNetwork::open(ca.files(&alice)).unwrap();
    assert!(try_to_enter(&alice, &address).await.is_ok());

    replace(&files, &ca.issue(&[&uri("node/2")]));
    fs::write(&files.crl[1], "rubbish").unwrap();
    ca.revoke(&[serial]);
    eventually("the revocation counts", async || {
        try_to_enter(&alice, &address).await.is_err()
    })
    .await;
    let bob = ca.network("principal/bob");
    assert!(try_to_enter(&bob, &address).await.is_ok());
}

#[tokio::test]
async fn a_revoked_node_is_not_called_any_more() {
    let ca = Authority::new();
    let revoked = ca.issue(&[&uri("node/2")]);
    let node = TlsNetwork::open(ca.files(&revoked)).unwrap();
    let address = free_address();
    let mut incoming = node.listen(&address, Audience::Peers).await.unwrap();
    let mut files = ca.files(&ca.issue(&[&uri("node/1")]));
    files.crl = vec![ca.revoke(&[])];
    let caller = TlsNetwork::open(files).unwrap();
    let mut near = caller.connect(&address, Expect::AnyNode).await.unwrap();
    let _far = incoming.next().await.unwrap().unwrap();

    ca.revoke(&[revoked.serial]);
    let ended = timeout(SOON, near.read_u8()).await.unwrap();
    assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    let error = caller.connect(&address, Expect::AnyNode).await.err();
    assert!(error.unwrap().to_string().contains("Revoked"));
}

#[tokio::test]
async fn renewed_certificates_are_taken_without_a_restart() {
    let ca = Authority::new();
    let until = |year| {
        ca.issue_with(&[&uri("node/1")], |it| {
            it.not_after = date_time_ymd(year, 1, 1);
        })
    };
    let files = ca.files(&until(2100));
    let node = TlsNetwork::open(files.clone()).unwrap();
    let address = free_address();
    let mut incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let alice = ca.network("principal/alice");
    let mut near = alice.connect(&address, Expect::AnyNode).await.unwrap();
    let mut far = incoming.next().await.unwrap().unwrap();
    let before = near.remote().certified_until;

    let mut rubbish = until(2200);
    rubbish.cert.truncate(100);
    for bad in [rubbish, ca.issue(&[&uri("node/2")])] {
        replace(&files, &bad);
        sleep(CREDENTIALS_LOOK_INTERVAL * 3 / 2).await;
        let io = alice.connect(&address, Expect::Node(NodeId(1))).await;
        assert_eq!(io.unwrap().remote().certified_until, before);
    }
    replace(&files, &until(2200));
    eventually("the new certificate is shown", async || {
        let io = alice.connect(&address, Expect::AnyNode).await.unwrap();
        io.remote().certified_until > before
    })
    .await;
    let own = |it: &conclave_env::Credential| it.kind == CredentialKind::Certificate;
    let own = node.credentials().into_iter().find(own).unwrap();
    assert!(own.ends > before);
    exchange(&mut near, &mut far).await;
}

#[tokio::test]
async fn a_client_with_a_new_certificate_connects_again() {
    let ca = Authority::new();
    let node = ca.network("node/1");
    let address = free_address();
    let mut incoming = node.listen(&address, Audience::Clients).await.unwrap();
    let files = ca.files(&ca.issue(&[&uri("principal/alice")]));
    let alice = TlsNetwork::open(files.clone()).unwrap();
    let mut near = alice.connect(&address, Expect::AnyNode).await.unwrap();
    let _far = incoming.next().await.unwrap().unwrap();

    replace(&files, &ca.issue(&[&uri("principal/alice")]));
    let ended = timeout(SOON, near.read_u8()).await.unwrap();
    assert_eq!(
        ended.unwrap_err().kind(),
        io::ErrorKind::ConnectionAborted,
        "calls are worth another attempt"
    );
}

#[tokio::test]
async fn lists_that_fit_nobody_are_refused_and_late_ones_count() {
    let (ca, other_ca) = (Authority::new(), Authority::new());
    let mut files = ca.files(&ca.issue(&[&uri("node/1")]));
    files.crl = vec![other_ca.revoke(&[])];
    let error = TlsNetwork::open(files.clone()).err().unwrap();
    assert!(matches!(error, TlsError::Lists { .. }), "{error}");

    files.crl = vec![ca.revoke(&[])];
    let node = TlsNetwork::open(files).unwrap();
    let list = |it: &conclave_env::Credential| it.kind == CredentialKind::RevocationList;
    let list = node.credentials().into_iter().find(list).unwrap();
    assert_eq!(list.ends, TimeMs(1_706_745_600_000), "long ago");
}
