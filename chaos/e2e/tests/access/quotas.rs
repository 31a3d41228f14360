//! Quotas and revocations hold on all nodes at once. A tenant reads only its own part of the audit log.

use crate::access::{add, reason};
use anyhow::{Result, ensure};
use conclave_client::{Client, v1};
use conclave_harness::{Cluster, Options, requests};
use futures::future::{join_all, try_join_all};
use std::collections::BTreeMap;
use tokio::sync::watch;

const PER_DAY: u32 = 6_000;
const PER_SECOND: u32 = 1_500;

async fn records(client: &Client, keyring: &str) -> Result<Vec<v1::AuditEntry>> {
    let (mut all, mut start) = (Vec::new(), 0);
    loop {
        let page = client
            .list_audit(v1::ListAuditRequest {
                start,
                keyring: keyring.to_owned(),
                page_size: 1_000,
                ..Default::default()
            })
            .await?;
        all.extend(page.entries);
        start = page.next;
        if start >= page.size {
            return Ok(all);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_is_exact_while_leaders_die() -> Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client("admin")?;
    admin.create_key(requests::create_key("demo/k")).await?;
    add(
        &admin,
        &[&format!(
            "limit app encrypt {PER_SECOND}/s, {PER_DAY}/day on demo"
        )],
    )
    .await?;
    let clients = [
        cluster.client_from("app", 1)?,
        cluster.client_from("app", 2)?,
        cluster.client_from("app", 3)?,
    ];
    let (answered, mut seen) = watch::channel(0);
    let callers = join_all(clients.iter().cycle().take(48).map(async |client| {
        loop {
            match client.encrypt(requests::encrypt("demo/k", b"x")).await {
                Ok(_) => answered.send_modify(|it| *it += 1),
                Err(error) if error.to_string().contains("00:00 UTC") => return,
                Err(_) => {}
            }
        }
    }));
    let killer = async {
        for mark in [500, 3_500] {
            drop(seen.wait_for(|it| *it >= mark).await?);
            let leader = cluster.leader().await?;
            cluster.node(leader).kill()?;
            cluster.boot(leader).await?;
            cluster.unseal(leader).await?;
        }
        anyhow::Ok(())
    };
    tokio::join!(callers, killer).1?;

    let all = records(&admin, "demo")
        .await?
        .into_iter()
        .filter_map(|it| it.record);
    let uses: Vec<_> = all
        .filter(|it| it.operation == "Encrypt" && it.reason.is_empty())
        .collect();
    let most = |length_ms| {
        let mut windows = BTreeMap::<u64, u32>::new();
        for it in &uses {
            *windows.entry(it.time_ms / length_ms).or_default() += it.count;
        }
        windows.into_values().max().unwrap_or(0)
    };
    ensure!(most(86_400_000) == PER_DAY);
    ensure!(most(1_000) <= PER_SECOND);
    ensure!(*seen.borrow() <= uses.len());
    cluster.finish()
}

/// Half of the races remove the rule that allows the use, and half add a denial.
#[tokio::test(flavor = "multi_thread")]
async fn no_use_begins_after_its_revocation_in_1000_races() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let race = async |track: u64| {
        let (name, key) = (format!("r{track}"), format!("r{track}/k"));
        let (admin, racer) = (
            cluster.client_from("admin", 1 + track % 3)?,
            cluster.client_from(&name, 1 + (track + 1) % 3)?,
        );
        admin.create_key(requests::create_key(&key)).await?;
        let [allow, deny] =
            ["allow", "deny"].map(|verb| format!("{verb} {name} encrypt on {name}"));
        add(&admin, &[&allow, &format!("allow {name} read on {name}")]).await?;
        let ways = [
            (requests::remove_rule(&allow), requests::add_rule(&allow)),
            (requests::add_rule(&deny), requests::remove_rule(&deny)),
        ];
        for (revoke, undo) in ways.into_iter().cycle().take(20) {
            racer.encrypt(requests::encrypt(&key, b"x")).await?;
            admin.change_rules(revoke).await?;
            ensure!(
                reason(racer.encrypt(requests::encrypt(&key, b"x")).await) == "PERMISSION_DENIED"
            );
            admin.change_rules(undo).await?;
        }
        Ok(())
    };
    try_join_all((0..50).map(race)).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_reads_nothing_of_other_keyrings() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let (admin, app, lead) = (
        cluster.client("admin")?,
        cluster.client("app")?,
        cluster.client("lead")?,
    );
    add(
        &admin,
        &[
            "allow lead admin,user on dem",
            "allow app user on dem",
            "deny * export on demo",
        ],
    )
    .await?;
    for key in ["dem/k", "demo/k"] {
        admin.create_key(requests::create_key(key)).await?;
    }
    let ciphertext = app
        .encrypt(requests::encrypt("dem/k", b"x"))
        .await?
        .ciphertext;
    let moving = v1::ReEncryptRequest {
        destination_key: "demo/k".to_owned(),
        ..requests::re_encrypt(&ciphertext)
    };
    ensure!(reason(lead.re_encrypt(moving.clone()).await) == "PERMISSION_DENIED");
    app.re_encrypt(moving).await?;

    let seen: Vec<_> = records(&lead, "dem")
        .await?
        .into_iter()
        .filter_map(|it| Some((it.record?.operation, it.personal.is_empty())))
        .collect();
    assert_eq!(
        seen,
        [
            "ChangeRules",
            "ChangeRules",
            "CreateKey",
            "Encrypt",
            "ReEncrypt"
        ]
        .map(|it| (it.to_owned(), it == "ReEncrypt"))
    );
    let rules = lead
        .list_rules(v1::ListRulesRequest::default())
        .await?
        .rules;
    ensure!(
        rules.len() == 2 && rules.iter().all(|it| it.text.ends_with("on dem")),
        "{rules:?}"
    );
    cluster.finish()
}
