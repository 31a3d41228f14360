//! A custodian's part of the first ceremony.

use super::AttendArgs;
use crate::commands::custody::census::key_holders;
use crate::commands::custody::identity::{Identity, read_identity};
use crate::commands::custody::nodes::{ask_all, status_json};
use crate::commands::custody::record::{
    agreed, ceremony_fingerprint, fingerprints, node_fingerprints, still_missing,
};
use crate::commands::custody::sender::{Sender, TrustArgs, look};
use crate::commands::custody::share::{Mismatch, SharePaths, confirmation, wrong};
use crate::commands::custody::unseal::{Progress, give_all, needs_share};
use crate::commands::custody::verifier_key;
use crate::error::CliError;
use crate::fleet::{self, Answer};
use crate::session::Session;
use crate::waiting::Waiting;
use crate::{files, output, terminal};
use conclave_admin::Profile as _;
use conclave_client::v1::{self, CustodyStatus};
use conclave_client::{Client, ClientError};
use conclave_crypto::{ShareFile, decrypt_with, recipient_of};
use conclave_pki::fingerprint;
use serde_json::json;

const QUESTION: &str =
    "Do the other custodians see the same fingerprints, of the ceremony and of the nodes?";

struct Custodian<'a> {
    session: &'a Session,
    client: Client,
    paths: SharePaths,
    name: String,
    recipient: String,
    identity: Identity,
    /// From the moment at which the share is saved.
    sender: Option<Sender<'a>>,
    has_agreed: bool,
}

pub(super) async fn attend(
    args: &AttendArgs,
    mut waiting: Waiting<'_>,
    session: &Session,
) -> Result<(), CliError> {
    let paths = args.send.share.paths(session)?;
    let identity = read_identity(&paths.identity).await?;
    let recipient = recipient_of(&identity).map_err(wrong(&paths.identity))?;
    let open = || paths.decrypt(&paths.read()?, &identity);
    let share = paths.share.exists().then(open).transpose()?;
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
        identity,
        sender: None,
        has_agreed: args.yes,
    };
    me.sender = share.map(|it| me.sender_of(it)).transpose()?;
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
    let known = me.sender.as_ref().map(|it| &it.known);
    let key = me
        .sender
        .as_ref()
        .map(|it| verifier_key::path_of(&it.share, &it.known.path));
    let known = known.filter(|it| it.pins.is_some()).map(|it| &it.path);
    let others = || known.into_iter().chain(key.iter().filter(|it| it.exists()));
    let text = || {
        format!(
            "The ceremony {print} is over, and all nodes are unsealed.\nKeep copies of {}{} and {} in a safe place: nobody else has them.\n\
             When the cluster needs you again, as after a restart, run: conclave custody attend{}",
            me.paths.share.display(),
            others()
                .flat_map(|it| [", ".to_owned(), it.display().to_string()])
                .collect::<String>(),
            me.paths.identity.display(),
            args.send.share.as_given(session)
        )
    };
    let mut shown = status_json(&status);
    (shown["fingerprint"], shown["share"]) = (json!(print), json!(me.paths.share));
    shown["known_nodes"] = json!(known);
    session.output.print(text, || shown)
}

