//! `conclave audit export`.

use anyhow::{Context as _, Result, ensure};
use conclave_harness::{Dev, requests, until};
use futures::future::join_all;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;

type Wanted<'a> = &'a dyn Fn(&Value) -> bool;

fn lines(text: &str) -> Vec<Value> {
    text.lines()
        .filter_map(|it| serde_json::from_str(it).ok())
        .collect()
}

#[tokio::test]
async fn each_filter_selects_its_records() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    dev.encrypt(20).await?;
    dev.run("conclave key create pay/card; conclave key create payroll/tax")
        .await?;
    dev.must_fail(
        "echo x | conclave --profile app encrypt pay/card --out x",
        "encrypt",
    )
    .await?;
    let export = async |options: &str| {
        anyhow::Ok(lines(
            &dev.run(&format!("conclave audit export {options}")).await?,
        ))
    };
    let all = export("").await?;
    let moment = &all[all.len() - 3]["record"];
    let is_later = |it: &Value| it["time_ms"].as_u64() >= moment["time_ms"].as_u64();
    let cases: [(String, Wanted<'_>); 6] = [
        ("--principal app".into(), &|it| it["principal"] == "app"),
        ("--key pay".into(), &|it| it["key"] == "pay/card"),
        ("--key demo/first".into(), &|it| it["key"] == "demo/first"),
        ("--outcome denied --outcome failed".into(), &|it| {
            it["outcome"] != "allowed"
        }),
        (format!("--since {}", moment["time"]), &is_later),
        (format!("--until {}", moment["time"]), &|it| !is_later(it)),
    ];
    for (options, is_wanted) in cases {
        let expected: Vec<_> = all
            .iter()
            .filter(|it| is_wanted(&it["record"]))
            .cloned()
            .collect();
        ensure!(
            (1..all.len()).contains(&expected.len()) && export(&options).await? == expected,
            "{options}"
        );
    }
    let event = export("--format ocsf --principal app")
        .await?
        .pop()
        .context("one event")?;
    ensure!(
        event["type_uid"] == 600_399 && event["status_code"] == "PERMISSION_DENIED",
        "{event}"
    );
    ensure!(
        event["src_endpoint"]["ip"] == "127.0.0.1" && event["resources"][0]["name"] == "pay/card"
    );
    Ok(())
}

#[tokio::test]
async fn a_follower_that_is_killed_loses_no_record() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    let out = dev.work.path().join("out");
    for _ in 0..3 {
        let mut follower = dev
            .shell("exec conclave audit export --follow --cursor cursor --out out")
            .kill_on_drop(true)
            .spawn()?;
        dev.encrypt(1_200).await?;
        let size = dev.run("conclave audit export").await?.lines().count() as u64;
        until("all records", async || {
            let found = lines(&fs::read_to_string(&out).ok()?);
            let numbers: BTreeSet<_> = found
                .iter()
                .filter_map(|it| it["sequence"].as_u64())
                .collect();
            numbers.into_iter().eq(0..size).then_some(())
        })
        .await?;
        follower.kill().await?;
        fs::File::options()
            .append(true)
            .open(&out)?
            .write_all(b"{\"a line that was cut")?;
    }
    dev.run("conclave audit export --cursor cursor").await?;
    ensure!(
        dev.run("conclave audit export --cursor cursor")
            .await?
            .is_empty()
    );
    Ok(())
}

#[tokio::test]
async fn no_refusal_hides_behind_others_and_no_cursor_skips_records() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    let client = dev.client()?;
    let keys = ["other/k"; 60]
        .into_iter()
        .chain(["pay/k"])
        .chain(["other/k"; 20]);
    join_all(keys.map(|it| client.encrypt(requests::encrypt(it, b"x")))).await;
    ensure!(!dev.run("conclave audit export --key pay").await?.is_empty());
    dev.must_fail(
        "conclave audit export --cursor c --until 2020-01-01T00:00:00Z",
        "cannot be used with",
    )
    .await
}

#[tokio::test]
async fn a_wrong_cursor_is_refused_before_any_line_is_written() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    dev.run("conclave audit export --cursor cursor --outcome denied --outcome failed")
        .await?;
    dev.run("conclave audit export --cursor cursor --outcome failed --outcome denied")
        .await?;
    dev.encrypt(1).await?;
    for (cursor, error) in [
        ("cursor", "another filter"),
        ("missing/cursor", "cannot write missing/cursor"),
    ] {
        dev.must_fail(
            &format!("conclave audit export --cursor {cursor} --out out"),
            error,
        )
        .await?;
    }
    ensure!(!dev.work.path().join("out").exists());
    Ok(())
}
