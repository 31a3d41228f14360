//! A custodian's part of the first ceremony.

use super::{AttendOptions, Attended, Occasion};
use crate::context::Context;
use crate::custody::census::key_holders;
use crate::custody::confirm::prove;
use crate::custody::identity::{Identity, read_identity, wrong};
use crate::custody::record::{agreed, fingerprints, node_fingerprints, still_missing};
use crate::custody::sender::{Sender, look};
use crate::custody::share::{Dealt, Mismatch, NOT_YOURS, SharePaths};
use crate::custody::status::{ask_all, is_ceremony_over, named, statuses};
use crate::custody::unseal::{Progress, give_to};
use crate::custody::{recipients, verifier_key};
use crate::dialog::Topic;
use crate::error::Error;
use crate::files;
use crate::fleet::{self, Answer};
use crate::waiting::Waiting;
use conclave_client::Client;
use conclave_client::v1::CustodyStatus;
use conclave_crypto::{ShareFile, recipient_of};
use conclave_pki::fingerprint;
use conclave_proto::Reason;

const QUESTION: &str =
    "Do the other custodians see the same fingerprints, of the ceremony and of the nodes?";

struct Custodian<'a> {
    context: Context<'a>,
    client: Client,
    paths: SharePaths,
    name: String,
    recipient: String,
    identity: Identity,
    /// From the moment at which the share is saved.
    sender: Option<Sender<'a>>,
    has_agreed: bool,
}

/// Joins, fetches and confirms the share, and gives it to the nodes until all are unsealed.
pub(super) async fn attend(
    context: Context<'_>,
    options: &AttendOptions,
    paths: SharePaths,
    mut waiting: Waiting<'_>,
) -> Result<Attended, Error> {
    let identity = read_identity(context.dialog, &paths.identity).await?;
    let recipient = recipient_of(&identity).map_err(wrong(&paths.identity))?;
    let open = || paths.decrypt(&paths.read()?, &identity);
    let share = paths.share.exists().then(open).transpose()?;
    let (client, name) = (context.custody_client()?, context.profile.principal()?);
    context.dialog.note(&format!(
        "you are {name}, and your fingerprint is {}",
        fingerprint(recipient.as_bytes())
    ));
    let mut me = Custodian {
        context,
        client,
        paths,
        name,
        recipient,
        identity,
        sender: None,
        has_agreed: options.has_agreed,
    };
    me.sender = share.map(|share| me.sender_of(share)).transpose()?;
    let status = loop {
        match me.step().await {
            Ok(Ok(status)) => break status,
            Ok(Err(missing)) => waiting.pause(&missing).await?,
            Err(Error::Client(error)) if fleet::may_pass(&error) => {
                waiting.pause(&format!("the cluster: {error}")).await?;
            }
            Err(error) => return Err(error),
        }
    };
    let sender = me.sender.expect("the last step has used the share");
    let verifier_key = verifier_key::path_of(&sender.share, &sender.known.path);
    Ok(Attended {
        status,
        files: me.paths,
        known_nodes: sender.known.file(),
        occasion: Occasion::Ceremony {
            verifier_key: Some(verifier_key).filter(|path| path.exists()),
        },
    })
}

impl<'a> Custodian<'a> {
    /// Does what can be done now. Returns the cluster's status if the ceremony is over, and otherwise whom it waits for.
    async fn step(&mut self) -> Result<Result<CustodyStatus, String>, Error> {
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
            .is_none_or(|sender| Mismatch::between(&sender.share, status).is_some())
            && let Some(missing) = self.fetch(status, &answers).await?
        {
            return Ok(Err(missing));
        }
        let sender = self.sender.as_mut().expect("it was there, or was fetched");
        if !named(&status.custodians, &self.name).is_some_and(|own| own.confirmed) {
            prove(&self.client, &sender.share).await?;
            self.context.dialog.note("you have confirmed your share");
        }
        let Some(missing) = still_missing(&answers, status) else {
            return Ok(Ok(status.clone()));
        };
        // This look may be from before the custodian's own confirmation.
        let mut confirmed = status.clone();
        for custodian in &mut confirmed.custodians {
            custodian.confirmed |= custodian.name == self.name;
        }
        let missing = still_missing(&answers, &confirmed).unwrap_or(missing);
        // The ceremony has one question. Only a custodian who has their share without pins gets that of `unseal`.
        sender.can_ask &= sender.known.pins.is_none() && !self.has_agreed;
        let given = give_to(sender, nodes).await?;
        check_strangers(&given, status)?;
        // Another custodian may just have unsealed the node, so only a failure that lasts matters. The next look shows it.
        let failed = given.iter().filter_map(|(node, progress)| {
            Some(format!(
                "\n  {}: {}",
                node.name,
                progress
                    .as_ref()
                    .err()
                    .filter(|error| error.reason() == Reason::HsmFailed.as_str())?
            ))
        });
        Ok(Err(missing + &failed.collect::<String>()))
    }

