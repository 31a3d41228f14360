//! What the authority remembers: its own certificates, the nodes, and all that it has issued. It has no secret.

use crate::certificate::{Certificate, fingerprint, now};
use crate::cluster_in_hex;
use crate::error::PkiError;
use crate::invitation::Node;
use crate::key::Token;
use crate::limits::LEDGER_BYTES_MAX;
use crate::plan::Plan;
use crate::restoring::Restoring;
use conclave_env::RemoteIdentity;
use conclave_input::{Input, Kind};
use conclave_types::{ClusterId, NodeId, PrincipalName, TimeMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(crate) const FILE: &str = "ledger.json";
const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    version: u32,
    #[serde(with = "cluster_in_hex")]
    pub cluster: ClusterId,
    pub stage: Stage,
    /// `None` for an authority that was imported.
    pub plan: Option<Plan>,
    pub nodes: Vec<Node>,
    /// Hosts that the certificates of all nodes have, such as that of a load balancer.
    pub names: BTreeSet<String>,
    /// `None` if the keys are in files.
    pub token: Option<Token>,
    /// The first authority, and those that have replaced it.
    pub(crate) generations: Vec<Generation>,
    /// The oldest first.
    pub issued: Vec<Issued>,
    pub(crate) invitations: BTreeMap<String, Invited>,
    /// The fingerprints of the keys of backup jobs, each with the node on whose machine it is.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) job_keys: BTreeMap<String, NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<Restoring>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replacing: Vec<Replacing>,
    /// Those whose keys were lost together with the authority, until its recovery ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_principals: Vec<String>,
    /// When the cluster was last restored. Its nodes then lost what other copies of the authority had told them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<TimeMs>,
}

/// The replacement of a node, until the node that leaves is revoked. The cluster forgets a replacement when the vote has moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacing {
    pub old: Node,
    pub new: Node,
    /// Whether the new node had joined before the replacement began.
    pub was_member: bool,
}

