//! What callers and the admin do in a run with regions, and what callers must never see.

mod admin;
mod ceremony;
mod cluster;
mod disaster;
mod founding;
mod hsm;
mod keys;
mod levels;
mod lost_rule;
mod names;
mod opening;
pub(crate) mod pair;
mod pair_keys;
mod parting;
mod repeated_number;
mod restore;
mod split;
mod votes;

use crate::invariants::regions::logs_and_disks;
use crate::plan::{Stream, rng};
use crate::world::orders::Order;
use crate::world::regions::keys::{
    DESTROYED, KEYRINGS, KEYS, PORTAL_RULE, ROTATED, SUSPENDED, UNSHARED,
};
use crate::world::regions::{HOME, STANDBY, World};
use crate::world::time::elapsed;
use admin::Admin;
use cluster::until_done;
use conclave_client::{Client, ClientError, v1};
use disaster::Disaster;
use founding::{found, link_all, share};
use futures::future::{join, join_all, join3, join5};
use keys::encrypt;
use opening::is_passing;
use pair_keys::Ledger;
use rand::RngExt as _;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::sleep;

/// The region that loses `mail` from time to time.
const LOSER: usize = 2;
const PAUSE: Duration = Duration::from_millis(100);
/// After a cut, a region first goes on serving. So callers come often.
const USES_APART_MS: std::ops::RangeInclusive<u64> = 20..=200;

/// A right that the admin takes away and gives back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Right {
    Key,
    Rule,
    Share,
}

/// The number of the acknowledged revocation, until the admin begins to undo it.
type Taken = Cell<Option<u64>>;

pub(crate) async fn run(world: &World) {
    Box::pin(found(world)).await;
    if world.has_pair {
        Box::pin(run_with_pair(world)).await;
    } else {
        Box::pin(run_with_disaster(world)).await;
    }
    world.notes.lock().is_done = true;
}

async fn run_with_disaster(world: &World) {
    let mut disaster = Box::pin(Disaster::draw(world)).await;
    Box::pin(link_all(world)).await;
    let preparation = async {
        levels::raise(world).await;
        disaster.prepare().await;
    };
    join(preparation, Box::pin(work(world))).await;
    if let Some(blobs) = judge(world).await {
        Box::pin(disaster.strike(&blobs)).await;
    }
}

async fn run_with_pair(world: &World) {
    Box::pin(link_all(world)).await;
    let ledger = Ledger::draw(world.plan.seed);
    world.trace.line(elapsed(), &format!("pair: {ledger:?}"));
    Box::pin(ledger.share(world)).await;
    let switchovers = Box::pin(pair::switch_often(world));
    join3(
        switchovers,
        Box::pin(ledger.write(world)),
        Box::pin(work(world)),
    )
    .await;
    if judge(world).await.is_some() {
        Box::pin(split::run(world, ledger.has_hsm_keys)).await;
    }
}

/// The faults begin now. Returns when they have ended.
async fn work(world: &World) {
    world.notes.lock().is_founded = true;
    let rights = [Right::Key, Right::Rule, Right::Share].map(|it| (it, Taken::default()));
    let admins = join_all(
        rights
            .iter()
            .map(|(right, taken)| take_and_give(world, *right, taken)),
    );
    let sites = || 0..world.sites.len();
    let racers = sites().flat_map(|site| {
        rights
            .iter()
            .map(move |(right, taken)| race(world, site, *right, taken))
    });
    let travellers = join_all(sites().map(|site| travel(world, site)));
    let names = Box::pin(names::reuse(world));
    join5(admins, rotate(world), names, join_all(racers), travellers).await;
}

/// Destroys a key, and judges the disks and the logs. If the logs are right, returns the destroyed material of each region.
async fn judge(world: &World) -> Option<Vec<Vec<u8>>> {
    let sites = || 0..world.sites.len();
    for site in sites() {
        let app = world.caller("app", site);
        for key in KEYS {
            until_done(world, || encrypt(world, &app, site, key)).await;
        }
    }
    let blobs = logs_and_disks::blobs(world);
    // P6: when home certifies a destruction, no disk of a region has the material.
    keys::destroy(world, DESTROYED, 0).await;
    logs_and_disks::check_erased(world, &blobs);
    // Home's log takes a region's root at intervals.
    while !sites()
        .skip(1)
        .all(|it| logs_and_disks::is_root_current(world, it))
    {
        sleep(PAUSE).await;
    }
    let checked = logs_and_disks::check_logs(world);
    let checked = checked.map_err(|it| world.notes.lock().violation = Some(it));
    checked.is_ok().then_some(blobs)
}

async fn take_and_give(world: &World, right: Right, taken: &Taken) {
    let (admin, mut rng) = (
        Admin::new(world),
        rng(world.plan.seed, Stream::Client(right as u64)),
    );
    let mut rest = async || sleep(Duration::from_millis(rng.random_range(300..=3_000))).await;
    for round in 0.. {
        rest().await;
        if world.is_healed() {
            return;
        }
        change(world, &admin, right, None).await;
        world
            .trace
            .line(elapsed(), &format!("{right:?} is taken away"));
        world.count("right taken from regions");
        taken.set(Some(round));
        rest().await;
        taken.set(None);
        change(world, &admin, right, Some(round)).await;
        world
            .trace
            .line(elapsed(), &format!("{right:?} is given back"));
    }
}

