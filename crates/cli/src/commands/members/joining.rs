//! `conclave cluster add` and `replace` with a host: invites the node, admits it, and waits until it serves. Each look at the cluster
//! decides the next step, so the command can be repeated.

use super::{Cluster, NewArgs, next, show};
use crate::commands::authority::{Admitter, InvitationArgs, invite_member};
use crate::error::CliError;
use crate::fleet;
use crate::limits::STATUS_MAX;
use crate::place::Place;
use crate::waiting::so_far;
use conclave_admin::Profile as _;
use conclave_client::v1;
use conclave_core::NodeId;
use conclave_env::RemoteIdentity;
use conclave_pki::Ledger;

/// The nodes before `new` that no node lists any more, and that are not revoked yet. A repeated command cannot ask for the old node's
/// id, because everybody has forgotten its name.
fn former(ledger: &Ledger, new: u64) -> Vec<NodeId> {
    let ids = ledger
        .current()
        .into_iter()
        .filter_map(|(who, _)| match who {
            RemoteIdentity::Node(id) => Some(id),
            RemoteIdentity::Principal(_) | RemoteIdentity::Stranger(_) => None,
        });
    ids.filter(|id| id.0 < new && ledger.nodes.iter().all(|it| it.id != *id))
        .collect()
}

impl Cluster<'_> {
    /// `None` for the name of a member, and for a plain name, which has none of these marks.
    pub(super) fn place_of(&self, name: &str, new: &NewArgs) -> Result<Option<Place>, CliError> {
        let is_host =
            new.api.is_none() && name.contains(['.', '=', ':']) && self.named(name).is_none();
        let place = is_host.then(|| Place::parse(name));
        place.transpose().map_err(|problem| CliError::Usage {
            problem,
            remedy: "correct the new node's host",
        })
    }

    /// `old` names the voter that leaves.
    pub(super) async fn lead(
        &self,
        place: &Place,
        new: &NewArgs,
        learner: bool,
        old: Option<&str>,
    ) -> Result<(), CliError> {
        let (session, member) = (self.session, place.new_member());
        let known = self.named(&member.name).filter(|it| {
            it.joined && it.api_address == member.api && Some(it.name.as_str()) != old
        });
        let ledger = new.authority.ledger_of(session.cluster())?.ok_or_else(|| CliError::Usage {
            problem: "this machine does not have the cluster's authority, which must invite the new node".to_owned(),
            remedy: "name its directory with --authority, or run `conclave authority recover` if it is lost. With your own authority, give a plain name, --api and --peer",
        })?;
        new.hsm.choose(ledger.plan.as_ref().map(|it| &it.hsm))?;
        let replaces = match (old.map(|it| self.id_of(it)), known) {
            // An earlier run has got far.
            (Some(Err(_)), Some(_)) => ledger
                .nodes
                .iter()
                .find(|it| Some(it.name.as_str()) == old)
                .map(|it| it.id.0),
            (id, _) => id.transpose()?,
        };
        let mut admitter = Admitter::new(new.authority.open().await?);
        // A learner may have joined without the order to replace anybody.
        let stays = |old| self.now.members.iter().any(|it| it.node_id == old);
        let is_ordered =
            |it: &&v1::Member| it.goal() != v1::MemberGoal::Learner || !replaces.is_some_and(stays);
        let id = if let Some(it) = known.filter(is_ordered) {
            it.node_id
        } else {
            if let Some(old) = replaces.filter(|_| !new.force) {
                self.check_one_stays_unsealed(&[old]).await?;
            }
            let request = v1::AddMemberRequest {
                name: member.name.clone(),
                api_address: member.api,
                peer_address: member.peer,
                learner,
                replaces: replaces.unwrap_or(0),
                force: new.force,
                ..Default::default()
            };
            self.invite(&mut admitter, self.client.add_member(request).await?, new)
                .await?
        };
        let mut waiting = new.wait.begin(session);
        let now = loop {
            match self.look(&mut admitter, id, replaces.map(NodeId)).await? {
                Ok(now) => break now,
                Err(missing) => {
                    admitter
                        .authority
                        .release_during(waiting.pause(&missing))
                        .await??;
                }
            }
        };
        if let Some(old) = old {
            self.retire(&mut admitter, (old, replaces), id).await?;
        } else {
            let visit = admitter.visit(session).await?;
            visit.check_all_reached(&admitter.authority.ledger)?;
        }
        show(session, &now)
    }

    /// Revokes the old node. Its id is unknown if it left before this command began.
    async fn retire(
        &self,
        admitter: &mut Admitter,
        (old, id): (&str, Option<u64>),
        new: u64,
    ) -> Result<(), CliError> {
        let left = id.map_or_else(
            || former(&admitter.authority.ledger, new),
            |id| vec![NodeId(id)],
        );
        let revoked = admitter.retire(&left);
        let visit = admitter.visit(self.session).await?;
        visit.check_all_reached(&admitter.authority.ledger)?;
        revoked?;
        for id in &left {
            self.session.output.note(&format!("node {id} has left, and its certificate is revoked. Delete its data, and initialise its token again"));
        }
        // The name may be mistyped.
        left.first()
            .map_or_else(|| self.id_of(old).map(drop), |_| Ok(()))
    }

    /// Returns the node's id.
    async fn invite(
        &self,
        admitter: &mut Admitter,
        added: v1::AddMemberResponse,
        new: &NewArgs,
    ) -> Result<u64, CliError> {
        if !added.join_file.is_empty()
            && !admitter.knows(&RemoteIdentity::Node(NodeId(added.node_id)))
        {
            let terms = InvitationArgs::in_dir(new.out.as_deref());
            let invitation = invite_member(
                &mut admitter.authority,
                &added.join_file,
                (&new.hsm, terms.expires),
                self.session,
            )
            .await?;
            let path = terms.write(&invitation)?;
            admitter.authority.save()?;
            self.session.output.note(&format!(
                "hand {} to the new node's operator, and keep it secret",
                path.display()
            ));
        }
        Ok(added.node_id)
    }

    /// Returns the members if all is done, and otherwise what is missing.
    async fn look(
        &self,
        admitter: &mut Admitter,
        id: u64,
        old: Option<NodeId>,
    ) -> Result<Result<v1::MembersResponse, String>, CliError> {
        let (visit, quick) = (
            admitter.visit(self.session).await?,
            self.client.with_deadline(STATUS_MAX),
        );
        let Ok(now) = quick.members(v1::MembersRequest {}).await else {
            return Ok(Err("the nodes to answer".to_owned()));
        };
        let Some(new) = now.members.iter().find(|it| it.node_id == id) else {
            return Ok(Err(
                "the new node, which is no member. If somebody has removed it, stop this command"
                    .to_owned(),
            ));
        };
        let name = &new.name;
        if !new.joined {
            return Ok(Err(format!(
                "{name} to enrol and to run: sudo conclaved-setup enrol {name}.invitation"
            )));
        }
        let has_left = |old: NodeId| {
            now.members.iter().all(|it| it.node_id != old.0) && !visit.reached().contains(&old)
        };
        let status = match fleet::running(std::slice::from_ref(new))
            .pop()
            .map(|it| it.client(&quick))
            .transpose()?
        {
            Some(node) => node.custody_status(v1::CustodyStatusRequest {}).await.ok(),
            None => None,
        };
        Ok(match status {
            Some(it) if it.state() == v1::SealState::Sealed => {
                let given = so_far(&it.attempt.unwrap_or_default().submitted_by);
                Err(format!(
                    "{} custodians to unseal {name}, in `conclave custody attend`{given}",
                    it.threshold
                ))
            }
            Some(it)
                if it.state() == v1::SealState::Unsealed
                    && next(new).is_empty()
                    && old.is_none_or(has_left) =>
            {
                Ok(now)
            }
            Some(_) | None => Err(format!("{name} to catch up, and to take its place")),
        })
    }
}
