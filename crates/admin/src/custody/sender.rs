//! The only way in which a share leaves this program. If the custodian has a file of known nodes, the share goes only over connections
//! that have proved a pinned key (docs/adr/0067).

use super::census::key_holders;
use super::known_nodes::{KnownNodes, NodeKey, shown};
use super::share::{ShareOptions, SharePaths};
use super::status::{NOTHING_SAID, answered};
use super::verifier_key;
use crate::context::Context;
use crate::dialog::Topic;
use crate::error::Error;
use crate::fleet::{self, Answer, Node};
use crate::limits::DISCOVERY_MAX;
use crate::profiles::Enrolled;
use crate::text;
use conclave_client::v1::{self, CustodyStatus};
use conclave_client::{Client, ClientError};
use conclave_crypto::ShareFile;
use std::collections::BTreeMap;
use std::path::Path;

/// The options of a procedure that sends a share.
#[derive(Clone, Debug, Default)]
pub struct SendOptions {
    pub files: ShareOptions,
    /// The nodes with these fingerprints are pinned without a question. See [`parse_fingerprint`].
    pub trusted: Vec<String>,
}

/// A share, and the nodes that its custodian knows.
///
/// For one node, call [`Self::recipient`]. For many, call [`Self::members`], [`Self::meet`], and then [`Self::to`] for each.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Sender<'a> {
    pub share: ShareFile,
    pub(super) known: KnownNodes,
    pub(super) can_ask: bool,
    pub(super) context: Context<'a>,
    pub(super) client: Client,
    trusted: Vec<String>,
    /// The keys that nodes have shown last.
    seen: BTreeMap<u64, NodeKey>,
    members: Option<Vec<u64>>,
    must_pin: bool,
    has_warned: bool,
    has_met_strangers: bool,
}

/// A node that may get the share.
pub struct Recipient<'a> {
    /// Each of its connections must prove the pinned key.
    pub client: Client,
    share: &'a ShareFile,
}

/// A node's answer, and the key of its connection.
pub struct Seen {
    pub status: CustodyStatus,
    pub(super) key: NodeKey,
}

impl SendOptions {
    /// Opens the share, and reads the known nodes.
    pub async fn open<'a>(&self, context: Context<'a>) -> Result<Sender<'a>, Error> {
        let paths = self.files.paths(context)?;
        Sender::new(
            context,
            paths.open(context.dialog).await?,
            &paths.share,
            &self.trusted,
        )
    }
}

impl<'a> Sender<'a> {
    /// Reads the known nodes that belong to the share's file at `path`.
    pub(super) fn new(
        context: Context<'a>,
        share: ShareFile,
        path: &Path,
        trusted: &[String],
    ) -> Result<Self, Error> {
        let known = match context.profile.enrolled().filter(Enrolled::is_practice) {
            // The pins beside the share are production's. The share is real, so a practice enforces its own pins from the start.
            Some(practice) => {
                let mut known = KnownNodes::of(context, &share, &practice.share())?;
                known.pins.get_or_insert_default();
                known
            }
            None => KnownNodes::of(context, &share, path)?,
        };
        Ok(Self {
            known,
            share,
            can_ask: context.dialog.can_ask(),
            context,
            client: context.custody_client()?,
            must_pin: !trusted.is_empty(),
            trusted: trusted.to_vec(),
            seen: BTreeMap::new(),
            members: None,
            has_warned: false,
            has_met_strangers: false,
        })
    }

    /// Returns the nodes that take shares, as the endpoints agree on them. The next [`Self::meet`] forgets the keys of all others.
    pub async fn members(&mut self) -> Result<Vec<Node>, Error> {
        let members = key_holders(&self.client, |_| true).await?;
        self.note_members(members.iter());
        Ok(members)
    }

