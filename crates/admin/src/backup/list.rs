//! Lists the backups of a repository, each with its shares and its health.

use super::identity::Opener;
use super::summary::Summary;
use crate::context::Context;
use crate::custody::share::ShareOptions;
use crate::error::Error;
use crate::limits::DISCOVERY_MAX;
use conclave_backup::{Scrub, Source, Trust};
use conclave_client::v1::{CustodyStatus, CustodyStatusRequest, OldSet};
use conclave_core::Custody;
use conclave_env::blocking::block_in_place;
use serde::Serialize;

#[derive(Serialize)]
pub struct Listed {
    pub name: String,
    pub bytes: u64,
    pub early: bool,
    pub health: Health,
    /// Why the backup or its records do not verify.
    pub problem: Option<String>,
    /// `None` if it does not verify.
    pub backup: Option<Summary>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// The backup verifies, and the present shares unseal it.
    Good,
    /// It verifies, and no cluster has said whether its shares still exist.
    Verified,
    /// It verifies, and enough custodians still keep its old shares.
    OldShares,
    /// It verifies, but too few custodians keep its shares, or the cluster never had them.
    SharesGone,
    /// It is the newest and verifies, but not all records after it do.
    RecordsMissing,
    /// It is damaged, or cannot be read or opened.
    Bad,
}

/// Verifies each backup, the oldest first.
pub async fn run(
    location: &str,
    share: &ShareOptions,
    verifier_key: Option<&str>,
    context: Context<'_>,
) -> Result<Vec<Listed>, Error> {
    let opener = Opener::new(location, share, verifier_key, context).await?;
    let trust = Trust::new(&opener.verifier_key)?;
    let custody = async {
        let client = context.profile.connect(DISCOVERY_MAX).ok()?;
        client.custody_status(CustodyStatusRequest {}).await.ok()
    };
    let custody = custody.await;
    block_in_place(|| {
        let source = Source::find(location, opener.identity.clone(), &trust)?;
        let listing = source.listing();
        let (repository, mut scrub) = (source.repository(), Scrub::default());
        let listed = listing.backups().map(|backup| {
            let verified = source.verify_other(backup, &trust).and_then(|verified| {
                scrub.check((repository, listing), &verified.references, usize::MAX)?;
                Ok(verified)
            });
            // The records after an older backup are also in the next one.
            let last = verified
                .as_ref()
                .ok()
                .filter(|_| listing.newest() == Some(backup));
            let gap = last.and_then(|last| {
                let log = last.state.audit().clone();
                (repository.verify_records((listing, backup), log, &trust, source.identity())).err()
            });
            let found = verified.as_ref().ok();
            let shares = found.and_then(|verified| verified.state.custody());
            Listed {
                name: backup.name.to_owned(),
                bytes: listing.file(backup.name).map_or(0, |file| file.bytes),
                early: listing.is_early(backup.name),
                health: shares.map_or(Health::Bad, |shares| {
                    health(shares, custody.as_ref(), gap.is_some())
                }),
                problem: (verified.as_ref().err().or(gap.as_ref())).map(ToString::to_string),
                backup: found.map(|verified| Summary::of(&source.place_of(backup), verified)),
            }
        });
        Ok(listed.collect())
    })
}

fn health(shares: &Custody, cluster: Option<&CustodyStatus>, has_gap: bool) -> Health {
    let (set, threshold) = (shares.set.as_bytes(), usize::from(shares.threshold));
    let is_kept = |old: &OldSet| old.set_id == set && old.kept_by.len() >= threshold;
    match cluster {
        Some(cluster) if cluster.set_id != set && !cluster.old_sets.iter().any(is_kept) => {
            Health::SharesGone
        }
        _ if has_gap => Health::RecordsMissing,
        Some(cluster) if cluster.set_id == set => Health::Good,
        Some(_) => Health::OldShares,
        None => Health::Verified,
    }
}
