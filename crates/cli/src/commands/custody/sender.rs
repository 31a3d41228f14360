//! The only way in which a share leaves this program. If the custodian has a file of known nodes, the share goes only over connections
//! that have proved a pinned key (docs/adr/0067).

use super::census::key_holders;
use super::known_nodes::{KnownNodes, NodeKey, shown};
use super::nodes::NOTHING_SAID;
use super::share::{ShareArgs, SharePaths};
use super::verifier_key;
use crate::error::CliError;
use crate::fleet::{self, Answer, Node};
use crate::limits::DISCOVERY_MAX;
use crate::session::Session;
use crate::{output, terminal};
use clap::Args;
use conclave_admin::Profile as _;
use conclave_client::v1::{self, CustodyStatus};
use conclave_client::{Client, ClientError};
use conclave_crypto::ShareFile;
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Debug, Default, Args)]
pub(crate) struct TrustArgs {
    /// Pin the node whose key has this fingerprint, without a question; repeat it for several. Read it on the node's machine
    #[arg(long = "trust-node", value_name = "FINGERPRINT", value_delimiter = ',', value_parser = fingerprint)]
    pub(super) trusted: Vec<String>,
}

/// The options of a command that sends a share.
#[derive(Debug, Args)]
pub(crate) struct SendArgs {
    #[command(flatten)]
    pub(super) share: ShareArgs,
    #[command(flatten)]
    pub(super) trust: TrustArgs,
}

/// A share, and the nodes that its custodian knows.
///
/// For one node, call [`Self::recipient`]. For many, call [`Self::members`], [`Self::meet`], and then [`Self::to`] for each.
pub(crate) struct Sender<'a> {
    pub(crate) share: ShareFile,
    pub(super) known: KnownNodes,
    pub(super) can_ask: bool,
    session: &'a Session,
    client: Client,
    trusted: Vec<String>,
    /// The keys that nodes have shown last.
    seen: BTreeMap<u64, NodeKey>,
    members: Option<Vec<u64>>,
    must_pin: bool,
    has_warned: bool,
}

/// A node that may get the share.
pub(crate) struct Recipient<'a> {
    /// Each of its connections must prove the pinned key.
    pub(crate) client: Client,
    share: &'a ShareFile,
}

/// A node's answer, and the key of its connection.
pub(crate) struct Seen {
    pub(crate) status: CustodyStatus,
    pub(super) key: NodeKey,
}

impl SendArgs {
    pub(crate) fn options(&self) -> conclave_admin::custody::sender::SendOptions {
        let (files, trusted) = (self.share.options(), self.trust.trusted.clone());
        conclave_admin::custody::sender::SendOptions { files, trusted }
    }

    pub(crate) async fn open<'a>(&self, session: &'a Session) -> Result<Sender<'a>, CliError> {
        let paths = self.share.paths(session)?;
        Sender::new(paths.open().await?, &paths.share, &self.trust, session)
    }
}

impl<'a> Sender<'a> {
    /// `path` is the place of the share's file.
    pub(super) fn new(
        share: ShareFile,
        path: &Path,
        trust: &TrustArgs,
        session: &'a Session,
    ) -> Result<Self, CliError> {
        Ok(Self {
            known: KnownNodes::of(&share, path, session)?,
            share,
            can_ask: terminal::can_ask(),
            session,
            client: session.custody_client()?,
            must_pin: !trust.trusted.is_empty(),
            trusted: trust.trusted.clone(),
            seen: BTreeMap::new(),
            members: None,
            has_warned: false,
        })
    }

    /// The nodes that take shares, as the endpoints agree on them. The next [`Self::meet`] forgets the keys of all others.
    pub(crate) async fn members(&mut self) -> Result<Vec<Node>, CliError> {
        let members = key_holders(&self.client, |_| true).await?;
        self.note_members(members.iter());
        Ok(members)
    }

