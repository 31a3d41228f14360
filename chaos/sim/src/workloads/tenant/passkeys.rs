//! Adds, uses, renews and revokes a passkey, each time at some node's console.

use super::{DEADLINE, NAME, Tenant};
use crate::world::hosts::{CONSOLE_PORT, host};
use crate::world::network::SimNetwork;
use anyhow::Result;
use conclave_checker::approver::Token;
use conclave_client::v1;
use conclave_core::sha256;
use conclave_env::RemoteIdentity;
use conclave_harness::{Browser, WebConnection};
use rand::{Rng as _, RngExt as _};
use std::sync::Arc;
use tokio::time::timeout;

impl Tenant {
    pub(super) async fn work_on_a_passkey(&mut self) -> Result<()> {
        let (token, client) = (
            Token::of(&self.rng.next_u64().to_string()),
            self.client.clone(),
        );
        let secret = format!("{:032x}", self.rng.random::<u128>());
        let code_hash = sha256(secret.as_bytes()).to_vec();
        client
            .invite_passkey(v1::InvitePasskeyRequest {
                code_hash,
                ..Default::default()
            })
            .await?;
        self.browse(async |browser, node| {
            node.ask(&browser.enrolling(NAME, &secret, &token)).await
        })
        .await?;
        let cookie = self
            .browse(async |browser, node| browser.sign_in(node, NAME, &token).await)
            .await;
        let [_, fingerprint] = token.fingerprints();
        if self.rng.random() {
            drop(
                client
                    .renew_passkey(v1::RenewPasskeyRequest {
                        fingerprint,
                        ..Default::default()
                    })
                    .await,
            );
        }
        client
            .revoke_passkeys(v1::RevokePasskeysRequest::default())
            .await?;

        // P1, at whichever node.
        let cookie = cookie?;
        let page = self
            .browse(async |browser, node| node.ask(&browser.get("/keys", &cookie)).await)
            .await?;
        assert_ne!(
            page.status, 200,
            "a session has outlived the revocation of its passkey"
        );
        Ok(())
    }

    async fn browse<T>(
        &mut self,
        visit: impl AsyncFnOnce(&Browser, &mut WebConnection) -> Result<T>,
    ) -> Result<T> {
        let host = host(self.machine().id);
        let network = SimNetwork::new(
            RemoteIdentity::Stranger(Arc::default()),
            self.shared.wires.clone(),
        );
        let visiting = async {
            let mut node = WebConnection::over(&network, &format!("{host}:{CONSOLE_PORT}")).await?;
            visit(
                &Browser {
                    domain: host.clone(),
                    host,
                },
                &mut node,
            )
            .await
        };
        timeout(DEADLINE, visiting).await?
    }
}
