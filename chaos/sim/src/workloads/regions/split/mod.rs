//! The end of a run with a pair: the link is cut, the standby takes over, and both sites change the same keys. Then the link comes back,
//! and the custodians sign the merge (docs/adr/0095). The operators follow docs/operate/a-lost-home.md.

mod caller;
mod draw;
mod fence;
mod lag;
mod looks;
mod mishaps;
mod rivalries;
mod setbacks;
mod work;

use super::cluster::{Cluster, until_done};
use super::keys::encrypt;
use super::parting::{forget, link_again, take_over};
use super::{opening, pair};
use crate::invariants::broken;
use crate::invariants::regions::merges::{Merge, Record};
use crate::plan::{Stream, rng};
use crate::world::regions::keys::{ROTATED, STEADY, UNSHARED};
use crate::world::regions::{Cut, HOME, STANDBY, World, other};
use crate::world::time::elapsed;
use conclave_checker::invariants::Violation;
use conclave_checker::requests;
use conclave_client::v1;
use draw::Change;
use mishaps::Mishap;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use setbacks::Setback;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Only the sites of the pair have it.
const KEYRING: &str = "split";
/// The region that is not in the pair.
const THIRD: usize = 2;
const PATIENCE: Duration = Duration::from_secs(1);
/// For one step of the operators, whose custodians are slow and sometimes quit.
const STEP_MAX: Duration = Duration::from_secs(90);
/// Links and nodes fail for this time after the custodians have begun to sign, and nodes also in a split.
const FAULTS_FOR: Duration = Duration::from_secs(12);
/// A proposal follows a change within this time.
const PROPOSAL_TAKES: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Beginning {
    /// Home goes on.
    StandbyTakesOver,
    /// The links break when home has stepped down, and before the standby hears of it.
    SwitchoverBreaksOff,
    /// The same, and then the custodians of both sites take over.
    BothTakeOver,
}

struct Split<'a> {
    world: &'a World,
    rng: ChaCha8Rng,
    record: Record,
    has_hsm_keys: bool,
    backup: Vec<v1::BackupPiece>,
    /// A site has other keys for the link than the custodians have approved.
    has_new_keys: bool,
    /// The site whose pair has ended, because it has replaced its secrets before it knew of this split.
    unpaired: Option<usize>,
    /// The site that was home before this split, if it is restored.
    restored_home: Option<usize>,
}

pub(super) async fn run(world: &World, has_hsm_keys: bool) {
    let mut split = Split {
        world,
        rng: rng(world.plan.seed, Stream::Named("split")),
        record: Record::default(),
        has_hsm_keys,
        backup: Vec::new(),
        has_new_keys: false,
        unpaired: None,
        restored_home: None,
    };
    if let Err(violation) = Box::pin(split.run()).await {
        pair::trace_status(world).await;
        world.fail(violation.invariant, violation.promise, violation.detail);
    }
}

