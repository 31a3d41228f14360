//! Shows and gives up the replacement of a node. The cluster knows a replacement until the vote has moved, and the authority's ledger
//! until the old node is revoked (docs/adr/0090).

use super::{Members, next_step};
use crate::authority::{Admitter, Directory, answering};
use crate::procedure::{GivenUp, UnderWay, none_under_way};
use crate::waiting::Waiting;
use crate::{Error, fleet};
use conclave_client::v1::{self, MemberGoal, MembersResponse};
use conclave_core::NodeId;
use conclave_env::RemoteIdentity;
use conclave_pki::{Node, Replacing};
use std::time::Duration;

impl Members<'_> {
    /// Describes each replacement that is under way. Needs no passphrase.
    pub fn show_replacements(&self, authority: &Directory) -> Result<Vec<UnderWay>, Error> {
        let describe = |Replacing { old, new, .. }: Replacing| {
            let (listed, mut waits_for) = (staying(&self.listed, new.id), Vec::new());
            waits_for.extend(
                listed
                    .and_then(next_step)
                    .map(|step| format!("{}, which {step}", new.name)),
            );
            let has_old = staying(&self.listed, old.id).is_some();
            if listed.is_none() {
                waits_for.push(format!(
                    "you to give it up, because {} is no member",
                    new.name
                ));
            } else if !has_old {
                waits_for.push(format!("{} to leave, and to be revoked", old.name));
            }
            let port = new.addresses.peer.rsplit(':').next().unwrap_or_default();
            let place = format!("{}={}:{port}", new.name, new.addresses.api);
            UnderWay {
                what: format!("The replacement of {} by {}", old.name, new.name),
                command: listed
                    .map(|_| format!("conclave cluster replace {} --with {place}", old.name)),
                waits_for,
                can_undo: has_old,
                give_up: format!("conclave cluster replace {} --give-up", old.name),
            }
        };
        Ok(self
            .replacements(authority)?
            .into_iter()
            .map(describe)
            .collect())
    }

    /// Ends the replacement of `old`, or the only one. Until the vote has moved, the old node stays. Afterwards the new one does. Waits at
    /// most for `time` until the other node has left and is silent, and then revokes it. Can be repeated.
    pub async fn give_up_replacement(
        &self,
        old: Option<&str>,
        force: bool,
        time: Duration,
        authority: &Directory,
    ) -> Result<GivenUp, Error> {
        let (context, replacing) = (self.context, self.choose(old, authority)?);
        let (Replacing { old, new, .. }, mut waiting) =
            (&replacing, Waiting::new(time, context.dialog));
        let mut admitter = authority.open_if_any(context).await?.map(Admitter::new);
        let now = self.take_back(&replacing, force).await?;
        let stays = |node: &Node| staying(&now, node.id).is_some();
        let leaving: Vec<_> = [old, new]
            .into_iter()
            .filter(|node| !stays(node))
            .cloned()
            .collect();
        let mut left = Vec::new();
        if let Some(admitter) = &mut admitter {
            self.retire_when_silent(admitter, &replacing, &leaving, &mut waiting)
                .await?;
        } else {
            left.extend(
                (leaving.iter()).map(|node| {
                    format!("revoke the certificate of node {}, if it has one", node.id)
                }),
            );
        }
        for Node { name, .. } in &leaving {
            left.push(format!(
                "if {name} has run, delete its data, and initialise its HSM token again"
            ));
        }
        let (undone, names) = (stays(old), (&old.name, &new.name));
        let outcome = match (undone, stays(new), names) {
            (true, false, (old, new)) => {
                format!("The replacement is given up: {old} stays, and {new} is no member.")
            }
            (true, true, (old, new)) => format!(
                "The replacement is given up: {old} stays, and {new} stays a member, too. To take it out, run `conclave cluster remove {new}`."
            ),
            (false, true, (old, new)) => format!(
                "The replacement could not be undone, because {new} has the vote already. It is finished: {old} is no member."
            ),
            (false, false, (old, new)) => {
                format!("The replacement is over: neither {old} nor {new} is a member any more.")
            }
        };
        Ok(GivenUp {
            undone,
            outcome,
            left,
        }
        .checked(context)
        .await)
    }

    /// Returns those that the ledger has stored, and those that only the cluster knows.
    fn replacements(&self, authority: &Directory) -> Result<Vec<Replacing>, Error> {
        let ledger = authority.ledger_of(self.context.profile.cluster())?;
        let mut all = ledger.map_or_default(|ledger| ledger.replacing);
        for new in &self.listed.members {
            let old = (self.listed.members.iter()).find(|old| old.node_id == new.replaces);
            if let Some(old) =
                old.filter(|_| all.iter().all(|stored| stored.new.id.0 != new.node_id))
            {
                // An earlier attempt for the same node has failed, so the running one comes first.
                all.insert(
                    0,
                    Replacing {
                        old: fleet::for_ledger(old),
                        new: fleet::for_ledger(new),
                        was_member: new.joined,
                    },
                );
            }
        }
        Ok(all)
    }

    fn choose(&self, old: Option<&str>, authority: &Directory) -> Result<Replacing, Error> {
        let mut all = self.replacements(authority)?;
        all.retain(|one| {
            old.is_none_or(|old| one.old.name == old || one.old.id.to_string() == old)
        });
        if all.iter().any(|one| one.old.id != all[0].old.id) {
            return Err(Error::Usage {
                problem: "several replacements are under way".to_owned(),
                remedy: "name the old node, as `conclave cluster replace --show` does",
            });
        }
        let what = old.map_or("replacement of a node".to_owned(), |old| {
            format!("replacement of {old}")
        });
        let remedy = "see `conclave cluster replace --show`, on the machine that has the authority";
        (all.into_iter().next()).ok_or_else(|| none_under_way(&what, remedy))
    }

    /// Removes the new node, or makes it a learner again, unless it has the vote. Returns the members after this.
    async fn take_back(
        &self,
        replacing: &Replacing,
        force: bool,
    ) -> Result<MembersResponse, Error> {
        let (old, new) = (replacing.old.id, replacing.new.id);
        if staying(&self.listed, old).is_none()
            || staying(&self.listed, new).is_none_or(|new| new.voter)
        {
            return Ok(self.listed.clone());
        }
        let goal = if replacing.was_member {
            MemberGoal::Learner
        } else {
            MemberGoal::Removed
        };
        match self.set_goal(&[new.to_string()], goal, force).await {
            Ok(now) => Ok(now),
            Err(error) => {
                // The vote may just have moved. The cluster then refuses to lose a voter.
                let now = self.client.members(v1::MembersRequest {}).await?;
                if staying(&now, old).is_none() {
                    Ok(now)
                } else {
                    Err(error)
                }
            }
        }
    }

    /// Withdraws the invitations of the `leaving` nodes, waits until they are gone, revokes them, and forgets the replacement.
    async fn retire_when_silent(
        &self,
        admitter: &mut Admitter,
        replacing: &Replacing,
        leaving: &[Node],
        waiting: &mut Waiting<'_>,
    ) -> Result<(), Error> {
        let (ledger, mut leaving) = (&mut admitter.authority.ledger, leaving.to_vec());
        // A restore that is given up needs its old nodes.
        leaving.retain(|node| {
            !(ledger.restoring.iter()).any(|restore| restore.old_nodes.contains(&node.id))
        });
        for node in &leaving {
            ledger.withdraw_invitations(&RemoteIdentity::Node(node.id));
        }
        let ids: Vec<_> = leaving.iter().map(|node| node.id).collect();
        // A node without a certificate has nothing to revoke, and never learns that it was removed.
        leaving.retain(|node| ledger.current_of(&RemoteIdentity::Node(node.id)).is_some());
        loop {
            let now = self.quick().members(v1::MembersRequest {}).await;
            let is_gone = |member: &v1::Member| !ids.contains(&NodeId(member.node_id));
            let missing = if !now.is_ok_and(|now| now.members.iter().all(is_gone)) {
                "the cluster to remove the node".to_owned()
            } else if let Some(names) = answering(&admitter.authority, &leaving).await? {
                format!("{names} to stop. If it does not stop by itself, stop it")
            } else {
                break;
            };
            admitter.pause(waiting, &missing).await?;
        }
        let ledger = &mut admitter.authority.ledger;
        ledger.nodes.retain(|node| !ids.contains(&node.id));
        ledger
            .replacing
            .retain(|other| other.new.id != replacing.new.id);
        if let Err(error) = admitter.retire(&ids) {
            self.context
                .dialog
                .warn(&format!("the node is not revoked: {error}"));
        }
        let visit = admitter.visit(self.context).await?;
        // The old node of a replacement that is undone is often down.
        if let Err(error) = visit.check_all_reached(&admitter.authority.ledger) {
            self.context.dialog.warn(&error.to_string());
        }
        Ok(())
    }
}

/// Returns the member, unless it leaves.
fn staying(members: &MembersResponse, id: NodeId) -> Option<&v1::Member> {
    (members.members.iter())
        .find(|member| member.node_id == id.0 && member.goal() != MemberGoal::Removed)
}
