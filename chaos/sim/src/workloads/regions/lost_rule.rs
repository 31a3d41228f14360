//! Home's backup has a rule that is removed in the lost time. A merge must remove it again, and spare a rule of the restored home.

use super::cluster::{Cluster, until_done};
use crate::world::regions::World;
use anyhow::{Result, ensure};
use conclave_checker::requests;
use conclave_client::v1;

const LOST_RULE: &str = "allow leaver user on cards";
const NEW_RULE: &str = "allow newcomer user on cards";

/// Before the backup.
pub(super) async fn add(world: &World, home: &Cluster<'_>) {
    change(world, home, requests::add_rule(LOST_RULE)).await;
}

pub(super) async fn remove(world: &World, home: &Cluster<'_>) {
    change(world, home, requests::remove_rule(LOST_RULE)).await;
}

pub(super) async fn add_another(world: &World, restored: &Cluster<'_>) {
    change(world, restored, requests::add_rule(NEW_RULE)).await;
}

/// After the merge.
pub(super) async fn check(world: &World, restored: &Cluster<'_>) -> Result<()> {
    let admin = restored.client(world, "admin");
    let rules = until_done(world, || admin.list_rules(v1::ListRulesRequest::default())).await;
    let has = |line| rules.rules.iter().any(|rule| rule.text == line);
    ensure!(!has(LOST_RULE), "the restore has undone a rule's removal");
    ensure!(has(NEW_RULE), "the merge has removed home's new rule");
    Ok(())
}

async fn change(world: &World, home: &Cluster<'_>, request: v1::ChangeRulesRequest) {
    let admin = home.client(world, "admin");
    let request = v1::ChangeRulesRequest {
        request_id: admin.request_id().into(),
        ..request
    };
    until_done(world, || admin.change_rules(request.clone())).await;
}
