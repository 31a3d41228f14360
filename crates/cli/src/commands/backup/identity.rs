//! The identity that opens a cluster's backups: from the cluster, or from a custodian's file in the repository.

use super::ask_for_root;
use crate::commands::custody::Custodian;
use crate::commands::custody::share::ShareArgs;
use crate::error::CliError;
use crate::files;
use crate::session::Session;
use clap::Args;
use conclave_backup::{BackupError, Identity, Source, Trust};
use conclave_client::{Client, ClientError, v1};
use conclave_core::{SetId, State};
use serde_json::json;
use std::path::PathBuf;
use zeroize::Zeroizing;

pub(crate) const HELP: &str = "\
Examples:
  conclave backup identity /mnt/backups/kms --out backup.identity

A custodian needs only the repository for this. Anybody else needs a running cluster, and the permissions `backup` and `audit`. The file \
opens the names and the personal data in the backups, but no key. Give it to --identity, or to `age --decrypt --identity`.";

const POST_QUANTUM: &str = "age1pq1";

#[derive(Debug, Args)]
pub(crate) struct IdentityArgs {
    /// The repository: a directory, or `s3://BUCKET/PREFIX`
    place: String,
    /// The new file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    opening: OpeningArgs,
}

/// What opens a repository, and what shows that its backups are true.
#[derive(Debug, Args)]
pub(crate) struct OpeningArgs {
    #[command(flatten)]
    pub(crate) share: ShareArgs,
    /// The cluster's verifier key, its succession, or the record of its ceremony [default: the key beside your share]
    #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
    verifier_key: Option<String>,
}

pub(crate) struct Opener {
    pub(crate) verifier_key: String,
    /// May be the custodian's own identity, which must stay on this machine.
    pub(crate) identity: Identity,
    is_from_cluster: bool,
    pub(crate) custodian: Option<Custodian>,
}

pub(super) struct ClusterIdentity {
    pub(super) identity: Identity,
    pub(super) set: SetId,
    /// Names and recipients.
    pub(super) custodians: Vec<(String, String)>,
}

impl ClusterIdentity {
    pub(super) async fn fetch(client: &Client) -> Result<Self, CliError> {
        let asked = v1::GetBackupIdentityRequest::default();
        let answer = Zeroizing::new(client.get_backup_identity(asked).await?);
        let status = client.custody_status(v1::CustodyStatusRequest {}).await?;
        let identity = str::from_utf8(&answer.identities).ok();
        let identity = identity.and_then(|it| Identity::of(it).ok());
        let what = "it has no identity for backups";
        let both = identity.zip(SetId::from_slice(&answer.set_id));
        let (identity, set) = both.ok_or(ClientError::BadAnswer { what })?;
        if status.set_id != answer.set_id {
            return Err(ClientError::BadAnswer {
                what: "the custodians have changed meanwhile",
            }
            .into());
        }
        let custodians = status.custodians.into_iter();
        Ok(Self {
            identity,
            set,
            custodians: custodians.map(|it| (it.name, it.recipient)).collect(),
        })
    }

    pub(super) async fn is_current(&self, client: &Client) -> Result<bool, CliError> {
        let status = client.custody_status(v1::CustodyStatusRequest {}).await?;
        Ok(status.set_id == self.set.as_bytes())
    }

    /// age cannot mix the two kinds of recipients, so the `given` ones decide.
    pub(super) fn recipients_with(&self, given: &[String]) -> Vec<String> {
        let is_post_quantum = |it: &String| it.starts_with(POST_QUANTUM);
        // Only then does a post-quantum recipient protect anything.
        let are_all = self.custodians.iter().all(|(_, it)| is_post_quantum(it));
        let wanted = given.first().map_or(are_all, is_post_quantum);
        let own = self
            .identity
            .recipients()
            .find(|it| is_post_quantum(it) == wanted);
        own.into_iter().chain(given.iter().cloned()).collect()
    }
}

impl OpeningArgs {
    /// Asks the cluster only for what this machine lacks.
    pub(crate) async fn open(&self, place: &str, session: &Session) -> Result<Opener, CliError> {
        let (identity, custodian) = self.share.open_if_any(session).await?;
        let kept = custodian
            .as_ref()
            .map(Custodian::verifier_key)
            .transpose()?;
        let verifier_key = match self.verifier_key.clone().or(kept.flatten()) {
            Some(key) => key,
            None => ask_for_keys(session).await?,
        };
        let trust = Trust::new(&verifier_key)?;
        let is_closed = identity.text().is_none()
            && Source::find(place, Identity::default(), &trust)?.has_identity_files();
        Ok(Opener {
            verifier_key,
            identity: if is_closed {
                ask_for_identity(session).await?
            } else {
                identity
            },
            is_from_cluster: is_closed,
            custodian,
        })
    }
}

impl Opener {
    /// The identities that the cluster has made for its backups. Never the caller's own.
    fn of_cluster(&self, source: &Source) -> Identity {
        if self.is_from_cluster {
            return self.identity.clone();
        }
        source.identity().without(&self.identity)
    }

    /// What a new node needs to open `source`, a backup of `state`. Fails if this is the identity of a custodian.
    pub(crate) fn for_node(&self, source: &Source, state: &State) -> Result<Identity, CliError> {
        let found = self.of_cluster(source);
        if found.text().is_some() || !source.is_encrypted() {
            return Ok(found);
        }
        let mut custodians = state.custody().into_iter().flat_map(|it| &it.custodians);
        let is_own = |it: &String| self.identity.recipients().any(|own| own == *it);
        if self.custodian.is_some() || custodians.any(|it| is_own(&it.recipient)) {
            return Err(CliError::NothingDone {
                problem: "this backup opens only with a custodian's identity, which must not go into an invitation".to_owned(),
                remedy: "decrypt a copy with `age --decrypt`, or see the manual (Restore by hand)",
            });
        }
        Ok(self.identity.clone())
    }
}

pub(crate) async fn run(args: &IdentityArgs, session: &Session) -> Result<(), CliError> {
    let opener = args.opening.open(&args.place, session).await?;
    let trust = Trust::new(&opener.verifier_key)?;
    let source = Source::find(&args.place, opener.identity.clone(), &trust)?;
    let identity = opener.of_cluster(&source);
    let none = || BackupError::at(&args.place)("this repository has no .identity file for you");
    let text = identity.text();
    files::write_new(&args.out, text.ok_or_else(none)?.as_bytes())?;
    let said = || format!("{} opens the backups. Keep it secret.", args.out.display());
    session.output.print(said, || json!({ "file": args.out }))
}

async fn ask_for_keys(session: &Session) -> Result<String, CliError> {
    let asked = async { ask_for_root(&session.client()?).await };
    let (_, trust) = asked.await.map_err(|why| CliError::NothingDone {
        problem: format!("this machine has no verifier key, and the cluster gives none: {why}"),
        remedy: "add --verifier-key with the file verifier-key-….txt of any custodian, or with the record of the ceremony",
    })?;
    Ok(trust.keys().to_string())
}

pub(super) async fn ask_for_identity(session: &Session) -> Result<Identity, CliError> {
    let asked = async { ClusterIdentity::fetch(&session.client()?).await };
    let found = asked.await.map_err(|why| CliError::NothingDone {
        problem: format!("the backups are encrypted, and the cluster gives no identity: {why}"),
        remedy: "let a custodian run this command. Or let them run `conclave backup identity`, and give its file to --identity",
    })?;
    Ok(found.identity)
}