    /// Like [`Self::members`], for a caller that has them from [`key_holders`].
    pub(super) fn note_members<'n>(&mut self, members: impl Iterator<Item = &'n Node>) {
        self.members = Some(members.map(|node| node.id).collect());
    }

    /// From now on only known nodes get the share, whatever the cluster says. Asks about each member that is not known yet.
    /// Fails if the pins cannot be saved, or if there is no way to pin a first node.
    pub async fn pin_members(&mut self) -> Result<(), Error> {
        let members = self.members().await?;
        if self.known.pins.is_none() && !self.can_ask && self.trusted.is_empty() {
            return Err(Error::UnknownNode(
                "you know no node yet, and there is no terminal for the question".to_owned(),
            ));
        }
        self.must_pin = true;
        self.meet(members, |_| true).await?;
        self.known.save()
    }

    /// Meets one node. Fails if the node does not answer, or if the custodian does not know it.
    pub async fn recipient(&mut self, node: &Node) -> Result<Recipient<'_>, Error> {
        // Only to forget removed nodes. The caller has chosen its node already.
        if self.known.pins.is_some() {
            drop(self.members().await);
        }
        for (_, answer) in self.meet(vec![node.clone()], |_| true).await? {
            answer?;
        }
        self.to(node)
    }

    /// Chooses a node for a call that any node can answer: an unsealed node that the custodian knows, or else another known one.
    pub async fn any_recipient(&mut self) -> Result<Recipient<'_>, Error> {
        if self.known.pins.is_none() && !self.must_pin {
            let (client, share) = (self.client.clone(), &self.share);
            return Ok(Recipient { client, share });
        }
        let members = self.members().await?;
        let answers = self.meet(members, |_| false).await?;
        let known = answered(&answers)
            .filter_map(|(node, seen)| Some((seen.status.state(), self.to(node).ok()?)));
        let best = known.min_by_key(|(state, _)| *state != v1::SealState::Unsealed);
        best.map(|(_, recipient)| recipient)
            .ok_or_else(|| Error::UnknownNode("no node that you know has answered".to_owned()))
    }

    /// Looks at the nodes, and asks the custodian about each unknown one that `needs_share`. The first time, it asks about all of them.
    pub async fn meet(
        &mut self,
        nodes: Vec<Node>,
        needs_share: impl Fn(&CustodyStatus) -> bool,
    ) -> Result<Vec<Answer<Seen>>, Error> {
        let answers = look(&self.client, nodes).await;
        let seen = || answered(&answers);
        self.seen
            .extend(seen().map(|(node, seen)| (node.id, seen.key)));
        let is_first = self.known.pins.is_none();
        let is_required = seen().any(|(_, seen)| seen.status.requires_signatures);
        if is_first && !self.begins_to_pin(is_required) {
            self.keep_verifier_key(&answers);
            return Ok(answers);
        }
        self.known.pins.get_or_insert_default();
        let (mut is_changed, asks_all) = (is_first, is_first || self.meets_only_strangers());
        for (node, seen) in seen() {
            let is_new =
                self.known.key_of(node.id) != Some(seen.key) || self.moved_from(node).is_some();
            let may_ask = self.can_ask && (asks_all || needs_share(&seen.status));
            if is_new
                && (self.trusted.contains(&shown(&seen.key))
                    || (may_ask && self.ask(node, &seen.key).await?))
            {
                self.known.pin(node, seen.key);
                is_changed = true;
            }
        }
        if self.forget_removed() || is_changed {
            self.save_or_warn();
        }
        self.keep_verifier_key(&answers);
        Ok(answers)
    }

    /// Adds a fingerprint to [`SendOptions::trusted`].
    pub fn trust(&mut self, fingerprint: String) {
        if !self.trusted.contains(&fingerprint) {
            self.trusted.push(fingerprint);
        }
        self.must_pin = true;
    }

    /// Returns the names of the members that have not joined yet, or only after the last look at the members.
    pub(super) async fn late_members(&self) -> Result<Vec<String>, ClientError> {
        let all = self.client.members(v1::MembersRequest {}).await?.members;
        let is_late = |member: &v1::Member| {
            !member.joined
                || self
                    .members
                    .as_ref()
                    .is_some_and(|seen| !seen.contains(&member.node_id))
        };
        let late = all
            .into_iter()
            .filter(|member| is_late(member) && !member.tiebreaker);
        Ok(late.map(|member| member.name).collect())
    }

    fn keep_verifier_key(&self, answers: &[Answer<Seen>]) {
        let known = answered(answers).filter(|(node, _)| self.to(node).is_ok());
        let statuses = known.map(|(_, seen)| &seen.status);
        verifier_key::keep(&self.share, &self.known.path, statuses.clone());
        // A new custodian moves their share there later.
        if let Some(profile) = SharePaths::of_profile(self.context) {
            verifier_key::keep(&self.share, &profile.share, statuses);
        }
    }

    /// Returns the way to a node, and asks nothing. Fails with [`Error::UnknownNode`] unless the node is known, or the custodian has no pins at all.
    pub fn to(&self, node: &Node) -> Result<Recipient<'_>, Error> {
        let seen = self.seen.get(&node.id);
        let client = match self.known.key_of(node.id) {
            _ if self.known.pins.is_none() => node.client(&self.client)?,
            Some(key)
                if seen.is_none_or(|shown| *shown == key) && self.moved_from(node).is_none() =>
            {
                self.client.member_with_key(node.id, &node.address, key)?
            }
            Some(_) | None => return Err(Error::UnknownNode(self.introduce(node, seen))),
        };
        let share = &self.share;
        Ok(Recipient { client, share })
    }

    /// Returns the pinned address of a node that has moved. The thief of a node's key can move that node to another machine.
    /// So a new address counts only if the custodian has named it.
    fn moved_from(&self, node: &Node) -> Option<&str> {
        let is_followed = || {
            self.context
                .profile
                .enrolled()
                .is_some_and(|profile| profile.followed().contains(&node.address))
        };
        let is_own = || {
            self.client
                .endpoints()
                .any(|address| address == node.address)
                && !is_followed()
        };
        self.known.moved_from(node).filter(|_| !is_own())
    }

    /// Forgets the nodes that have left, because a node may have been removed after an intrusion. Unknown nodes alone make the custodian
    /// forget nothing. Returns whether a pin is gone.
    fn forget_removed(&mut self) -> bool {
        let is_known = |(id, key): (&u64, &NodeKey)| self.known.key_of(*id) == Some(*key);
        let members = self
            .members
            .take()
            .filter(|_| self.seen.iter().any(is_known));
        let (Some(members), Some(pins)) = (members, &mut self.known.pins) else {
            return false;
        };
        let before = pins.len();
        pins.retain(|id, pin| {
            let stays = members.contains(id);
            if !stays {
                let note = format!(
                    "note: the former {} (node {id}) has left the cluster, so its key is forgotten",
                    pin.name
                );
                self.context.dialog.note(&note);
            }
            stays
        });
        pins.len() < before
    }

    /// Returns true once if no pinned node is a member, as after a restore. Others may have unsealed the new nodes, so that none needs this
    /// share. Without a question, the custodian would then keep the keys of the old nodes.
    fn meets_only_strangers(&mut self) -> bool {
        let (Some(members), Some(pins)) = (&self.members, &self.known.pins) else {
            return false;
        };
        let is_replaced = !pins.is_empty() && !members.iter().any(|id| pins.contains_key(id));
        if !is_replaced || std::mem::replace(&mut self.has_met_strangers, true) {
            return false;
        }
        if !self.can_ask && self.trusted.is_empty() {
            self.context.dialog.warn(
                "none of the nodes that you know is a member, as after a restore. To forget them, run this command at a terminal, or \
                 name the new nodes with --trust-node",
            );
        }
        true
    }

    /// Decides whether a custodian without pins gets some now.
    fn begins_to_pin(&mut self, is_required: bool) -> bool {
        let begins = self.must_pin || (is_required && self.can_ask);
        if is_required && !begins && !std::mem::replace(&mut self.has_warned, true) {
            self.context.dialog.warn(
                "you have pinned no nodes, so your share goes to any node that the authority has certified. Run `conclave custody \
                 unseal` once at a terminal, or with --trust-node",
            );
        }
        begins
    }

    async fn ask(&self, node: &Node, key: &NodeKey) -> Result<bool, Error> {
        let dialog = self.context.dialog;
        dialog.explain(&text::join_lines([
            "",
            &self.introduce(node, Some(key)),
            "The operator of this node gets the root key. Have the fingerprint read to you from the node's own log.",
        ]));
        dialog
            .agrees(Topic::UnknownNode, "Do you know this node, with this key?")
            .await
    }

    fn introduce(&self, node: &Node, key: Option<&NodeKey>) -> String {
        let who = format!("node {} ({}, at {})", node.id, node.name, node.address);
        match (self.known.key_of(node.id), key) {
            (Some(old), new) if new.is_none_or(|key| *key == old) => format!(
                "THE ADDRESS HAS CHANGED: {who} has the key {}, which you know at {}. If its operator has not moved it, somebody has \
                 stolen this key",
                shown(&old),
                self.moved_from(node).unwrap_or_default()
            ),
            (Some(old), Some(new)) => format!(
                "THE KEY HAS CHANGED: {who} shows the key {}, but you know it with {}. A renewed certificate keeps its key, so somebody \
                 may pose as this node",
                shown(new),
                shown(&old)
            ),
            (None, Some(new)) => format!("{who} is new to you, with the key {}", shown(new)),
            (_, None) => format!("{who} is new to you"),
        }
    }

    /// Saves the pins, or warns. A share on a medium that cannot be written must still unseal.
    fn save_or_warn(&self) {
        if let Err(error) = self.known.save() {
            let warning = format!("your known nodes hold only for this command: {error}");
            self.context.dialog.warn(&warning);
        }
    }
}

