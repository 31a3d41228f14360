//! Takes over an authority that was made by hand, and the certificates that it has issued.

use super::directory::{Directory, secret};
use super::visit::Visit;
use crate::{Context, Error};
use conclave_client::{ClientError, v1};
use conclave_core::ClusterId;
use conclave_pki::{Authority, Certificate, Ledger, Signer};
use serde::Serialize;
use std::path::{Path, PathBuf};

#[derive(Serialize)]
pub struct Imported {
    pub directory: PathBuf,
    /// The owners of the certificates that the authority can renew.
    pub certificates: Vec<String>,
    /// `NAME: why` for each.
    pub nodes_not_ready: Vec<String>,
}

/// Imports the authority's `key` unless the directory has it, and then the `certificates`. Changes no node.
pub async fn import(
    key: Option<&Path>,
    certificates: &[PathBuf],
    directory: &Directory,
    context: Context<'_>,
) -> Result<Imported, Error> {
    let dir = directory.path()?;
    let mut authority = match key {
        Some(key) if !Ledger::exists_in(dir) => take_over(dir, key, context).await?,
        Some(key) => {
            let authority = directory.open(context).await?;
            let (key, known) = (Signer::read(key)?, authority.ledger.authorities());
            if known.iter().all(|own| own.public_key() != key.public_key()) {
                Authority::check_vacant(dir)?;
            }
            authority
        }
        None => directory.open(context).await?,
    };
    for path in certificates {
        let mut all = Certificate::read_all(path)?;
        all.retain(|given| given.subject().is_some());
        if all.is_empty() || !all.iter().all(|given| authority.ledger.adopt(given)) {
            return Err(Error::NoKey {
                path: path.clone(),
                expected: "a certificate that this authority has issued for this cluster",
            });
        }
    }
    let visit = Visit::begin(&mut authority, context).await?;
    let ledger = &authority.ledger;
    if ledger.nodes.is_empty() {
        return Err(Error::NothingDone {
            problem: "no node answers the authority".to_owned(),
            remedy: "upgrade all nodes first (manual: Upgrade), and check that their tls.ca has this authority itself",
        });
    }
    authority.save()?;
    let current = ledger.current().into_iter();
    Ok(Imported {
        directory: dir.to_owned(),
        certificates: current.map(|(who, _)| ledger.name_of(&who)).collect(),
        nodes_not_ready: visit.failures(ledger),
    })
}

async fn take_over(dir: &Path, key: &Path, context: Context<'_>) -> Result<Authority, Error> {
    Authority::check_vacant(dir)?;
    let settings = context.profile.settings()?;
    let passphrase = secret(false, true, context).await?;
    let (key, authorities) = (Signer::read(key)?, Certificate::read_all(&settings.ca)?);
    let members = context.client()?.members(v1::MembersRequest {}).await?;
    let (cluster, what) = (&members.cluster_id, "it names no cluster");
    let cluster = ClusterId::from_slice(cluster).ok_or(ClientError::BadAnswer { what })?;
    let mut authority = Authority::import(dir, (cluster, &authorities), key, passphrase).await?;
    for own in Certificate::read_all(&settings.cert)? {
        authority.ledger.adopt(&own);
    }
    Ok(authority)
}
