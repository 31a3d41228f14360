//! Rehearses with throwaway keys what a node asks of its HSM, by the node's own code. Needs no cluster, and commits nothing.
//!
//! The futures are boxed, because `conclaved` would otherwise compile all code of keys again.

use crate::error::KeystoreError;
use crate::keystore::Keystore;
use crate::root::{Ceremony, Root};
use crate::unsealed::{Keks, Unsealed, is_made_of_primes};
use conclave_core::{Algorithm, ClusterId, Custody, Protection};
use conclave_env::HsmError;
use futures::future::LocalBoxFuture;

/// A kind of key, and whether it works.
type Tried = (Algorithm, Protection, Result<(), KeystoreError>);

/// The KEKs stay in the HSM until the caller clears it.
pub struct Rehearsal {
    custody: Custody,
    unsealed: Unsealed,
}

impl Rehearsal {
    /// The HSM must be opened for this cluster, so that the keys of a real node are safe.
    pub const CLUSTER: ClusterId = ClusterId([0; 16]);

    /// Holds a ceremony, seals, and unseals.
    pub fn hold(keystore: &Keystore) -> LocalBoxFuture<'_, Result<Self, KeystoreError>> {
        Box::pin(async move {
            let ceremony = Ceremony {
                cluster: Self::CLUSTER,
                threshold: 2,
                requires_signatures: false,
                has_service_secret: false,
            };
            let (root, custody) = Root::first(keystore, ceremony).await?;
            let unseal = async || {
                keystore.hsm.clear().await?;
                let keks = root.import_keks(&custody).await?;
                Unsealed::open(keystore, Self::CLUSTER, &custody, keks).await
            };
            unseal().await?;
            let unsealed = unseal().await?;
            unsealed.data_key(32).await?;
            Ok(Self { custody, unsealed })
        })
    }

    /// Makes and uses a key of each algorithm. RSA keys take long: they are made only if asked for, and only in the HSM.
    pub fn use_keys(&self, with_rsa: bool) -> LocalBoxFuture<'_, Vec<Tried>> {
        Box::pin(async move {
            let mut tried = Vec::new();
            for protection in [Protection::Software, Protection::Hsm] {
                let with_rsa = with_rsa && protection == Protection::Hsm;
                let offered = Algorithm::ALL
                    .iter()
                    .copied()
                    .filter(|algorithm| algorithm.is_offered(protection));
                for algorithm in
                    offered.filter(|algorithm| with_rsa || !is_made_of_primes(*algorithm))
                {
                    tried.push((
                        algorithm,
                        protection,
                        self.unsealed.try_out(algorithm, protection).await,
                    ));
                }
            }
            tried
        })
    }

    /// Lets go of the HSM, as a node that stops. Returns what the node has on its disk.
    pub fn stop(self) -> Custody {
        self.custody
    }

    /// Unseals with the KEKs on the token, as after a restart.
    pub fn resume<'a>(
        keystore: &'a Keystore,
        custody: &'a Custody,
    ) -> LocalBoxFuture<'a, Result<(), KeystoreError>> {
        Box::pin(async move {
            let keks = Keks::find(keystore, Self::CLUSTER, custody).await?;
            let keks = keks.ok_or(HsmError::Unsupported {
                mechanism: "keys that outlive the process",
            })?;
            Unsealed::open(keystore, Self::CLUSTER, custody, keks)
                .await
                .map(drop)
        })
    }
}