impl Split<'_> {
    async fn run(&mut self) -> Result<(), Violation> {
        let world = self.world;
        within("sharing a keyring", share(world)).await?;
        let picture = self.common_picture().await?;
        self.record.agree(picture);
        let splits = *[0, 1, 1, 1, 1, 1, 2, 2]
            .choose(&mut self.rng)
            .expect("there are some");
        if splits == 0 {
            Box::pin(self.lose_switchover()).await?;
        }
        for left in (0..splits).rev() {
            Box::pin(self.split_and_merge(left == 0)).await?;
            if left == 0 || self.rng.random() {
                within("a switchover", pair::settle(world, world.standby())).await?;
            }
        }
        within("a switchover", pair::settle(world, HOME)).await?;
        let after = self.common_picture().await?;
        let before = &mut self.record.sites[HOME];
        before.follow_policies(&after);
        if *before != after {
            let detail = format!("a switchover has changed {:?}", before.differences(&after));
            return Err(broken("switchovers_lose_nothing", "P2", detail));
        }
        self.record.agree(after);
        self.check_secrets().await?;
        within("a standby's catching up", Box::pin(lag::run(world))).await?;
        within("a use in each site", Box::pin(use_everywhere(world))).await
    }

    async fn split_and_merge(&mut self, is_last: bool) -> Result<(), Violation> {
        let (world, home) = (self.world, self.world.home());
        self.work(&[home], 25..=45).await?;
        let base = self.common_picture().await?;
        self.record.agree(base);
        (self.unpaired, self.restored_home) = (None, None);
        let beginning = match self.rng.random_range(0..10) {
            0 => Beginning::SwitchoverBreaksOff,
            1 => Beginning::BothTakeOver,
            _ => Beginning::StandbyTakesOver,
        };
        if !Box::pin(self.split(beginning)).await? {
            return Ok(());
        }
        let heir = (beginning != Beginning::BothTakeOver).then_some(other(home));
        let mut newer = Box::pin(self.await_fence(heir)).await?;
        if newer != home {
            self.check_leases().await?;
        }
        // A site that has stepped down is not fenced, so it has nothing to take back.
        if beginning != Beginning::SwitchoverBreaksOff {
            for _ in 0..*[0, 0, 0, 0, 1, 1, 2]
                .choose(&mut self.rng)
                .expect("there are some")
            {
                newer = Box::pin(self.take_back(other(newer))).await?;
            }
        }
        match self.draw_setback().filter(|_| is_last) {
            None => Box::pin(self.merge(newer)).await?,
            Some(Setback::LostMerge(first)) => Box::pin(self.lose_merge(newer, first)).await?,
            Some(Setback::BrokenReturn(after)) => {
                Box::pin(self.break_return(newer, after)).await?;
                newer = other(newer);
            }
        }
        if self.restored_home == Some(other(newer)) {
            check_wait(world, newer).await?;
        }
        within("linking the other region", Box::pin(relink(world, newer))).await?;
        for (place, site) in world.sites.iter().enumerate() {
            if fence::serves(world, place, STEADY).await {
                let detail = format!("{} has lost a revocation of the new home", site.name);
                return Err(broken("revocations_hold_in_regions", "P1", detail));
            }
        }
        world.count("return after a takeover");
        Ok(())
    }

    /// Cuts the link, and lets the sites work. Returns false if a switchover was quicker than the cut.
    async fn split(&mut self, beginning: Beginning) -> Result<bool, Violation> {
        let (world, home, heir) = (self.world, self.world.home(), self.world.standby());
        let sites: &[usize] = match beginning {
            Beginning::SwitchoverBreaksOff => &[heir],
            Beginning::StandbyTakesOver | Beginning::BothTakeOver => &[heir, home],
        };
        let mishap = self.draw_mishap(sites);
        let mishap = mishap.filter(|_| beginning == Beginning::StandbyTakesOver);
        self.trace(&format!("split: {beginning:?}, {mishap:?}"));
        world.count(&format!("{beginning:?}"));
        match mishap {
            Some(Mishap::RestoreBeforeTakeover) => self.back_up(heir).await?,
            Some(Mishap::RestoreOld(site)) => self.back_up(site).await?,
            Some(Mishap::NewSecrets(_) | Mishap::RestoreRecent(_)) | None => {}
        }
        within("cutting the link", cut(world, beginning)).await?;
        if world.home() != home {
            world.notes.lock().cut = Cut::None;
            within("a switchover", pair::settle(world, heir)).await?;
            return Ok(false);
        }
        if mishap == Some(Mishap::RestoreBeforeTakeover) {
            self.restore(heir, usize::MAX).await?;
        }
        self.take_over(heir).await?;
        if beginning == Beginning::BothTakeOver {
            self.take_over(home).await?;
        }
        within("a suspension", suspend(world, heir)).await?;
        let has_rivalries = sites.len() > 1 && self.rng.random();
        let refused = if has_rivalries {
            self.act_as_rivals([heir, home]).await?
        } else {
            Vec::new()
        };
        // The faults know only the first machines of each site.
        if world.notes.lock().restored.is_none() && self.rng.random_ratio(1, 3) {
            world.count("faults in a split");
            world.notes.lock().faults_until = elapsed() + FAULTS_FOR;
        }
        self.work(sites, 8..=20).await?;
        world.notes.lock().faults_until = Duration::ZERO;
        match mishap {
            Some(Mishap::NewSecrets(site)) => Box::pin(self.replace_secrets(site)).await?,
            Some(Mishap::RestoreOld(site)) => Box::pin(self.restore_home(site)).await?,
            Some(Mishap::RestoreRecent(site)) => {
                self.back_up(site).await?;
                self.work(sites, 0..=8).await?;
                Box::pin(self.restore_home(site)).await?;
            }
            Some(Mishap::RestoreBeforeTakeover) | None => {}
        }
        if let Some(Mishap::RestoreOld(site) | Mishap::RestoreRecent(site)) = mishap {
            self.restored_home = (site == home).then_some(site);
        }
        if (has_rivalries || self.rng.random()) && self.leap(sites).await? {
            for change in &refused {
                self.make(&self.caller(home), change).await?;
            }
        }
        self.work(sites, 2..=12).await?;
        self.look(sites).await?;
        Ok(true)
    }

    async fn take_over(&mut self, site: usize) -> Result<(), Violation> {
        let (world, cluster) = (self.world, Cluster::of(self.world, site));
        world.roles.lock().may_have_two_homes = true;
        within("a takeover", Box::pin(take_over(world, &cluster))).await?;
        self.trace(&format!("{} has taken over", world.sites[site].name));
        self.record.note_takeover(site);
        Ok(())
    }

    /// The custodians of the fenced site take the keyrings back. Returns this site.
    async fn take_back(&mut self, site: usize) -> Result<usize, Violation> {
        self.world.count("keyrings taken back");
        let is_cut = self.rng.random_ratio(2, 3);
        let both = [site, other(site)];
        let sites = &both[..=usize::from(is_cut)];
        if is_cut {
            self.world.notes.lock().cut = Cut::Now;
        }
        self.take_over(site).await?;
        self.work(sites, 3..=12).await?;
        if is_cut && self.rng.random_ratio(1, 3) {
            self.leap(sites).await?;
        }
        self.look(sites).await?;
        self.await_fence(Some(site)).await
    }

    async fn merge(&mut self, newer: usize) -> Result<(), Violation> {
        let world = self.world;
        // These changes outdate the first proposal.
        if self.rng.random() {
            self.work(&[newer], 1..=6).await?;
            self.look(&[newer]).await?;
            sleep(PROPOSAL_TAKES).await;
            // The custodians may not see these uses.
            if self.rng.random() {
                self.change_each_key(newer, Change::Encrypt).await?;
            }
        }
        let restored = world.notes.lock().restored;
        if [restored, self.unpaired].contains(&Some(newer)) || self.rng.random_ratio(1, 4) {
            within("a proposal", Box::pin(pair::propose(world, newer))).await?;
        }
        // The faults know only the first machines of each site.
        if restored.is_none() && self.rng.random() {
            world.notes.lock().faults_until = elapsed() + FAULTS_FOR;
        }
        let shown = self.sign().await?;
        world.notes.lock().faults_until = Duration::ZERO;
        let merged = self.common_picture().await?;
        let merge = Merge {
            record: &self.record,
            newer,
            merged: &merged,
            shown: &shown,
        };
        merge.check()?;
        self.record.note_merge(newer);
        self.record.agree(merged);
        self.check_secrets().await?;
        self.uncover(newer).await
    }

    /// Returns the proposals that the custodians of both sites have seen.
    async fn sign(&mut self) -> Result<[v1::Pair; 2], Violation> {
        let names_other = std::mem::take(&mut self.has_new_keys) || self.rng.random();
        let signing = Box::pin(pair::approve_until_paired(self.world, names_other));
        within("the merge", signing).await
    }

    fn trace(&self, line: &str) {
        self.world.trace.line(elapsed(), line);
    }
}

