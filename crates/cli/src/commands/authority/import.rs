//! `conclave authority import`.

use super::open::{AuthorityArgs, secret};
use super::visit::Visit;
use crate::error::CliError;
use crate::session::Session;
use clap::{ArgGroup, Args};
use conclave_admin::Profile as _;
use conclave_client::{ClientError, v1};
use conclave_core::ClusterId;
use conclave_pki::{Authority, Certificate, Ledger, Signer};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const HELP: &str = "\
Examples:
  conclave authority import --key ca.key --certificate alice.pem --certificate app.pem
  conclave authority import --certificate bob.pem

Run this with the settings with which you reach the cluster. The command keeps an encrypted copy of the key, and takes the nodes'
certificates and what their lists have revoked. It can renew only those certificates of principals that you give it, now or later.
The nodes change only after you have set tls.managed on them.";

#[derive(Debug, Args)]
#[command(after_help = HELP, group = ArgGroup::new("imported").required(true).multiple(true))]
pub(crate) struct ImportArgs {
    /// The private key of the authority in --ca
    #[arg(long, value_name = "FILE", group = "imported")]
    key: Option<PathBuf>,
    /// Certificates that this authority has issued; repeat it for several files
    #[arg(long = "certificate", value_name = "FILE", group = "imported")]
    certificates: Vec<PathBuf>,
    #[command(flatten)]
    authority: AuthorityArgs,
}

pub(crate) async fn run(args: ImportArgs, session: &Session) -> Result<(), CliError> {
    let dir = args.authority.dir()?;
    let mut authority = match &args.key {
        Some(key) if !Ledger::exists_in(&dir) => take_over(&dir, key, session).await?,
        Some(key) => {
            let (authority, key) = (
                args.authority.open().await?,
                Signer::read(key)?.public_key(),
            );
            if authority
                .ledger
                .authorities()
                .iter()
                .all(|it| it.public_key() != key)
            {
                Authority::check_vacant(&dir)?;
            }
            authority
        }
        None => args.authority.open().await?,
    };
    for path in &args.certificates {
        let mut all = Certificate::read_all(path)?;
        all.retain(|it| it.subject().is_some());
        if all.is_empty() || !all.iter().all(|it| authority.ledger.adopt(it)) {
            return Err(CliError::NoKey {
                path: path.clone(),
                expected: "a certificate that this authority has issued for this cluster",
            });
        }
    }
    let visit = Visit::begin(&mut authority, session, &BTreeMap::new()).await?;
    if authority.ledger.nodes.is_empty() {
        return Err(CliError::NothingDone {
            problem: "no node answers the authority".to_owned(),
            remedy: "upgrade all nodes first (manual: Upgrade), and check that their tls.ca has this authority itself",
        });
    }
    authority.save()?;
    let ledger = &authority.ledger;
    let names: Vec<_> = ledger
        .current()
        .iter()
        .map(|(who, _)| ledger.name_of(who))
        .collect();
    let failures = visit.failures(ledger);
    let text = || {
        let open = failures
            .iter()
            .flat_map(|it| ["  ", it, "\n"])
            .collect::<String>();
        format!(
            "The authority is in {}, and can renew: {}.\nWhat to do next:\n{open}  conclave authority admit",
            dir.display(),
            names.join(", ")
        )
    };
    session.output.print(
        text,
        || json!({ "directory": dir, "certificates": names, "nodes_not_ready": failures }),
    )
}

async fn take_over(dir: &Path, key: &Path, session: &Session) -> Result<Authority, CliError> {
    Authority::check_vacant(dir)?;
    let (settings, passphrase) = (session.settings()?, secret(false, true).await?);
    let (key, authorities) = (Signer::read(key)?, Certificate::read_all(&settings.ca)?);
    let id = session
        .client()?
        .members(v1::MembersRequest {})
        .await?
        .cluster_id;
    let cluster = ClusterId::from_slice(&id).ok_or(ClientError::BadAnswer {
        what: "it names no cluster",
    })?;
    let mut authority = Authority::import(dir, (cluster, &authorities), key, passphrase).await?;
    for own in Certificate::read_all(&settings.cert)? {
        authority.ledger.adopt(&own);
    }
    Ok(authority)
}