/// With a round, gives the right back. A late copy of a request does nothing, because all copies have one id.
async fn change(world: &World, admin: &Admin<'_>, right: Right, round: Option<u64>) {
    match (right, round) {
        (Right::Key, _) => {
            let changed = admin.change(Some("KEY_STATE"), async |admin, request_id| {
                change_key(world, admin, request_id, round.is_some()).await
            });
            changed.await;
        }
        (Right::Rule, _) => {
            let changed = admin.change(Some("RULE_NOT_FOUND"), async |admin, request_id| {
                let [add, remove] = [round.is_some(), round.is_none()]
                    .map(|it| Vec::from_iter(it.then(|| PORTAL_RULE.to_owned())));
                let request = v1::ChangeRulesRequest {
                    request_id,
                    add,
                    remove,
                    ..Default::default()
                };
                admin.change_rules(request).await
            });
            changed.await;
        }
        (Right::Share, None) => {
            let changed = admin.change(Some("REGION_STATE"), async |admin, request_id| {
                let request = v1::UnshareKeyringRequest {
                    request_id,
                    region: world.sites[LOSER].name.to_owned(),
                    keyring: KEYRINGS[1].to_owned(),
                };
                admin.unshare_keyring(request).await
            });
            changed.await;
        }
        (Right::Share, Some(round)) => {
            share(world, admin, LOSER, (KEYRINGS[1], world.lease)).await;
            let lease = if round % 2 == 0 {
                Duration::from_secs(2)
            } else {
                world.lease
            };
            share(world, admin, STANDBY, (KEYRINGS[0], lease)).await;
        }
    }
}

async fn change_key(
    world: &World,
    admin: &Client,
    request_id: Vec<u8>,
    is_active: bool,
) -> Result<v1::Key, ClientError> {
    let name = SUSPENDED.to_owned();
    // Below level 4, a late copy of an update would count again.
    if world.plan.upgrades.is_empty() && world.plan.seed.is_multiple_of(2) {
        let state = if is_active {
            v1::KeyState::Active
        } else {
            v1::KeyState::Suspended
        };
        let request = v1::UpdateKeyRequest {
            request_id,
            name,
            states: vec![v1::StateGoal {
                state: state.into(),
                versions: vec![0, 1],
                force: false,
            }],
            set_labels: [("state".to_owned(), state.as_str_name().to_owned())].into(),
            ..Default::default()
        };
        return admin.update_key(request).await;
    }
    let request = v1::TransitionRequest {
        request_id,
        name,
        ..Default::default()
    };
    if is_active {
        admin.resume_key(request).await
    } else {
        admin.suspend_key(request).await
    }
}

/// P1: a use that begins after an acknowledgement, and ends before the admin undoes it, fails.
async fn race(world: &World, site: usize, right: Right, taken: &Taken) {
    let (principal, key) = match right {
        Right::Key => ("app", SUSPENDED),
        Right::Rule => ("portal", ROTATED),
        Right::Share if site == LOSER => ("app", UNSHARED),
        Right::Share => return,
    };
    let client = world
        .caller(principal, site)
        .with_deadline(Duration::from_secs(1));
    let mut rng = rng(
        world.plan.seed,
        Stream::Client(10 * (site as u64 + 1) + right as u64),
    );
    while !world.is_healed() {
        sleep(Duration::from_millis(rng.random_range(USES_APART_MS))).await;
        let (before, began) = (taken.get(), elapsed());
        if encrypt(world, &client, site, key).await.is_ok()
            && before.is_some()
            && taken.get() == before
        {
            let site = world.sites[site].name;
            let detail = format!(
                "a use in {site} began at {began:?}, after {right:?} was taken away, and succeeded"
            );
            world.fail("revocations_hold_in_regions", "P1", detail);
        }
    }
}

/// No cluster refuses to encrypt for good. What one has just encrypted opens in the others, if they serve at all.
async fn travel(world: &World, from: usize) {
    let clients: Vec<_> = (0..world.sites.len())
        .map(|it| {
            world
                .caller("app", it)
                .with_deadline(Duration::from_secs(1))
        })
        .collect();
    for turn in (0..).take_while(|_| !world.is_healed()) {
        sleep(2 * PAUSE).await;
        let ciphertext = match encrypt(world, &clients[from], from, ROTATED).await {
            Ok(ciphertext) => ciphertext,
            Err(error) if error.code().is_none_or(is_passing) => continue,
            Err(error) => {
                let detail = format!("{} refuses a use: {error}", world.sites[from].name);
                return world.fail("retries_cover_failed_uses", "P8", detail);
            }
        };
        let to = (from + 1 + turn % 2) % clients.len();
        let why = match clients[to]
            .decrypt(v1::DecryptRequest {
                ciphertext,
                ..Default::default()
            })
            .await
        {
            Ok(opened) if opened.plaintext.expose() == ROTATED.as_bytes() => {
                world.count("ciphertext opened in another cluster");
                continue;
            }
            Ok(_) => "another plaintext".to_owned(),
            Err(error) if error.code().is_some_and(is_passing) => continue,
            Err(error) => error.to_string(),
        };
        let detail = format!(
            "a ciphertext of {} does not open in {}: {why}",
            world.sites[from].name, world.sites[to].name
        );
        world.fail("ciphertexts_open_in_regions", "P1", detail);
    }
}

async fn rotate(world: &World) {
    let admin = Admin::new(world);
    for turn in (1..).take_while(|_| !world.is_healed()) {
        if turn % 5 == 1 {
            world.sites[HOME].machines[0].order(Order::Reload);
        }
        if turn % 3 == 0 {
            keys::import(world);
        } else {
            keys::rotate(&admin).await;
        }
        sleep(10 * PAUSE).await;
    }
}