    /// Joins, and fetches the share. Returns what is missing, or `None` when the share is saved.
    async fn fetch(
        &mut self,
        status: &CustodyStatus,
        answers: &[Answer<CustodyStatus>],
    ) -> Result<Option<String>, Error> {
        if is_ceremony_over(status) {
            return Err(Error::NothingDone {
                problem: "the ceremony is over, and this machine has no share of it".to_owned(),
                remedy: "if you are a custodian, name your share with --share. New custodians come by a handover (manual: Rekey)",
            });
        }
        match named(&status.joined, &self.name) {
            Some(joined) if joined.recipient != self.recipient => {
                return Err(Error::NothingDone {
                    problem: format!(
                        "somebody has joined as {} with another identity: {}",
                        self.name,
                        fingerprint(joined.recipient.as_bytes())
                    ),
                    remedy: "if this was not you, stop the ceremony, and call the security officer. Otherwise name that identity with --identity, or run `conclave custody join` again",
                });
            }
            Some(_) => {}
            None => recipients::join(self.context, &self.recipient).await?,
        }
        let is_named = named(&status.custodians, &self.name)
            .is_some_and(|own| own.recipient == self.recipient);
        let mut shares = statuses(answers).map(|status| &status.encrypted_share);
        let Some(encrypted) = shares.find(|share| is_named && !share.is_empty()) else {
            let joined: Vec<_> = status
                .joined
                .iter()
                .map(|custodian| custodian.name.as_str())
                .collect();
            return Ok(Some(format!(
                "the administrator's `conclave custody ceremony` to give you a share. Joined so far: {}",
                joined.join(", ")
            )));
        };
        let dealt = Dealt {
            encrypted,
            custodian: &self.name,
            cluster: &status.cluster_id,
            set: &status.set_id,
        };
        // The recipient is that of this identity, so any failure is the node's fault.
        let share = dealt
            .open(&self.identity, &self.paths.identity)
            .map_err(|_| NOT_YOURS)?;
        self.agree(share, encrypted, status, answers).await
    }

    /// Asks the question, and saves the pins and the share. Returns what is missing for that.
    async fn agree(
        &mut self,
        share: ShareFile,
        encrypted: &[u8],
        status: &CustodyStatus,
        answers: &[Answer<CustodyStatus>],
    ) -> Result<Option<String>, Error> {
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
            self.context.dialog.note(&shown);
        } else {
            self.context.dialog.explain(&shown);
        }
        self.context
            .dialog
            .confirm(Topic::Fingerprint, QUESTION, self.has_agreed)
            .await?;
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

    fn sender_of(&self, share: ShareFile) -> Result<Sender<'a>, Error> {
        Sender::new(self.context, share, &self.paths.share, &[])
    }

    /// Writes the share. An earlier share stays under another name, because only the nodes say that it is void.
    fn save(&self, encrypted: &[u8]) -> Result<(), Error> {
        let path = &self.paths.share;
        if let Some(old) = &self.sender {
            let kept = files::with_ending(path, &format!(".{}", old.share.set.set_id));
            std::fs::rename(path, &kept).map_err(Error::file("rename", path))?;
            self.context.dialog.note(&format!(
                "note: your earlier share is now in {}",
                kept.display()
            ));
        }
        files::replace(path, encrypted)
    }
}

/// Fails if all that is left of the ceremony is a node that the custodian does not know.
fn check_strangers(given: &[Answer<Progress>], status: &CustodyStatus) -> Result<(), Error> {
    let (mut strangers, mut is_left) = (
        Vec::new(),
        status
            .custodians
            .iter()
            .any(|custodian| !custodian.confirmed),
    );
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
    Err(Error::UnknownNode(format!(
        "the nodes that you know are unsealed, and others get your share only if you repeat the command: {}",
        strangers.join("; ")
    )))
}