async fn within<T>(what: &str, step: impl Future<Output = T>) -> Result<T, Violation> {
    let late = |_| broken("regions_serve_again", "P8", format!("{what} did not end"));
    timeout(STEP_MAX, step).await.map_err(late)
}

async fn share(world: &World) {
    let admin = world.caller("admin", HOME);
    let request = v1::ShareKeyringRequest {
        request_id: admin.request_id().into(),
        region: world.sites[STANDBY].name.to_owned(),
        keyring: KEYRING.to_owned(),
        lease: world.lease.try_into().ok(),
        second_site: None,
    };
    until_done(world, || admin.share_keyring(request.clone())).await;
    let request = requests::grant("app", KEYRING, "use-compromised");
    until_done(world, || admin.change_rules(request.clone())).await;
}

async fn cut(world: &World, beginning: Beginning) {
    let heir = world.standby();
    world.notes.lock().cut = match beginning {
        Beginning::StandbyTakesOver => Cut::Now,
        Beginning::SwitchoverBreaksOff | Beginning::BothTakeOver => Cut::AtStepDown,
    };
    while world.notes.lock().cut != Cut::Now {
        pair::switch_over(world, heir).await;
        sleep(PATIENCE).await;
    }
}

/// A revocation in a keyring that the other region has, too.
async fn suspend(world: &World, site: usize) {
    let admin = Cluster::of(world, site).client(world, "admin");
    let request = v1::UpdateKeyRequest {
        request_id: admin.request_id().into(),
        name: STEADY.to_owned(),
        states: vec![v1::StateGoal {
            state: v1::KeyState::Suspended.into(),
            versions: vec![0],
            force: false,
        }],
        ..Default::default()
    };
    until_done(world, || admin.update_key(request.clone())).await;
}

/// A restored site lacks what only the other region may have. So its return does not end the split.
async fn check_wait(world: &World, home: usize) -> Result<(), Violation> {
    if Cluster::of(world, home).links(world).await.split.is_none() {
        let detail = "the split has ended without the other region".to_owned();
        return Err(broken("merges_keep_to_their_table", "P10", detail));
    }
    world.count("wait for the region of a restored home");
    Ok(())
}

/// A home that has taken its keyrings back still has the other region, unless it was restored.
async fn relink(world: &World, home: usize) {
    let [third, home] = [THIRD, home].map(|it| Cluster::of(world, it));
    let links = home.links(world).await.regions;
    match links.iter().find(|it| it.name == world.sites[THIRD].name) {
        Some(link) if link.state() == v1::RegionState::Linked => return,
        Some(_) => forget(world, &third, &home).await,
        None => {}
    }
    link_again(world, &third, &home, None).await;
}

async fn use_everywhere(world: &World) {
    for site in 0..world.sites.len() {
        let app = world.caller("app", site);
        for key in [ROTATED, UNSHARED] {
            until_done(world, || encrypt(world, &app, site, key)).await;
        }
        if site != THIRD {
            opening::check(world, world.sites[site].name, &[app]).await;
        }
    }
}
