//! Rehearses with throwaway keys what a node asks of its HSM, by the node's own code. Needs no cluster, and commits nothing.
//!
//! The futures are boxed, because `conclaved` would otherwise compile all code of keys again.

use super::ceremony::new_custody;
use crate::error::ServiceError;
use crate::material::{Keks, Unsealed, is_made_of_primes};
use conclave_core::{Algorithm, ClusterId, Custody, Protection};
use conclave_env::{Env, HsmError};
use futures::future::LocalBoxFuture;

/// A kind of key, and whether it works.
type Tried = (Algorithm, Protection, Result<(), ServiceError>);

/// The KEKs stay in the HSM until the caller clears it.
pub struct Rehearsal {
    custody: Custody,
    unsealed: Unsealed,
}

impl Rehearsal {
    /// The HSM must be opened for this cluster, so that the keys of a real node are safe.
    pub const CLUSTER: ClusterId = ClusterId([0; 16]);

    /// Holds a ceremony, seals, and unseals.
    pub fn hold(env: &Env) -> LocalBoxFuture<'_, Result<Self, ServiceError>> {
        Box::pin(async move {
            let (root_key, custody) = new_custody(env, Self::CLUSTER, 2).await?;
            let unseal = async || {
                env.hsm.clear().await?;
                let keks = Keks::import(env, Self::CLUSTER, &custody, &root_key).await?;
                Unsealed::open(env, Self::CLUSTER, &custody, keks).await
            };
            unseal().await?;
            let unsealed = unseal().await?;
            unsealed.data_key(env, 32).await?;
            Ok(Self { custody, unsealed })
        })
    }

    /// Makes and uses a key of each algorithm. RSA keys take long: they are made only if asked for, and only in the HSM.
    pub fn use_keys<'a>(&'a self, env: &'a Env, with_rsa: bool) -> LocalBoxFuture<'a, Vec<Tried>> {
        Box::pin(async move {
            let mut tried = Vec::new();
            for protection in [Protection::Software, Protection::Hsm] {
                let with_rsa = with_rsa && protection == Protection::Hsm;
                let offered = Algorithm::ALL
                    .iter()
                    .copied()
                    .filter(|it| it.is_offered(protection));
                for algorithm in offered.filter(|it| with_rsa || !is_made_of_primes(*it)) {
                    tried.push((
                        algorithm,
                        protection,
                        self.unsealed.try_out(env, algorithm, protection).await,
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
        env: &'a Env,
        custody: &'a Custody,
    ) -> LocalBoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let keks = Keks::find(env, Self::CLUSTER, custody).await?;
            let keks = keks.ok_or(HsmError::Unsupported {
                mechanism: "keys that outlive the process",
            })?;
            Unsealed::open(env, Self::CLUSTER, custody, keks)
                .await
                .map(drop)
        })
    }
}