    /// For members from [`key_holders`].
    pub(super) fn note_members<'n>(&mut self, members: impl Iterator<Item = &'n Node>) {
        self.members = Some(members.map(|it| it.id).collect());
    }

    /// From now on only known nodes get the share, whatever the cluster says. Asks about each member that is not known yet.
    /// Fails if the pins cannot be saved, or if there is no way to pin a first node.
    pub(crate) async fn pin_members(&mut self) -> Result<(), CliError> {
        let members = self.members().await?;
        if self.known.pins.is_none() && !self.can_ask && self.trusted.is_empty() {
            return Err(CliError::UnknownNode(
                "you know no node yet, and there is no terminal for the question".to_owned(),
            ));
        }
        self.must_pin = true;
        self.meet(members, |_| true).await?;
        self.known.save()
    }

    /// Meets one node. Fails if the node does not answer, or if the custodian does not know it.
    pub(crate) async fn recipient(&mut self, node: &Node) -> Result<Recipient<'_>, CliError> {
        // Only to forget removed nodes. The caller has chosen its node already.
        if self.known.pins.is_some() {
            drop(self.members().await);
        }
        for (_, answer) in self.meet(vec![node.clone()], |_| true).await? {
            answer?;
        }
        self.to(node)
    }

    /// For a call that any node can answer. Takes an unsealed node that the custodian knows, or else another known one.
    pub(crate) async fn any_recipient(&mut self) -> Result<Recipient<'_>, CliError> {
        if self.known.pins.is_none() && !self.must_pin {
            let (client, share) = (self.client.clone(), &self.share);
            return Ok(Recipient { client, share });
        }
        let members = self.members().await?;
        let answers = self.meet(members, |_| false).await?;
        let known = answers.iter().filter_map(|(node, seen)| {
            Some((seen.as_ref().ok()?.status.state(), self.to(node).ok()?))
        });
        let best = known.min_by_key(|(state, _)| *state != v1::SealState::Unsealed);
        best.map(|(_, it)| it)
            .ok_or_else(|| CliError::UnknownNode("no node that you know has answered".to_owned()))
    }

    /// Looks at the nodes, and asks the custodian about each unknown one that `needs_share`. The first time, it asks about all of them.
    pub(crate) async fn meet(
        &mut self,
        nodes: Vec<Node>,
        needs_share: impl Fn(&CustodyStatus) -> bool,
    ) -> Result<Vec<Answer<Seen>>, CliError> {
        let answers = look(&self.client, nodes).await;
        let seen = answers
            .iter()
            .filter_map(|(node, it)| Some((node, it.as_ref().ok()?)));
        self.seen
            .extend(seen.clone().map(|(node, it)| (node.id, it.key)));
        let is_first = self.known.pins.is_none();
        let is_required = seen.clone().any(|(_, it)| it.status.requires_signatures);
        if is_first && !self.begins_to_pin(is_required) {
            self.keep_verifier_key(&answers);
            return Ok(answers);
        }
        self.known.pins.get_or_insert_default();
        let mut is_changed = is_first;
        for (node, it) in seen {
            let is_new =
                self.known.key_of(node.id) != Some(it.key) || self.moved_from(node).is_some();
            let may_ask = self.can_ask && (is_first || needs_share(&it.status));
            if is_new
                && (self.trusted.contains(&shown(&it.key))
                    || (may_ask && self.ask(node, &it.key).await?))
            {
                self.known.pin(node, it.key);
                is_changed = true;
            }
        }
        if self.forget_removed() || is_changed {
            self.save_or_warn();
        }
        self.keep_verifier_key(&answers);
        Ok(answers)
    }

    /// Like `--trust-node`.
    pub(crate) fn trust(&mut self, fingerprint: String) {
        if !self.trusted.contains(&fingerprint) {
            self.trusted.push(fingerprint);
        }
        self.must_pin = true;
    }

    /// The names of the members that have not joined yet, or only after the last look at the members.
    pub(super) async fn late_members(&self) -> Result<Vec<String>, ClientError> {
        let all = self.client.members(v1::MembersRequest {}).await?.members;
        let is_late = |it: &v1::Member| {
            !it.joined
                || self
                    .members
                    .as_ref()
                    .is_some_and(|seen| !seen.contains(&it.node_id))
        };
        let late = all.into_iter().filter(|it| is_late(it) && !it.tiebreaker);
        Ok(late.map(|it| it.name).collect())
    }

    fn keep_verifier_key(&self, answers: &[Answer<Seen>]) {
        let known = answers.iter().filter(|(node, _)| self.to(node).is_ok());
        let statuses = known.filter_map(|(_, it)| Some(&it.as_ref().ok()?.status));
        verifier_key::keep(&self.share, &self.known.path, statuses.clone());
        // A new custodian moves their share there later.
        if let Some(profile) = SharePaths::of_profile(self.session) {
            verifier_key::keep(&self.share, &profile.share, statuses);
        }
    }

    /// Asks nothing. Fails with [`CliError::UnknownNode`] unless the node is known, or the custodian has no pins at all.
    pub(crate) fn to(&self, node: &Node) -> Result<Recipient<'_>, CliError> {
        let seen = self.seen.get(&node.id);
        let client = match self.known.key_of(node.id) {
            _ if self.known.pins.is_none() => node.client(&self.client)?,
            Some(key) if seen.is_none_or(|it| *it == key) && self.moved_from(node).is_none() => {
                self.client.member_with_key(node.id, &node.address, key)?
            }
            Some(_) | None => return Err(CliError::UnknownNode(self.introduce(node, seen))),
        };
        let share = &self.share;
        Ok(Recipient { client, share })
    }

    /// The thief of a node's key can move that node to another machine. So a new address counts only if the custodian has named it.
    fn moved_from(&self, node: &Node) -> Option<&str> {
        let is_followed = || {
            self.session
                .enrolled()
                .is_some_and(|it| it.followed().contains(&node.address))
        };
        let is_own = || self.client.endpoints().any(|it| it == node.address) && !is_followed();
        self.known.moved_from(node).filter(|_| !is_own())
    }

    /// A node may have been removed after an intrusion. Strangers alone make the custodian forget nothing. Returns whether a pin is gone.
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
                self.session.output.note(&note);
            }
            stays
        });
        pins.len() < before
    }

    /// For a custodian without pins.
    fn begins_to_pin(&mut self, is_required: bool) -> bool {
        let begins = self.must_pin || (is_required && self.can_ask);
        if is_required && !begins && !std::mem::replace(&mut self.has_warned, true) {
            self.session.output.warning(
                "you have pinned no nodes, so your share goes to any node that the authority has certified. Run `conclave custody \
                 unseal` once at a terminal, or with --trust-node",
            );
        }
        begins
    }

    async fn ask(&self, node: &Node, key: &NodeKey) -> Result<bool, CliError> {
        output::say(&output::join_lines([
            "",
            &self.introduce(node, Some(key)),
            "The operator of this node gets the root key. Have the fingerprint read to you from the node's own log.",
        ]));
        let answer = terminal::ask("Do you know this node, with this key? [y/N]").await?;
        Ok(terminal::is_yes(&answer))
    }

    fn introduce(&self, node: &Node, key: Option<&NodeKey>) -> String {
        let who = format!("node {} ({}, at {})", node.id, node.name, node.address);
        match (self.known.key_of(node.id), key) {
            (Some(old), new) if new.is_none_or(|it| *it == old) => format!(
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

    /// A share on a medium that cannot be written must still unseal.
    fn save_or_warn(&self) {
        if let Err(error) = self.known.save() {
            let warning = format!("your known nodes hold only for this command: {error}");
            self.session.output.warning(&warning);
        }
    }
}

impl Recipient<'_> {
    /// For another request than that of [`Self::submit`]. Send it only through [`Self::client`].
    pub(crate) fn share_bytes(&self) -> Vec<u8> {
        self.share.share.expose().to_vec()
    }

    /// Sends the share. `request` says what for: the default unseals.
    pub(crate) async fn submit(
        &self,
        request: v1::SubmitShareRequest,
    ) -> Result<CustodyStatus, ClientError> {
        let share = self.share;
        let request = v1::SubmitShareRequest {
            custodian: share.custodian.to_string(),
            cluster_id: share.cluster.as_bytes().to_vec(),
            set_id: share.set.set_id.as_bytes().to_vec(),
            generation: share.set.generation.0,
            share: self.share_bytes(),
            ..request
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

/// Takes any case and any separators, and returns the form that we show.
fn fingerprint(text: &str) -> Result<String, String> {
    let digits: String = text.chars().filter(|it| !"-: ".contains(*it)).collect();
    let bytes = hex::decode(digits).ok().filter(|it| it.len() == 12);
    let mut key =
        bytes.ok_or("expected 24 hex digits, as `conclaved check` shows them on the node")?;
    key.resize(size_of::<NodeKey>(), 0);
    Ok(shown(&key.try_into().expect("it has that size")))
}