impl Recipient<'_> {
    /// Returns the share, for another request than that of `submit`. Send it only through [`Self::client`].
    pub fn share_bytes(&self) -> Vec<u8> {
        self.share.share.expose().to_vec()
    }

    /// Sends the share. `digest` says what the share approves. Without a digest, it unseals.
    pub(super) async fn submit(&self, digest: Option<&[u8]>) -> Result<CustodyStatus, ClientError> {
        let share = self.share;
        let request = v1::SubmitShareRequest {
            custodian: share.custodian.to_string(),
            cluster_id: share.cluster.as_bytes().to_vec(),
            set_id: share.set.set_id.as_bytes().to_vec(),
            generation: share.set.generation.0,
            share: self.share_bytes(),
            handover_digest: digest.unwrap_or_default().to_vec(),
            ..Default::default()
        };
        let answer = self.client.submit_share(request).await?;
        answer.status.ok_or(NOTHING_SAID)
    }
}

/// Asks each node for its status. A node that is down must not keep the custodian waiting.
pub(super) async fn look(client: &Client, nodes: Vec<Node>) -> Vec<Answer<Seen>> {
    let ask = |node: Client| async move {
        let status = node.custody_status(v1::CustodyStatusRequest {}).await?;
        let key = node.node_key().ok_or(ClientError::BadAnswer {
            what: "it came without a certificate",
        })?;
        Ok(Seen { status, key })
    };
    let quick = client.with_deadline(client.deadline().min(DISCOVERY_MAX));
    fleet::ask_each(&quick, nodes, ask).await
}

/// Reads the fingerprint of a node's key, in any case and with any separators. Returns the form that we show.
pub fn parse_fingerprint(text: &str) -> Result<String, String> {
    let digits: String = text
        .chars()
        .filter(|character| !"-: ".contains(*character))
        .collect();
    let bytes = hex::decode(digits).ok().filter(|bytes| bytes.len() == 12);
    let mut key =
        bytes.ok_or("expected 24 hex digits, as `conclaved check` shows them on the node")?;
    key.resize(size_of::<NodeKey>(), 0);
    Ok(shown(&key.try_into().expect("it has that size")))
}
