//! The end of a run with a pair: home is cut off, and the standby takes over. Then the old home becomes the standby, and home again. The
//! operators follow docs/operate/a-lost-home.md.

use super::admin::Admin;
use super::cluster::{Cluster, note_failure, until_done};
use super::keys::encrypt;
use super::parting::{link_again, take_over};
use super::{keys, opening, pair};
use crate::invariants::regions::pairs_have_one_home::has_heard_of_takeover;
use crate::plan::{Stream, rng};
use crate::world::regions::keys::{LATE, ROTATED, STEADY, UNSHARED};
use crate::world::regions::{Cut, HOME, STANDBY, World};
use crate::world::time::elapsed;
use conclave_checker::requests;
use conclave_client::{ClientError, v1};
use rand::Rng as _;
use std::slice;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The region that is not in the pair.
const THIRD: usize = 2;
const PAUSE: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(1);
/// Connections that were opened during the cut must time out first.
const FENCE_WITHIN: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
enum Ending {
    PairStays,
    /// The old home goes on, and makes keys that only it has.
    StandbyTakesOver,
    /// The links break when home has stepped down, and before the standby hears of it.
    SwitchoverBreaksOff,
}

pub(super) async fn end(world: &World) {
    let ending = match rng(world.plan.seed, Stream::Disaster).random_range(0..4) {
        0 => Ending::PairStays,
        1 => Ending::SwitchoverBreaksOff,
        _ => Ending::StandbyTakesOver,
    };
    world.trace.line(elapsed(), &format!("ending: {ending:?}"));
    world.count(&format!("{ending:?}"));
    match ending {
        Ending::PairStays => {}
        Ending::StandbyTakesOver => {
            world.notes.lock().cut = Cut::Now;
            add_late_keys(world).await;
        }
        Ending::SwitchoverBreaksOff => {
            world.notes.lock().cut = Cut::AtStepDown;
            while world.notes.lock().cut != Cut::Now {
                pair::switch_over(world, STANDBY).await;
                sleep(PATIENCE).await;
            }
        }
    }
    if world.notes.lock().cut == Cut::Now && world.home() == HOME {
        Box::pin(take_over_and_pair(world)).await;
    }
    world.notes.lock().cut = Cut::None;
    pair::settle(world, HOME).await;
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

/// A key and a version that only the old home has.
async fn add_late_keys(world: &World) {
    let home = Cluster::of(world, HOME);
    let app = home.client(world, "app");
    let versions = || world.notes.lock().ciphertexts.len();
    until_done(world, || encrypt(world, &app, HOME, ROTATED)).await;
    let before = versions();
    keys::rotate(&Admin::of(world, &home)).await;
    // The version is held back until the leases have ended.
    while versions() == before {
        sleep(PAUSE).await;
        until_done(world, || encrypt(world, &app, HOME, ROTATED)).await;
    }
    keys::create(world, &home.client(world, "admin"), LATE).await;
    until_done(world, || encrypt(world, &app, HOME, LATE)).await;
}

async fn take_over_and_pair(world: &World) {
    let [heir, third] = [STANDBY, THIRD].map(|it| Cluster::of(world, it));
    world.roles.lock().may_have_two_homes = true;
    take_over(world, &heir).await;
    let admin = heir.client(world, "admin");
    let request = v1::TransitionRequest {
        request_id: admin.request_id().into(),
        ..requests::transition(STEADY)
    };
    until_done(world, || admin.suspend_key(request.clone())).await;
    world.notes.lock().cut = Cut::None;
    check_fence(world).await;
    world.roles.lock().may_have_two_homes = false;

    pair::form(world).await;
    let app = world.caller("app", HOME);
    until_done(world, || encrypt(world, &app, HOME, ROTATED)).await;
    opening::check(world, "at the new home", &[heir.client(world, "app")]).await;
    Box::pin(link_again(world, &third, &heir, None)).await;
    pair::settle(world, HOME).await;
    for (place, site) in world.sites.iter().enumerate() {
        if serves(world, place, STEADY).await {
            let detail = format!("{} has lost a revocation of the new home", site.name);
            world.fail("revocations_hold_in_regions", "P1", detail);
        }
    }
    world.count("return after a takeover");
}

/// The old home stops the keyrings when it hears of the takeover, and its other region does so when its leases end.
async fn check_fence(world: &World) {
    let fail = |detail: String| world.fail("fenced_homes_serve_nothing", "P1", detail);
    let old = &world.sites[HOME].machines;
    let heard = async {
        while !old.iter().all(has_heard_of_takeover) {
            sleep(PAUSE).await;
        }
    };
    if timeout(FENCE_WITHIN, heard).await.is_err() {
        pair::trace_status(world).await;
        return fail("the old home has not heard of the takeover".to_owned());
    }
    for machine in old {
        let [app, admin] =
            ["app", "admin"].map(|it| world.client(it, slice::from_ref(machine), false));
        let (app, admin) = (app.with_deadline(PATIENCE), admin.with_deadline(PATIENCE));
        if is_ok(world, encrypt(world, &app, HOME, STEADY).await) {
            fail(format!("node {} of the old home uses a key", machine.id));
        }
        if is_ok(world, admin.rotate_key(requests::rotate_key(ROTATED)).await) {
            fail(format!("node {} of the old home rotates a key", machine.id));
        }
    }
    sleep(world.lease + PATIENCE).await;
    if serves(world, THIRD, STEADY).await {
        fail("the old home still gives leases".to_owned());
    }
}

async fn serves(world: &World, site: usize, key: &str) -> bool {
    let app = world.caller("app", site).with_deadline(PATIENCE);
    is_ok(world, encrypt(world, &app, site, key).await)
}

fn is_ok<T>(world: &World, answer: Result<T, ClientError>) -> bool {
    answer.map_err(|it| note_failure(world, &it)).is_ok()
}
