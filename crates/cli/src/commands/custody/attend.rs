//! `conclave custody attend`: a custodian's part of the ceremony.

use super::census::key_holders;
use super::nodes::{ask_all, status_json};
use super::record::{agreed, ceremony_fingerprint, fingerprints, still_missing};
use super::share::{Mismatch, ShareArgs, SharePaths, confirmation, read_identity, wrong};
use super::unseal::give;
use crate::error::CliError;
use crate::fleet::{self, Answer};
use crate::session::Session;
use crate::waiting::WaitArgs;
use crate::{files, output, terminal};
use clap::Args;
use conclave_client::v1::{self, CustodyStatus};
use conclave_client::{Client, ClientError};
use conclave_crypto::{ShareFile, decrypt_with, recipient_of};
use conclave_pki::fingerprint;
use serde_json::json;
use tokio::sync::Mutex;

const HELP: &str = "\
Examples:
  conclave custody attend
  conclave custody attend --identity identity.txt --share share.age

Waits for the administrator's `conclave custody ceremony`. Then it shows the ceremony's fingerprint: compare it with the other custodians,
by voice. It saves your share, confirms it, and unseals the nodes. It ends when all custodians have done this. Keep a copy of the share and
of the identity in another place. After a restart of a node, run `conclave custody unseal`.";

const QUESTION: &str = "Do the other custodians see the same fingerprint of the ceremony?";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct AttendArgs {
    #[command(flatten)]
    share: ShareArgs,
    /// Do not ask whether the fingerprint is right
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

struct Custodian<'a> {
    session: &'a Session,
    client: Client,
    paths: SharePaths,
    name: String,
    recipient: String,
    share: Option<ShareFile>,
    has_agreed: bool,
}

pub(crate) async fn run(args: AttendArgs, session: &Session) -> Result<(), CliError> {
    let paths = args.share.paths(session)?;
    let recipient =
        recipient_of(&read_identity(&paths.identity)?).map_err(wrong(&paths.identity))?;
    let share = paths.share.exists().then(|| paths.open()).transpose()?;
    let (client, name) = (session.custody_client()?, session.principal()?);
    session.output.note(&format!(
        "you are {name}, and your fingerprint is {}",
        fingerprint(recipient.as_bytes())
    ));
    let mut me = Custodian {
        session,
        client,
        paths,
        name,
        recipient,
        share,
        has_agreed: args.yes,
    };
    let mut waiting = args.wait.begin(session.output);
    let status = loop {
        match me.step().await {
            Ok(Ok(status)) => break status,
            Ok(Err(missing)) => waiting.pause(&missing).await?,
            Err(CliError::Client(error)) if fleet::may_pass(&error) => {
                waiting.pause(&format!("the cluster: {error}")).await?;
            }
            Err(error) => return Err(error),
        }
    };
    let print = ceremony_fingerprint(&status.cluster_id, status.threshold, &status.custodians);
    let text = || {
        format!(
            "The ceremony {print} is over, and all nodes are unsealed.\nKeep copies of {} and {} in a safe place: nobody else has them.\n\
             After a restart of a node, run: conclave custody unseal{}",
            me.paths.share.display(),
            me.paths.identity.display(),
            args.share.options(session)
        )
    };
    let mut shown = status_json(&status);
    (shown["fingerprint"], shown["share"]) = (json!(print), json!(me.paths.share));
    session.output.print(text, || shown)
}

