//! The steps of a split, and of the merge that ends it.

use super::fence::decide_to_take_over;
use super::sites::check_rows;
use crate::keys::{DAY_MS, Step};
use crate::world::{World, eventually};
use conclave_proto::v1::{self as wire, KeyState, PairState};

pub(super) const OTHER: &str = "demo/other";

/// The standby is away, so home's changes do not reach it.
pub(super) async fn lose_standby(main: &World, eu: &mut World) {
    eu.stop().await;
    main.outwait_leases().await;
}

pub(super) async fn lose_home(main: &mut World, eu: &mut World) {
    main.stop().await;
    eu.run_unsealed().await;
    decide_to_take_over(eu).await;
}

/// Returns the difference that the custodians of both sites have signed.
pub(super) async fn sign_merge(home: &World, returning: &World) -> Vec<String> {
    eventually("both sites show the merge", async || {
        let (ours, theirs) = (home.pair().await, returning.pair().await);
        ours.is_merge && !ours.decision.is_empty() && theirs.is_merge
    })
    .await;
    let shown = home.pair().await.differences;
    assert_eq!(returning.pair().await.differences, shown);
    returning.approve_site(home).await;
    home.approve_site(returning).await;
    shown
}

/// Like [`sign_merge`], and waits until the returning site serves again.
pub(super) async fn merge(home: &World, returning: &World) -> Vec<String> {
    let shown = sign_merge(home, returning).await;
    eventually("the split has ended", async || {
        let status = home.region_status().await;
        status.split.is_none() && home.pair().await.state() == PairState::Paired
    })
    .await;
    eventually("the standby has its keys again", async || {
        let copies = returning.region_status().await.home.unwrap().keyrings;
        !copies.is_empty() && copies.iter().all(|it| it.lease_left_ms > 0)
    })
    .await;
    check_rows(&[home, returning]).await;
    shown
}

pub(super) async fn come_back(main: &mut World, eu: &World) -> Vec<String> {
    main.run_unsealed().await;
    merge(eu, main).await
}

/// Links a region of the lost home, which has nothing that needs its custodians.
pub(super) async fn rejoin(home: &World, name: &str, region: &World) {
    region.outwait_leases().await;
    home.link(name, region).await;
}

#[track_caller]
pub(super) fn assert_lists(shown: &[String], start: &str, words: &str) {
    let is_it = |line: &String| line.starts_with(start) && line.contains(words);
    assert!(shown.iter().any(is_it), "{start} … {words}: {shown:#?}");
}

pub(super) async fn create(site: &World, name: &str) {
    site.create(name, wire::Protection::Software).await;
}

pub(super) async fn state_of(site: &World, name: &str) -> KeyState {
    site.key(name).await.state()
}

pub(super) async fn destroy(site: &World, name: &str) {
    site.step(name, Step::ForceDestroy(1)).await.unwrap();
    site.clock.advance_ms(2 * DAY_MS);
    await_destruction(site, name).await;
}

pub(super) async fn await_destruction(site: &World, name: &str) {
    eventually("the key is destroyed", async || {
        state_of(site, name).await == KeyState::Destroyed
    })
    .await;
}