impl<'a> Custodian<'a> {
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
            .sender
            .as_ref()
            .is_none_or(|it| Mismatch::between(&it.share, status).is_some())
            && let Some(missing) = self.fetch(status, &answers).await?
        {
            return Ok(Err(missing));
        }
        let sender = self.sender.as_mut().expect("it was there, or was fetched");
        if !status
            .custodians
            .iter()
            .any(|it| it.name == self.name && it.confirmed)
        {
            self.client
                .custody_confirm(confirmation(&sender.share))
                .await?;
            self.session.output.note("you have confirmed your share");
        }
        let Some(missing) = still_missing(&answers, status) else {
            return Ok(Ok(status.clone()));
        };
        // This look may be from before the custodian's own confirmation.
        let mut confirmed = status.clone();
        for it in &mut confirmed.custodians {
            it.confirmed |= it.name == self.name;
        }
        let missing = still_missing(&answers, &confirmed).unwrap_or(missing);
        // The ceremony has one question. Only a custodian who has their share without pins gets that of `unseal`.
        sender.can_ask &= sender.known.pins.is_none() && !self.has_agreed;
        let seen = sender.meet(nodes, needs_share).await?;
        let given = give_all(sender, seen).await;
        check_strangers(&given, status)?;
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
        let opened =
            decrypt_with(&self.identity, encrypted).and_then(|it| ShareFile::parse(it.expose()));
        let share = opened.ok().filter(|it| {
            it.custodian.as_str() == self.name && Mismatch::between(it, status).is_none()
        });
        let share = share.ok_or(ClientError::BadAnswer {
            what: "its share is not yours",
        })?;
        self.agree(share, encrypted, (status, answers)).await
    }

    /// Asks the question, and saves the pins and the share. Returns what is missing for that.
    async fn agree(
        &mut self,
        share: ShareFile,
        encrypted: &[u8],
        (status, answers): (&CustodyStatus, &[Answer<CustodyStatus>]),
    ) -> Result<Option<String>, CliError> {
        let nodes = answers.iter().map(|(node, _)| node.clone()).collect();
        let mut keys = Vec::new();
        for (node, seen) in look(&self.client, nodes).await {
            let Ok(seen) = seen else {
                return Ok(Some(format!("{} to answer", node.name)));
            };
            keys.push((node, seen.key));
        }
        let shown = format!(
            "\n{}\n\n{}\n",
            fingerprints(&status.cluster_id, status.threshold, &status.custodians),
            node_fingerprints(&keys)
        );
        if self.has_agreed {
            self.session.output.note(&shown);
        } else {
            output::say(&output::printable(&shown));
        }
        terminal::confirm(QUESTION, self.has_agreed).await?;
        let mut sender = self.sender_of(share)?;
        // Any node can claim that the ceremony begins again. That must not make it known.
        if sender.known.pins.is_none() {
            for (node, key) in keys {
                sender.known.pin(&node, key);
            }
            sender.known.save()?;
        }
        self.save(encrypted)?;
        self.sender = Some(sender);
        Ok(None)
    }

    fn sender_of(&self, share: ShareFile) -> Result<Sender<'a>, CliError> {
        Sender::new(
            share,
            &self.paths.share,
            &TrustArgs::default(),
            self.session,
        )
    }

    /// An earlier share stays under another name, because only the nodes say that it is void.
    fn save(&self, encrypted: &[u8]) -> Result<(), CliError> {
        let path = &self.paths.share;
        if let Some(old) = &self.sender {
            let mut kept = path.clone().into_os_string();
            kept.push(format!(".{}", old.share.set.set_id));
            std::fs::rename(path, &kept).map_err(CliError::file("rename", path))?;
            self.session.output.note(&format!(
                "note: your earlier share is now in {}",
                kept.to_string_lossy()
            ));
        }
        files::replace(path, encrypted)
    }
}

/// Fails if all that is left of the ceremony is a node that the custodian does not know.
fn check_strangers(given: &[Answer<Progress>], status: &CustodyStatus) -> Result<(), CliError> {
    let (mut strangers, mut is_left) =
        (Vec::new(), status.custodians.iter().any(|it| !it.confirmed));
    for (_, progress) in given {
        match progress {
            Ok(Progress::Unknown(why)) => strangers.push(why.to_string()),
            Ok(Progress::Keyless | Progress::UnsealedAlready) => {}
            Ok(Progress::NotSent(_) | Progress::Counted(_)) | Err(_) => is_left = true,
        }
    }
    if is_left || strangers.is_empty() {
        return Ok(());
    }
    Err(CliError::UnknownNode(format!(
        "the nodes that you know are unsealed, and others get your share only if you repeat the command: {}",
        strangers.join("; ")
    )))
}
