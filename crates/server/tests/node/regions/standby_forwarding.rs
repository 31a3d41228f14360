//! The standby of a pair passes changes on without a rule, also those of rules, and also while the sites switch over.

use super::sites::{paired_sites, paired_sites_and_region};
use super::{APP, KEY};
use crate::keys::Step;
use crate::web_doors;
use crate::world::{World, assert_reason, eventually};
use conclave_proto::v1 as wire;
use futures::future::join_all;
use std::cell::Cell;

impl World {
    /// Checks that home, and not this site, decides on a change that a caller asks for here.
    pub(super) async fn leaves_changes_to(&self, home: &Self) {
        let operation = "CancelKeyDestruction";
        let before = (
            self.count_of(operation).await,
            home.count_of(operation).await,
        );
        self.step(KEY, Step::Cancel).await.unwrap_err();
        let after = (
            self.count_of(operation).await,
            home.count_of(operation).await,
        );
        assert_eq!(after, (before.0, before.1 + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_credential_from_the_first_site_works_everywhere_after_a_switchover() {
    let (main, eu, us) = paired_sites_and_region().await;
    main.switch_over("eu").await.unwrap();
    let drawn = web_doors::credential(&main, "demo").await;
    let everywhere = wire::ListRulesRequest {
        wait_for_regions: true,
        ..Default::default()
    };
    main.access("admin").list_rules(everywhere).await.unwrap();
    for site in [&main, &eu, &us] {
        eventually("the credential works", async || {
            web_doors::encrypt(site, &drawn.credential).await.0 == 200
        })
        .await;
    }
    let remove = wire::ChangeRulesRequest {
        remove: vec![drawn.rule],
        ..Default::default()
    };
    main.access("admin").change_rules(remove).await.unwrap();
    for site in [&main, &eu, &us] {
        assert_eq!(web_doors::encrypt(site, &drawn.credential).await.0, 403);
    }
}

#[tokio::test(start_paused = true)]
async fn an_edit_of_the_rules_expects_the_standbys_revision() {
    let (main, eu) = paired_sites().await;
    // A new standby fetches the rules on `*` again. Until it has them, it cannot say that they are unchanged.
    main.add_rule("allow carl user on *").await;
    let everywhere = wire::ListRulesRequest::default();
    eventually("the standby has home's rules", async || {
        let listed = eu.access("admin").list_rules(everywhere.clone()).await;
        format!("{:?}", listed.unwrap().get_ref().rules).contains("carl")
    })
    .await;
    let mut access = eu.access("admin");
    for keyring in ["*", "demo"] {
        let list = wire::ListRulesRequest {
            keyring: keyring.to_owned(),
            ..Default::default()
        };
        let expected_revision = access.list_rules(list).await.unwrap().get_ref().revision;
        let edit = |who: &str| wire::ChangeRulesRequest {
            add: vec![format!("allow {who} user on {keyring}")],
            expected_revision,
            ..Default::default()
        };
        access.change_rules(edit("ann")).await.unwrap();
        assert_reason(access.change_rules(edit("bob")).await, "RULES_CHANGED");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_of_all_sites_see_only_a_pause_when_the_sites_switch_over() {
    let (main, eu, us) = paired_sites_and_region().await;
    main.add_rule("allow us forward on demo").await;
    main.share("demo", "us").await.unwrap();
    let is_over = Cell::new(false);
    let work = async |site: &World, who: &str, prefix: &str| {
        let mut made = 0;
        while !is_over.get() {
            let name = format!("demo/{prefix}-{made}");
            let request = wire::CreateKeyRequest {
                name: name.clone(),
                ..Default::default()
            };
            site.keys(who).create_key(request).await.unwrap();
            site.encrypt(APP, &name, b"x").await.unwrap();
            made += 1;
            // The test's clock moves only while all tasks wait.
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let switch = async {
        main.switch_over("eu").await.unwrap();
        eu.switch_over("main").await.unwrap();
        is_over.set(true);
    };
    let workers = [
        work(&main, "admin", "main"),
        work(&eu, "admin", "eu"),
        work(&us, "admin@home", "us"),
    ];
    tokio::join!(join_all(workers), switch);
}
