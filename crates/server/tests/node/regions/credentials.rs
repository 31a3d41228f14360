//! What a region gets to verify home's credentials, and what happens when either side replaces its secrets.

use super::levels::{raise, upgrade, upgraded_home_and_old_region};
use super::parting::removal;
use super::{KEY, home_and_region, impatient};
use crate::service_key::Intruder;
use crate::web_doors::credential;
use crate::world::{World, eventually};

/// The number of wrapped keys that the region has for new credentials. `None` if it has home's whole key.
fn keys_of(region: &World) -> Option<usize> {
    region.with_state(|state| {
        let home = state.regions().home().unwrap();
        let keys = home.credential_keys.as_ref().map(|it| it.current.len());
        home.service_key.is_none().then(|| keys.unwrap_or(0))
    })
}

#[tokio::test(start_paused = true)]
async fn a_region_gets_one_key_for_each_of_its_keyrings_and_the_common_key() {
    let (home, mut region) = home_and_region().await;
    let mut drawn = Vec::new();
    for scope in ["demo", KEY, "*"] {
        drawn.push(credential(&home, scope).await.credential);
    }
    region.stop().await;
    region.run_unsealed().await;
    region.serves(KEY).await;
    for it in &drawn {
        assert!(region.accepts(it).await && home.accepts(it).await);
    }
    assert_eq!(keys_of(&region), Some(2));
    home.share("other", "eu").await.unwrap();
    eventually("a third key comes", async || keys_of(&region) == Some(3)).await;
    assert!(home.status().await.credential_warnings.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_whole_key_of_an_old_link_is_worthless_after_home_has_replaced_it() {
    let (mut home, mut region) = upgraded_home_and_old_region().await;
    upgrade(&mut region).await;
    raise(&region).await.unwrap();
    eventually("home rises", async || raise(&home).await.is_ok()).await;
    let (old, intruder) = (credential(&home, "demo").await, Intruder::on(&home));
    assert!(region.accepts(&old.credential).await);
    assert_eq!(keys_of(&region), None);
    assert!(home.status().await.credential_warnings[0].contains("region eu gets the whole"));

    home.replace_secrets(Some(1)).await;
    eventually("the old key is restricted", async || {
        keys_of(&region) == Some(0)
    })
    .await;
    home.take_new_shares().await;
    let new = credential(&home, "demo").await.credential;
    region.serves(KEY).await;
    assert_eq!(keys_of(&region), Some(2));
    for site in [&home, &region] {
        assert!(site.accepts(&old.credential).await && site.accepts(&new).await);
        assert!(!site.accepts(&intruder.forge(&new)).await);
    }

    home.replace_secrets(Some(0)).await;
    eventually("the region hears of it", async || {
        !region.accepts(&new).await
    })
    .await;
    assert!(!region.accepts(&old.credential).await);
}

#[tokio::test(start_paused = true)]
async fn a_region_that_has_replaced_its_secrets_is_linked_again() {
    let (home, mut region) = home_and_region().await;
    let drawn = credential(&home, "demo").await.credential;
    let before = region.region_status().await.home.unwrap().fingerprint;
    region.replace_secrets(Some(0)).await;
    region.take_new_shares().await;
    eventually("the status says what to do", async || {
        region.problem().await.contains("link the region again")
    })
    .await;
    let after = region.region_status().await.home.unwrap();
    assert_ne!(after.fingerprint, before);

    let mut regions = home.regions("admin");
    drop(regions.remove_region(impatient(removal(false))).await);
    home.outwait_leases().await;
    regions.remove_region(removal(false)).await.unwrap();
    regions.remove_region(removal(true)).await.unwrap();
    home.add_region("eu", &after.offer).await.unwrap();
    for custodian in 0..2 {
        let approval = home.approval(custodian, "eu", &after.fingerprint).await;
        home.approve(custodian, approval).await.unwrap();
    }
    home.hears_all().await;
    home.share("demo", "eu").await.unwrap();
    region.serves(KEY).await;
    assert!(region.accepts(&drawn).await);
    assert_eq!(region.problem().await, "");
}
