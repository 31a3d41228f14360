//! Makes the node's network from its configuration.

use anyhow::{Result, bail, ensure};
use conclave_core::members::{Addresses, Member};
use conclave_env::{Audience, Expect, HsmControl, Incoming, Io, Network, RemoteIdentity};
use conclave_pki::{Certificate, fingerprint};
use conclave_server::config::{Config, ManagedFiles, TlsKey};
use conclave_tls::{CertificateKey, PrivateKey, Site, TlsFiles, TlsNetwork};
use std::io;
use std::sync::Arc;

/// For a node that calls nobody, and that nobody calls.
pub(crate) struct NoNetwork;

pub(crate) async fn open(
    hsm: &HsmControl,
    config: &Config,
    may_have_ended: bool,
) -> Result<Arc<TlsNetwork>> {
    let member = config.this_member();
    let network = TlsNetwork::open_with(&files(hsm, config).await?, may_have_ended)?
        .with_addresses(called_at(member, member.addresses()))
        .with_default_cluster(
            config
                .takes_certificates_without_cluster()
                .then_some(config.cluster),
        );
    check_identity(&network, config)?;
    network.require_post_quantum(config.tls.require_post_quantum.clone());
    let network = network
        .with_connections_max(config.connections_max)
        .with_site(site(config)?);
    Ok(Arc::new(network.with_proxies(config.proxies.clone())))
}

/// Custodians know the node by this (docs/operate/custodians.md).
pub(crate) fn key_fingerprint(network: &TlsNetwork) -> String {
    let own = Certificate::parse(&network.certificate()).expect("the network has parsed it");
    fingerprint(own.public_key())
}

pub(crate) async fn files(hsm: &HsmControl, config: &Config) -> Result<TlsFiles> {
    let tls = config.tls.clone();
    let list = ManagedFiles::of(&config.data_dir).crl();
    ensure!(
        tls.managed || !tls.crl.is_empty() || !list.exists(),
        "without tls.managed, revoked certificates would work again: name {} in tls.crl, or delete this file",
        list.display()
    );
    let key = match tls.key {
        TlsKey::File(path) => PrivateKey::File(path),
        TlsKey::Hsm(label) => PrivateKey::InHsm(CertificateKey::find(hsm.clone(), &label).await?),
    };
    let configured = TlsFiles {
        ca: tls.ca,
        cert: tls.cert,
        key,
        crl: tls.crl,
    };
    Ok(match config.managed_files() {
        Some(managed) => managed.applied_to(configured),
        None => configured,
    })
}

pub(crate) fn site(config: &Config) -> Result<Option<Site>> {
    let console = config.console.as_ref();
    let site = console.map(|it| {
        Site::open(
            &it.cert,
            &it.key,
            &config.this_member().console_host(&it.domain),
        )
    });
    Ok(site.transpose()?)
}

/// Nobody calls the API of a tiebreaker.
pub(crate) fn called_at(member: &Member, Addresses { api, peer }: Addresses) -> Vec<String> {
    (!member.is_tiebreaker)
        .then_some(api)
        .into_iter()
        .chain([peer])
        .collect()
}

/// Refuses a certificate that does not name this node and its cluster.
fn check_identity(network: &TlsNetwork, config: &Config) -> Result<()> {
    let (node, cluster, path) = (config.node, config.cluster, network.files().cert);
    let (found, Some(found_cluster)) = (network.identity(), network.cluster()) else {
        bail!(
            "tls.cert {} names no cluster: get a certificate for the URI conclave://{cluster}/node/{node}, or set \
             tls.certificates_without_cluster = true",
            path.display()
        );
    };
    ensure!(
        found == RemoteIdentity::Node(node) && found_cluster == cluster,
        "tls.cert {} names {found} of cluster {found_cluster}, and this is node {node} of cluster {cluster}: its URI \
         subject alternative name must be conclave://{cluster}/node/{node}",
        path.display()
    );
    Ok(())
}

#[async_trait::async_trait]
impl Network for NoNetwork {
    async fn connect(&self, _: &str, _: Expect) -> io::Result<Io> {
        Err(io::ErrorKind::NetworkUnreachable.into())
    }

    async fn listen(&self, _: &str, _: Audience) -> io::Result<Incoming> {
        Ok(Box::pin(futures::stream::pending()))
    }
}
