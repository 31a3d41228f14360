//! What undoes a merge or a switchover in one site, so that the sites must merge again.

use super::{Split, relink, use_everywhere, within};
use crate::invariants::broken;
use crate::invariants::regions::logs_and_disks;
use crate::invariants::regions::merges::{Picture, SecondMerge};
use crate::plan::{Stream, rng};
use crate::workloads::regions::cluster::{Cluster, until_done};
use crate::workloads::regions::pair;
use crate::world::machine::Machine;
use crate::world::regions::keys::KEYRINGS;
use crate::world::regions::{Cut, World, other};
use conclave_checker::invariants::Violation;
use conclave_checker::requests;
use conclave_client::v1;
use conclave_core::regions::Role;
use futures::future::select;
use rand::RngExt as _;
use std::future::pending;
use std::time::Duration;
use tokio::time::sleep;

/// Home gives this right before the backup, and takes it away in the lost time. The third region has its keyring, too.
const PASSING_RULE: &str = "allow temp decrypt on cards";
const TICK: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
pub(super) enum Setback {
    /// Home is restored from a backup from before the merge.
    LostMerge(FirstToReturn),
    /// Home falls silent so long after it has got all keys of the returning site, which then takes over.
    BrokenReturn(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstToReturn {
    Standby,
    Region,
}

impl Split<'_> {
    /// A run has only one spare machine.
    pub(super) fn draw_setback(&self) -> Option<Setback> {
        let mut rng = rng(self.world.plan.seed, Stream::Named("setback"));
        let setback = match rng.random_range(0..12) {
            0 => Setback::LostMerge(FirstToReturn::Standby),
            1 => Setback::LostMerge(FirstToReturn::Region),
            2 | 3 => Setback::BrokenReturn(Duration::from_millis(rng.random_range(0..300))),
            _ => return None,
        };
        (self.world.notes.lock().restored.is_none() && !self.has_new_keys).then_some(setback)
    }

    pub(super) async fn lose_merge(
        &mut self,
        home: usize,
        first: FirstToReturn,
    ) -> Result<(), Violation> {
        let world = self.world;
        world.count("merge lost in a restore");
        change_rules(world, home, requests::add_rule(PASSING_RULE)).await?;
        self.back_up(home).await?;
        let records = logs_and_disks::leaves(&world.sites[home]).len();
        Box::pin(self.merge(home)).await?;
        within("linking the other region", Box::pin(relink(world, home))).await?;
        within("a use in each site", Box::pin(use_everywhere(world))).await?;
        self.work(&[home], 4..=12).await?;
        change_rules(world, home, requests::remove_rule(PASSING_RULE)).await?;
        let returning = self.common_picture().await?;
        self.restore(home, records).await?;
        let restored = self.picture_of(home).await?;
        if first == FirstToReturn::Region {
            within("linking the other region", Box::pin(relink(world, home))).await?;
            within("a look at the rules", check_rule_is_gone(world, home)).await??;
        }
        within("a proposal", Box::pin(pair::propose(world, home))).await?;
        self.merge_again([&returning, &restored], None).await?;
        within("a look at the rules", check_rule_is_gone(world, home)).await?
    }

    /// The new home is restored from a backup of its time as the standby, and takes over.
    pub(super) async fn lose_switchover(&mut self) -> Result<(), Violation> {
        let (world, home, heir) = (self.world, self.world.home(), self.world.standby());
        world.count("switchover lost in a restore");
        change_rules(world, home, requests::add_rule(PASSING_RULE)).await?;
        self.work(&[home], 15..=25).await?;
        let picture = self.common_picture().await?;
        self.record.agree(picture);
        self.back_up(heir).await?;
        let records = logs_and_disks::leaves(&world.sites[heir]).len();
        within("a switchover", pair::settle(world, heir)).await?;
        self.work(&[heir], 8..=20).await?;
        change_rules(world, heir, requests::remove_rule(PASSING_RULE)).await?;
        let returning = self.common_picture().await?;
        self.restore(heir, records).await?;
        self.take_over(heir).await?;
        let restored = self.picture_of(heir).await?;
        within("a proposal", Box::pin(pair::propose(world, heir))).await?;
        self.merge_again([&returning, &restored], None).await?;
        world.roles.lock().may_have_two_homes = false;
        within("linking the other region", Box::pin(relink(world, heir))).await?;
        within("a look at the rules", check_rule_is_gone(world, heir)).await?
    }

    /// The returning site is home afterwards.
    pub(super) async fn break_return(
        &mut self,
        home: usize,
        after: Duration,
    ) -> Result<(), Violation> {
        let (world, heir) = (self.world, other(home));
        world.count("takeover in a return");
        let signing = async {
            self.sign().await?;
            pending().await
        };
        let cutting = within("the return", async {
            while !world.machines_of(heir).iter().any(has_handed_back) {
                sleep(TICK).await;
            }
            sleep(after).await;
            world.notes.lock().cut = Cut::Now;
        });
        select(Box::pin(signing), Box::pin(cutting))
            .await
            .factor_first()
            .0?;
        let returning = self.picture_of(home).await?;
        self.take_over(heir).await?;
        let taken = self.picture_of(heir).await?;
        Box::pin(self.await_fence(Some(heir))).await?;
        self.merge_again([&returning, &taken], Some(heir)).await
    }

    async fn merge_again(
        &mut self,
        [returning, home]: [&Picture; 2],
        giver: Option<usize>,
    ) -> Result<(), Violation> {
        self.sign().await?;
        let merged = self.common_picture().await?;
        let merge = SecondMerge {
            record: &self.record,
            returning,
            home,
            giver,
            merged: &merged,
        };
        merge.check()?;
        self.record.agree(merged);
        self.check_secrets().await
    }
}

fn has_handed_back(machine: &Machine) -> bool {
    machine.replica().is_some_and(|replica| {
        replica.with_state(|state| {
            let (role, home) = (state.regions().role(), state.regions().home());
            role == Role::Standby && home.is_some_and(|home| !home.keeps_keys_of_another())
        })
    })
}

async fn change_rules(
    world: &World,
    site: usize,
    mut request: v1::ChangeRulesRequest,
) -> Result<(), Violation> {
    let admin = Cluster::of(world, site).client(world, "admin");
    request.request_id = admin.request_id().into();
    let changing = until_done(world, || admin.change_rules(request.clone()));
    within("a change of the rules", changing).await.map(drop)
}

async fn check_rule_is_gone(world: &World, home: usize) -> Result<(), Violation> {
    let admin = Cluster::of(world, home).client(world, "admin");
    let request = v1::ListRulesRequest {
        keyring: KEYRINGS[0].to_owned(),
        ..Default::default()
    };
    let listed = until_done(world, || admin.list_rules(request.clone())).await;
    if listed.rules.iter().any(|rule| rule.text == PASSING_RULE) {
        let detail = format!("the restored home has `{PASSING_RULE}` again");
        return Err(broken("second_merges_lose_nothing", "P1", detail));
    }
    Ok(())
}