/// How far a replacement of the authority is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Nodes trust one authority.
    Settled,
    /// Nodes trust two. Principals get certificates of the new one, and nodes still show those of the old one.
    Introducing,
    /// Nodes trust two, and get certificates of the new one.
    Switching,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Generation {
    pub(crate) certificate: Certificate,
    /// By the generation before.
    pub(crate) endorsement: Option<Certificate>,
    /// Serial numbers, and when they were revoked.
    pub(crate) revoked: BTreeMap<String, TimeMs>,
    /// `Some` if nobody has this authority's key any more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lost: Option<Lost>,
    /// A successor that is given up changes places with its predecessor, and so becomes the old authority (docs/adr/0090).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_given_up: bool,
    /// Its place when its key was made, if it has moved since. The key's file and label are named after this place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) made_at: Option<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lost {
    /// Its last revocation list, in hexadecimal, as the nodes have it. Empty if they have none.
    pub(crate) list: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    pub certificate: Certificate,
    /// The place of its authority among all that the cluster has had, from 0.
    pub generation: usize,
    /// Whether a node has installed it, or has seen a principal connect with it.
    pub is_in_use: bool,
    /// Whether another copy of the authority has issued it, and the nodes have told this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_learned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Invited {
    pub(crate) certificate: Certificate,
    pub(crate) principal: Option<PrincipalName>,
    pub(crate) node: Option<NodeId>,
    /// For a backup job: the node on whose machine it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) beside: Option<NodeId>,
    pub(crate) state: InvitationState,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum InvitationState {
    Open,
    /// By the request with this digest, in hexadecimal.
    Used(String),
    Withdrawn,
}

impl Ledger {
    pub(crate) fn new(cluster: ClusterId, token: Option<Token>) -> Self {
        Self {
            version: VERSION,
            cluster,
            stage: Stage::Settled,
            plan: None,
            nodes: Vec::new(),
            names: BTreeSet::new(),
            token,
            generations: Vec::new(),
            issued: Vec::new(),
            invitations: BTreeMap::new(),
            job_keys: BTreeMap::new(),
            restoring: None,
            replacing: Vec::new(),
            lost_principals: Vec::new(),
            restored_at: None,
        }
    }

    pub fn exists_in(dir: &Path) -> bool {
        dir.join(FILE).exists()
    }

    pub fn read(dir: &Path) -> Result<Self, PkiError> {
        let path = dir.join(FILE);
        let text = match Input::read(&path, Kind::new("the authority's ledger", LEDGER_BYTES_MAX)) {
            Err(error) if error.is_not_found() => {
                return Err(PkiError::NoAuthority(dir.to_owned()));
            }
            file => file?.text()?,
        };
        let read = serde_json::from_str(&text).ok();
        read.filter(Self::is_sound).ok_or(PkiError::Ledger(path))
    }

    /// The authorities that nodes trust, the oldest first.
    pub fn authorities(&self) -> Vec<&Certificate> {
        self.trusted()
            .map(|at| &self.generations[at].certificate)
            .collect()
    }

    /// Whether the cluster has, or has had, this authority.
    pub fn knows(&self, authority: &Certificate) -> bool {
        self.generations
            .iter()
            .any(|it| it.certificate.key_id() == authority.key_id())
    }

    /// The place of the newest authority.
    pub fn newest(&self) -> usize {
        self.generations.len() - 1
    }

    pub fn newest_authority(&self) -> &Certificate {
        &self.generations[self.newest()].certificate
    }

    /// Returns the fingerprint of the newest authority.
    pub fn fingerprint(&self) -> String {
        fingerprint(self.newest_authority().der())
    }

    pub fn is_revoked(&self, it: &Issued) -> bool {
        self.generations[it.generation]
            .revoked
            .contains_key(&it.certificate.serial())
    }

    pub fn is_short(&self, it: &Issued) -> bool {
        it.certificate
            .is_short(&self.generations[it.generation].certificate)
    }

    /// The last certificate of each key, with its owner. A node has only one key.
    pub fn latest(&self) -> Vec<(RemoteIdentity, &Issued)> {
        let mut latest = BTreeMap::new();
        for it in &self.issued {
            let Some(who) = it.certificate.identity() else {
                continue;
            };
            let key = matches!(who, RemoteIdentity::Principal(_)).then(|| it.certificate.key_id());
            latest.insert((who, key), it);
        }
        latest.into_iter().map(|((who, _), it)| (who, it)).collect()
    }

    /// Those of [`Self::latest`] that are not revoked, and whose authority still counts.
    pub fn current(&self) -> Vec<(RemoteIdentity, &Issued)> {
        let mut all = self.latest();
        all.retain(|(_, it)| !self.is_revoked(it) && self.trusted().contains(&it.generation));
        all
    }

    /// Returns a current certificate of this owner. A node has at most one.
    pub fn current_of(&self, who: &RemoteIdentity) -> Option<&Issued> {
        let mut all = self.current().into_iter();
        all.find_map(|(owner, issued)| (owner == *who).then_some(issued))
    }

    /// Returns whether the ledger has any certificate for the key of this one.
    pub fn knows_key(&self, certificate: &Certificate) -> bool {
        (self.issued.iter()).any(|own| own.certificate.public_key() == certificate.public_key())
    }

    /// Returns whether nodes trust this certificate's authority, and a newer one.
    pub fn is_of_old_authority(&self, certificate: &Certificate) -> bool {
        (self.issuer_of(certificate)).is_some_and(|generation| generation < self.newest())
    }

    pub fn has_node(&self, id: NodeId) -> bool {
        self.nodes.iter().any(|node| node.id == id)
    }

    pub fn founders(&self) -> impl Iterator<Item = &Node> {
        self.plan.iter().flat_map(|plan| &plan.founders)
    }

    /// Who has an invitation that was not used yet, and when it expires.
    pub fn open_invitations(&self) -> Vec<(RemoteIdentity, TimeMs)> {
        let open = self
            .invitations
            .values()
            .filter(|it| it.state == InvitationState::Open);
        open.map(|it| (it.identity(), it.certificate.ends()))
            .collect()
    }

    /// A node's name, or a principal's.
    pub fn name_of(&self, who: &RemoteIdentity) -> String {
        let node = self
            .nodes
            .iter()
            .find(|it| RemoteIdentity::Node(it.id) == *who);
        match (who, node) {
            (RemoteIdentity::Principal(name), _) => name.to_string(),
            (_, Some(node)) => node.name.clone(),
            (_, None) => who.to_string(),
        }
    }

    /// The place of the authority that has signed a certificate of this cluster, if nodes trust it.
    pub fn issuer_of(&self, certificate: &Certificate) -> Option<usize> {
        let is_ours = certificate
            .subject()?
            .cluster
            .is_none_or(|it| it == self.cluster);
        self.trusted()
            .find(|at| is_ours && certificate.is_signed_by(&self.generations[*at].certificate))
    }

    /// Takes a certificate that was issued by other means, so that it can be renewed. `false` if our authority has not signed it.
    pub fn adopt(&mut self, certificate: &Certificate) -> bool {
        let Some(generation) = self.issuer_of(certificate) else {
            return false;
        };
        if !self.note_in_use(certificate) {
            let certificate = certificate.clone();
            // At the front, so that it hides nothing that we have issued.
            self.issued.insert(
                0,
                Issued {
                    certificate,
                    generation,
                    is_in_use: true,
                    is_learned: false,
                },
            );
        }
        true
    }

    /// `false` if the ledger does not have this certificate.
    pub fn note_in_use(&mut self, certificate: &Certificate) -> bool {
        let found = self
            .issued
            .iter_mut()
            .find(|it| it.certificate == *certificate);
        found.map(|it| it.is_in_use = true).is_some()
    }

    /// Makes the last certificate for this key the latest of its node. A node would refuse one for a key that it does not use.
    pub fn prefer_key_of(&mut self, own: &Certificate) {
        let last = |is_meant: &dyn Fn(&Certificate) -> bool| {
            self.issued.iter().rposition(|it| is_meant(&it.certificate))
        };
        let is_of_node = |it: &Certificate| it.identity() == own.identity();
        let of_key = last(&|it| is_of_node(it) && it.key_id() == own.key_id());
        if let Some((of_key, of_node)) = of_key.zip(last(&is_of_node)) {
            self.issued[of_key..=of_node].rotate_left(1);
        }
    }

    /// Whether the authority talks to a node with this certificate. Of an authority that was replaced, whose key may be stolen, it
    /// believes only the keys that it knows.
    pub(crate) fn believes(&self, certificate: &Certificate) -> bool {
        let is_revoked = |it: &Generation| {
            it.revoked.contains_key(&certificate.serial())
                && certificate.is_signed_by(&it.certificate)
        };
        let is_known = |it: &Issued| {
            it.certificate.key_id() == certificate.key_id()
                && it.certificate.identity() == certificate.identity()
        };
        !self.generations.iter().any(is_revoked)
            && (self.trusted().start == 0
                || self.issuer_of(certificate).is_some()
                || self.issued.iter().any(is_known))
    }

    /// Takes over what our authorities have revoked in a node's list. So an old copy of the ledger lets nobody back in.
    pub fn absorb(&mut self, list: &[u8]) {
        for it in &mut self.generations {
            for serial in it.certificate.revoked_in(list) {
                it.revoked.entry(serial).or_insert_with(now);
            }
            if let Some(lost) = &mut it.lost
                && lost.list.len() < 2 * list.len()
                && it.certificate.has_signed_list(list)
            {
                lost.list = hex::encode(list);
            }
        }
    }

    /// Takes over that a node knows an invitation as used, or with an empty digest as withdrawn.
    pub fn absorb_closed(&mut self, id: &str, request_digest: &[u8]) {
        if let Some(it) = self
            .invitations
            .get_mut(id)
            .filter(|it| it.state == InvitationState::Open)
        {
            it.state = match request_digest {
                [] => InvitationState::Withdrawn,
                digest => InvitationState::Used(hex::encode(digest)),
            };
        }
    }

    /// Revokes the certificates that `is_meant` picks, and returns them.
    pub fn revoke(
        &mut self,
        is_meant: impl Fn(&Certificate) -> bool,
    ) -> Result<Vec<Certificate>, PkiError> {
        let mut revoked = Vec::new();
        for it in self.issued.iter().filter(|it| is_meant(&it.certificate)) {
            let generation = &mut self.generations[it.generation];
            generation
                .revoked
                .entry(it.certificate.serial())
                .or_insert_with(now);
            revoked.push(it.certificate.clone());
        }
        if self.authorities().iter().all(|it| it.signs_lists()) {
            return Ok(revoked);
        }
        Err(PkiError::refused(
            "this authority may not sign revocation lists: its certificate lacks the key usage cRLSign",
            "run `conclave access revoke` now, and replace the authority with `conclave authority replace`",
        ))
    }

    /// Whether this is a certificate of `who`. A node also owns that of the backup job on its machine.
    pub fn belongs_to(&self, certificate: &Certificate, who: &RemoteIdentity) -> bool {
        let beside = self.job_keys.get(&fingerprint(certificate.public_key()));
        let owners = [
            certificate.identity(),
            beside.copied().map(RemoteIdentity::Node),
        ];
        owners.iter().flatten().any(|it| it == who)
    }

    /// For a node, also withdraws the invitation of its backup job. Returns how many were open.
    pub fn withdraw_invitations(&mut self, who: &RemoteIdentity) -> usize {
        let is_meant = |it: &Invited| {
            it.identity() == *who || it.beside.map(RemoteIdentity::Node).as_ref() == Some(who)
        };
        let all = self.invitations.values_mut();
        let open = all.filter(|it| it.state == InvitationState::Open && is_meant(it));
        open.map(|it| it.state = InvitationState::Withdrawn).count()
    }

    /// Withdraws the open invitations of people and programs. Returns their names.
    pub fn withdraw_invited_principals(&mut self) -> BTreeSet<PrincipalName> {
        let all = self.invitations.values_mut();
        let open = all
            .filter(|invited| invited.state == InvitationState::Open && invited.beside.is_none());
        let withdraw = |invited: &mut Invited| {
            let name = invited.principal.clone()?;
            invited.state = InvitationState::Withdrawn;
            Some(name)
        };
        open.filter_map(withdraw).collect()
    }

    pub(crate) fn trusted(&self) -> std::ops::Range<usize> {
        let first = match self.stage {
            Stage::Settled => self.newest(),
            // Two are lost at once if the loss has interrupted a replacement.
            Stage::Introducing | Stage::Switching if self.succeeds_lost() => 0,
            Stage::Introducing | Stage::Switching => self.newest() - 1,
        };
        first..self.generations.len()
    }

    /// Whether the newest authority has taken the place of a lost one.
    pub fn succeeds_lost(&self) -> bool {
        let before = self.generations.iter().nth_back(1);
        before.is_some_and(|it| it.lost.is_some())
    }

    /// Whether nodes still trust a lost authority.
    pub fn is_recovering(&self) -> bool {
        self.succeeds_lost() && self.stage != Stage::Settled
    }

    /// Whether nodes still trust a successor that is given up.
    pub fn is_giving_up(&self) -> bool {
        let before = self.generations.iter().nth_back(1);
        self.stage != Stage::Settled && before.is_some_and(|generation| generation.is_given_up)
    }

    /// The authority that all nodes and clients trust by now, or else the only one that can sign.
    pub(crate) fn established(&self) -> usize {
        self.newest() - usize::from(self.stage == Stage::Introducing && !self.succeeds_lost())
    }

    fn is_sound(&self) -> bool {
        let count = self.generations.len();
        self.version == VERSION
            && count > usize::from(self.stage != Stage::Settled)
            && self.issued.iter().all(|it| it.generation < count)
            && self
                .invitations
                .values()
                .all(|it| it.node.is_some() != it.principal.is_some())
    }
}

impl Invited {
    pub(crate) fn identity(&self) -> RemoteIdentity {
        let node = || RemoteIdentity::Node(self.node.unwrap_or_default());
        self.principal
            .clone()
            .map_or_else(node, RemoteIdentity::Principal)
    }
}
