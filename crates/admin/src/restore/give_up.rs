//! Gives a stored restore up: the authority and the planner's profile belong to the old nodes again.

use super::stored;
use crate::authority::{Admitter, Directory, answering, set_aside};
use crate::{Context, Error};
use conclave_env::RemoteIdentity;
use conclave_pki::files::replace;
use conclave_pki::{
    Authority, BeforeRestore, Certificate, Ledger, Node, PlannerProfile, RestoreDetails,
};
use serde::Serialize;
use std::fs;
use std::path::PathBuf;

#[derive(Default, Serialize)]
pub struct GivenUp {
    /// The new nodes, whose certificates and invitations no longer work.
    pub revoked: Vec<String>,
    /// Where the authority is now, if the restore has made it.
    pub set_aside: Option<PathBuf>,
    /// The old nodes that may have made room for new ones.
    pub survivors: Vec<String>,
}

/// Ends the restore that is under way. Fails if there is none, or if one of its new nodes answers.
pub async fn give_up(directory: &Directory, context: Context<'_>) -> Result<GivenUp, Error> {
    if stored::show(directory)?.is_none() {
        return Err(Error::NothingDone {
            problem: "no restore is under way on this machine".to_owned(),
            remedy: "run this command where the restore was planned, or name its directory with --authority. A restore that has ended cannot be \
                     given up: it has revoked the old nodes, so keep the new ones",
        });
    }
    let mut authority = directory.open(context).await?;
    let is_of_ledger = stored::check_cluster(&authority.ledger).is_ok();
    let restoring = authority.ledger.restoring.take();
    // An earlier release has stored nothing to go back to. The next visit of the authority learns which nodes serve.
    let Some(details) = restoring.and_then(|restoring| restoring.details) else {
        if is_of_ledger {
            check_stopped(&authority, &authority.ledger.nodes).await?;
            context.dialog.warn(
                "an earlier release has planned this restore, so its new nodes are not revoked, and your profile keeps their addresses: \
                 run `conclave renew --endpoint` with the old ones, and then `conclave authority revoke` for each new node",
            );
        }
        authority.save()?;
        return Ok(GivenUp::default());
    };
    let survivors = stored::survivors(&details);
    let RestoreDetails {
        new_nodes, before, ..
    } = *details;
    check_stopped(&authority, &new_nodes).await?;
    if let Some(profile) = &before.profile {
        let new: Vec<_> = new_nodes
            .iter()
            .map(|node| node.addresses.api.clone())
            .collect();
        move_profile_back(profile, &new, before.had_authority, context)?;
    }
    let revoked = new_nodes.iter().map(|node| node.name.clone()).collect();
    if !before.had_authority {
        let set_aside = Some(set_aside(&authority, context)?);
        return Ok(GivenUp {
            revoked,
            set_aside,
            survivors,
        });
    }
    let ids: Vec<_> = new_nodes.iter().map(|node| node.id).collect();
    let ledger = &mut authority.ledger;
    for id in &ids {
        ledger.withdraw_invitations(&RemoteIdentity::Node(*id));
    }
    ledger.nodes.retain(|node| !ids.contains(&node.id));
    if ledger.nodes.is_empty() {
        ledger.nodes = before.nodes;
    }
    ledger.plan = before.plan;
    let mut admitter = Admitter::new(authority);
    if let Err(error) = admitter.retire(&ids) {
        context
            .dialog
            .warn(&format!("the new nodes are not revoked: {error}"));
    }
    admitter.authority.save()?;
    admitter.visit(context).await?;
    Ok(GivenUp {
        revoked,
        set_aside: None,
        survivors,
    })
}

async fn check_stopped(authority: &Authority, new_nodes: &[Node]) -> Result<(), Error> {
    let Some(names) = answering(authority, new_nodes).await? else {
        return Ok(());
    };
    Err(Error::NothingDone {
        problem: format!("new nodes of this restore still run: {names}"),
        remedy: "stop them, and run this command again. If they serve your clients, finish the restore instead: \
                 `conclave backup restore --show` has its command",
    })
}

/// Returns what a new plan will replace in the ledger and in the planner's profile.
pub(super) fn remember(
    ledger: Option<&Ledger>,
    is_enrolled: bool,
    context: Context<'_>,
) -> BeforeRestore {
    let profile = context.profile.enrolled().filter(|_| is_enrolled);
    BeforeRestore {
        had_authority: ledger.is_some(),
        nodes: ledger.map_or_default(|ledger| ledger.nodes.clone()),
        plan: ledger.and_then(|ledger| ledger.plan.clone()),
        profile: profile.and_then(|profile| {
            Some(PlannerProfile {
                endpoints: profile.endpoints(),
                authorities: fs::read_to_string(profile.ca()).ok()?,
                certificate: Certificate::read(&profile.cert()).ok()?,
            })
        }),
    }
}

/// Changes nothing in the profile of another person, and keeps addresses that the planner has set since.
fn move_profile_back(
    before: &PlannerProfile,
    new_endpoints: &[String],
    had_authority: bool,
    context: Context<'_>,
) -> Result<(), Error> {
    let Some(profile) = context.profile.enrolled() else {
        return Ok(());
    };
    if Certificate::read(&profile.cert())?.public_key() != before.certificate.public_key() {
        return Ok(());
    }
    if !had_authority {
        replace(&profile.ca(), &before.authorities)?;
        replace(&profile.cert(), before.certificate.pem())?;
    }
    if (profile.endpoints().iter()).all(|endpoint| new_endpoints.contains(endpoint)) {
        profile.save_endpoints(&before.endpoints, context.clock.now())?;
    }
    Ok(())
}
