//! Adds a member by its host: invites the node, admits it, and waits until it serves. Each look at the cluster decides the next step,
//! so the procedure can be repeated.

use super::{Members, NewMember, next_step};
use crate::authority::{Admitter, Invitations};
use crate::place::Place;
use crate::waiting::{Waiting, so_far};
use crate::{Error, fleet};
use conclave_client::v1::{self, MembersResponse, SealState};
use conclave_core::NodeId;
use conclave_env::RemoteIdentity;

impl Members<'_> {
    /// Returns the members when the new node serves, and an old one is revoked.
    pub(super) async fn lead(
        &self,
        place: &Place,
        new: &NewMember<'_>,
    ) -> Result<MembersResponse, Error> {
        let (context, member, old) = (self.context, place.new_member(), new.replaces);
        let known = self.named(&member.name).filter(|known| {
            known.joined && known.api_address == member.api && Some(known.name.as_str()) != old
        });
        let ledger = new.authority.ledger_of(context.profile.cluster())?.ok_or_else(|| Error::Usage {
            problem: "this machine does not have the cluster's authority, which must invite the new node".to_owned(),
            remedy: "name its directory with --authority, or run `conclave authority recover` if it is lost. With your own authority, give a plain name, --api and --peer",
        })?;
        new.hsm.choose_for(&ledger)?;
        let replaces = match (old.map(|old| self.id_of(old)), known) {
            // An earlier run has got far.
            (Some(Err(_)), Some(_)) => (ledger.nodes.iter())
                .find(|node| Some(node.name.as_str()) == old)
                .map(|node| node.id.0),
            (id, _) => id.transpose()?,
        };
        let admitter = &mut Admitter::new(new.authority.open(context).await?);
        // A learner may have joined without the order to replace anybody.
        let old_stays = (self.listed.members.iter()).any(|other| Some(other.node_id) == replaces);
        let id = match known {
            Some(known) if known.goal() != v1::MemberGoal::Learner || !old_stays => known.node_id,
            Some(_) | None => {
                let order = self.order(&member.name, member.addresses(), false, replaces, new);
                let added = order.await?;
                self.invite(admitter, &added, new).await?;
                added.node_id
            }
        };
        let (mut waiting, old_id) = (Waiting::new(new.wait, context.dialog), replaces.map(NodeId));
        let now = loop {
            match self.look(admitter, id, old_id).await? {
                Ok(now) => break now,
                Err(missing) => admitter.pause(&mut waiting, &missing).await?,
            }
        };
        if let Some(old) = old {
            self.retire(admitter, old, old_id, NodeId(id)).await?;
        } else {
            let visit = admitter.visit(context).await?;
            visit.check_all_reached(&admitter.authority.ledger)?;
        }
        Ok(now)
    }

    /// Revokes the old node. Its id is unknown if it left before this procedure began, because everybody has forgotten its name. Then
    /// revokes all nodes before the new one that no node lists any more.
    async fn retire(
        &self,
        admitter: &mut Admitter,
        old: &str,
        old_id: Option<NodeId>,
        new_id: NodeId,
    ) -> Result<(), Error> {
        let ledger = &admitter.authority.ledger;
        let certified = ledger.current().into_iter();
        let certified = certified.filter_map(|(_, issued)| issued.certificate.node());
        let former = certified.filter(|id| *id < new_id && !ledger.has_node(*id));
        let left = old_id.map_or_else(|| former.collect(), |id| vec![id]);
        let revoked = admitter.retire(&left);
        let visit = admitter.visit(self.context).await?;
        visit.check_all_reached(&admitter.authority.ledger)?;
        revoked?;
        for id in &left {
            self.context.dialog.note(&format!("node {id} has left, and its certificate is revoked. Delete its data, and initialise its token again"));
        }
        if left.is_empty() {
            // The name may be mistyped.
            self.id_of(old)?;
        }
        Ok(())
    }

    /// Writes the node's invitation, unless it has joined, or has one.
    async fn invite(
        &self,
        admitter: &mut Admitter,
        added: &v1::AddMemberResponse,
        new: &NewMember<'_>,
    ) -> Result<(), Error> {
        let (context, node) = (self.context, RemoteIdentity::Node(NodeId(added.node_id)));
        if added.join_file.is_empty() || admitter.knows(&node, context.clock.now()) {
            return Ok(());
        }
        let (mut invitations, authority) = (Invitations::default(), &mut admitter.authority);
        invitations.dir = new.out.map_or(invitations.dir, Into::into);
        let invitation = invitations.invite_member(authority, &added.join_file, &new.hsm, context);
        let path = invitations.write(&invitation.await?)?;
        authority.save()?;
        context.dialog.note(&format!(
            "hand {} to the new node's operator, and keep it secret",
            path.display()
        ));
        Ok(())
    }

    /// Returns the members if all is done, and otherwise what is missing.
    async fn look(
        &self,
        admitter: &mut Admitter,
        id: u64,
        old: Option<NodeId>,
    ) -> Result<Result<MembersResponse, String>, Error> {
        let (visit, quick) = (admitter.visit(self.context).await?, self.quick());
        let Ok(now) = quick.members(v1::MembersRequest {}).await else {
            return Ok(Err("the nodes to answer".to_owned()));
        };
        let Some(new) = now.members.iter().find(|member| member.node_id == id) else {
            let missing =
                "the new node, which is no member. If somebody has removed it, stop this command";
            return Ok(Err(missing.to_owned()));
        };
        let name = &new.name;
        let Some(node) = fleet::running(std::slice::from_ref(new)).pop() else {
            return Ok(Err(format!(
                "{name} to enrol and to run: sudo conclaved-setup enrol {name}.invitation"
            )));
        };
        let has_left = |old: NodeId| {
            let is_listed = now.members.iter().any(|member| member.node_id == old.0);
            !is_listed && !visit.reached().contains(&old)
        };
        let is_settled = next_step(new).is_none() && old.is_none_or(has_left);
        let node = node.client(&quick)?;
        Ok(
            match node.custody_status(v1::CustodyStatusRequest {}).await {
                Ok(status) if status.state() == SealState::Sealed => Err(format!(
                    "{} custodians to unseal {name}, in `conclave custody attend`{}",
                    status.threshold,
                    so_far(&status.attempt.unwrap_or_default().submitted_by)
                )),
                Ok(status) if status.state() == SealState::Unsealed && is_settled => Ok(now),
                Ok(_) | Err(_) => Err(format!("{name} to catch up, and to take its place")),
            },
        )
    }
}
