//! Gives the nodes a console, and signs the tenant in.

use anyhow::Result;
use conclave_checker::approver::Token;
use conclave_client::v1;
use conclave_core::sha256;
use conclave_harness::pki::CONSOLE_DOMAIN;
use conclave_harness::{Browser, Cluster, Layout, NODES, WebConnection, free_address};

pub(crate) const SECRET: &str = "00112233445566778899aabbccddeeff";

/// Gives each node a console, and returns their addresses.
pub(super) fn configure(layout: &Layout) -> Result<Vec<String>> {
    let add = |id| {
        let (address, files) = (free_address()?, layout.dir().join(format!("pki/node{id}")));
        let files = files.display();
        let section = format!(
            "[console]\nlisten = '{address}'\ndomain = '{CONSOLE_DOMAIN}'\ncert = '{files}.pem'\nkey = '{files}.key'\n[tls]"
        );
        layout.edit_config(id, "[tls]", &section)?;
        Ok(address)
    };
    NODES.map(add).collect()
}

/// Adds a passkey at the first node, and returns the cookie of a session.
pub(super) async fn sign_in(cluster: &Cluster, address: &str, name: &str) -> Result<String> {
    let invitation = v1::InvitePasskeyRequest {
        request_id: Vec::new(),
        code_hash: sha256(SECRET.as_bytes()).to_vec(),
    };
    cluster.client(name)?.invite_passkey(invitation).await?;
    let (mut node, token) = (
        WebConnection::open(&cluster.layout().pki().ca(), address).await?,
        Token::of(name),
    );
    node.ask(&browser(0).enrolling(name, SECRET, &token))
        .await?;
    browser(0).sign_in(&mut node, name, &token).await
}

pub(crate) fn browser(node: usize) -> Browser {
    Browser {
        host: format!("node{}.{CONSOLE_DOMAIN}", node + 1),
        domain: CONSOLE_DOMAIN.to_owned(),
    }
}