impl Custodian<'_> {
    /// Does what can be done now. Returns the cluster's status if the ceremony is over, and otherwise whom it waits for.
    async fn step(&mut self) -> Result<Result<CustodyStatus, String>, CliError> {
        let nodes = match key_holders(&self.client, |_| true).await {
            Ok(nodes) => nodes,
            Err(error) => return Ok(Err(format!("the nodes: {error}"))),
        };
        let answers = ask_all(&self.client, nodes.clone()).await;
        let Some(status) = agreed(&answers) else {
            return Ok(Err("the nodes to agree".to_owned()));
        };
        if self
            .share
            .as_ref()
            .is_none_or(|it| Mismatch::between(it, status).is_some())
            && let Some(missing) = self.fetch(status, &answers).await?
        {
            return Ok(Err(missing));
        }
        let share = self.share.as_ref().expect("it was there, or was fetched");
        if !status
            .custodians
            .iter()
            .any(|it| it.name == self.name && it.confirmed)
        {
            self.client.custody_confirm(confirmation(share)).await?;
            self.session.output.note("you have confirmed your share");
        }
        let Some(missing) = still_missing(&answers, status) else {
            return Ok(Ok(status.clone()));
        };
        let turn = Mutex::new(());
        let given = fleet::ask_each(&self.client, nodes, |node| give(node, share, &turn)).await;
        // Another custodian may just have unsealed the node, so only a failure that lasts matters. The next look shows it.
        let failed = given.iter().filter_map(|(node, it)| {
            Some(format!(
                "\n  {}: {}",
                node.name,
                it.as_ref().err().filter(|it| it.reason() == "HSM_FAILED")?
            ))
        });
        Ok(Err(missing + &failed.collect::<String>()))
    }

    /// Returns what is missing, or `None` when the share is saved.
    async fn fetch(
        &mut self,
        status: &CustodyStatus,
        answers: &[Answer<CustodyStatus>],
    ) -> Result<Option<String>, CliError> {
        let is_me = |it: &&v1::Custodian| it.name == self.name;
        if !status.custodians.is_empty() && status.custodians.iter().all(|it| it.confirmed) {
            return Err(CliError::NothingDone {
                problem: "the ceremony is over, and this machine has no share of it".to_owned(),
                remedy: "if you are a custodian, name your share with --share. New custodians come by a handover (manual: Rekey)",
            });
        }
        match status.joined.iter().find(is_me) {
            Some(it) if it.recipient != self.recipient => {
                return Err(CliError::NothingDone {
                    problem: format!(
                        "somebody has joined as {} with another identity: {}",
                        self.name,
                        fingerprint(it.recipient.as_bytes())
                    ),
                    remedy: "if this was not you, stop the ceremony, and call the security officer. Otherwise name that identity with --identity, or run `conclave custody join` again",
                });
            }
            Some(_) => {}
            None => drop(
                self.client
                    .custody_join(v1::JoinRequest {
                        recipient: self.recipient.clone(),
                        ..Default::default()
                    })
                    .await?,
            ),
        }
        let is_named = status
            .custodians
            .iter()
            .find(is_me)
            .is_some_and(|it| it.recipient == self.recipient);
        let mut shares = answers
            .iter()
            .filter_map(|(_, it)| Some(&it.as_ref().ok()?.encrypted_share));
        let Some(encrypted) = shares.find(|it| is_named && !it.is_empty()) else {
            let joined: Vec<_> = status.joined.iter().map(|it| it.name.as_str()).collect();
            return Ok(Some(format!(
                "the administrator's `conclave custody ceremony` to give you a share. Joined so far: {}",
                joined.join(", ")
            )));
        };
        let opened = decrypt_with(&read_identity(&self.paths.identity)?, encrypted)
            .and_then(|it| ShareFile::parse(it.expose()));
        let share = opened.ok().filter(|it| {
            it.custodian.as_str() == self.name && Mismatch::between(it, status).is_none()
        });
        let share = share.ok_or(ClientError::BadAnswer {
            what: "its share is not yours",
        })?;
        let shown = format!(
            "\n{}\n",
            fingerprints(&status.cluster_id, status.threshold, &status.custodians)
        );
        if self.has_agreed {
            self.session.output.note(&shown);
        } else {
            output::say(&output::printable(&shown));
        }
        terminal::confirm(QUESTION, self.has_agreed).await?;
        self.save(encrypted)?;
        self.share = Some(share);
        Ok(None)
    }

    /// An earlier share stays under another name, because only the nodes say that it is void.
    fn save(&self, encrypted: &[u8]) -> Result<(), CliError> {
        let path = &self.paths.share;
        if let Some(old) = &self.share {
            let mut kept = path.clone().into_os_string();
            kept.push(format!(".{}", old.set.set_id));
            std::fs::rename(path, &kept).map_err(CliError::file("rename", path))?;
            self.session.output.note(&format!(
                "note: your earlier share is now in {}",
                kept.to_string_lossy()
            ));
        }
        files::replace(path, encrypted)
    }
}
