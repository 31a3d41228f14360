//! The root key, for the instant in which a node has it: after a ceremony, or from a quorum of shares.

mod attempt;
mod dealing;
mod handover;

use crate::error::KeystoreError;
use crate::keystore::{Keystore, keep_from_swap};
use crate::unsealed::{Keks, OwnKek, anchor, check_value};
pub use attempt::{Attempt, Quorum, ShareSlot};
use conclave_core::custody::{RequireSignatures, Signers};
use conclave_core::{ClusterId, Custody};
use conclave_crypto::{RootKey, mac, share};
pub use dealing::Ceremony;
use dealing::{key_ids, share_set};
use std::collections::BTreeSet;
use std::fmt::Display;

/// A root key in locked memory. It is wiped when it is dropped.
pub struct Root {
    keystore: Keystore,
    cluster: ClusterId,
    key: RootKey,
}

impl Root {
    fn new(keystore: &Keystore, cluster: ClusterId, key: RootKey) -> Self {
        keep_from_swap(key.expose());
        Self {
            keystore: keystore.clone(),
            cluster,
            key,
        }
    }

    /// Brings the KEKs of `custody` into the HSM.
    pub async fn import_keks(&self, custody: &Custody) -> Result<Keks, KeystoreError> {
        Keks::import(&self.keystore, self.cluster, custody, &self.key).await
    }

    /// Opens the HSM KEK of `custody`.
    pub fn own_kek(&self, custody: &Custody) -> Result<OwnKek, KeystoreError> {
        OwnKek::open(&self.keystore, self.cluster, custody, &self.key)
    }
}

impl Quorum {
    /// Rebuilds the root key, and checks that it is the one of `custody`.
    pub fn rebuild(&self, cluster: ClusterId, custody: &Custody) -> Result<Root, KeystoreError> {
        let shares: Vec<_> = self.shares.values().collect();
        let key = share::combine(&shares, &share_set(custody, custody.custodians.len()));
        let key = key.map_err(not_rebuilt)?;
        mac::compare(&check_value(&key, cluster, custody), &custody.check_value)
            .map_err(|_| not_rebuilt("the check value is different"))?;
        Ok(Root::new(&self.keystore, cluster, key))
    }

    /// Gives the shares of `custody` their signers, who inherit the links with these digests.
    pub fn require_signatures(
        self,
        cluster: ClusterId,
        mut custody: Custody,
        inherited: BTreeSet<[u8; 32]>,
    ) -> Result<RequireSignatures, KeystoreError> {
        let root = self.rebuild(cluster, &custody)?;
        let given: Vec<_> = self.shares.values().collect();
        let all = share::complete(&given, &share_set(&custody, custody.custodians.len()));
        custody.later.signers = Some(Signers {
            keys: key_ids(&all.map_err(not_rebuilt)?),
            inherited,
            ..Signers::default()
        });
        anchor(cluster, &root.key, &mut custody)?;
        Ok(RequireSignatures {
            set: custody.set,
            signers: custody.signers().cloned().unwrap_or_default(),
            integrity_tag: custody.wrapped.integrity_key.tag,
        })
    }
}

fn not_rebuilt(detail: impl Display) -> KeystoreError {
    let detail = format!("{detail}");
    KeystoreError::NotRebuilt { detail }
}
