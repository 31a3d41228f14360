//! Metrics, probes, traces, and the bundle for support. `cluster/monitoring` tests the alerts.

use anyhow::{Context as _, Result, ensure};
use conclave_harness::{Dev, requests, until};
use conclave_tls::{HttpAnswer, HttpRequest, serve_http};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::future::ready;
use std::path::Path;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

/// The sum of the series whose lines have all these words.
pub(crate) fn sum(metrics: &str, words: &[&str]) -> u64 {
    let lines = metrics
        .lines()
        .filter(|line| words.iter().all(|it| line.contains(it)));
    lines
        .filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok())
        .sum()
}

#[tokio::test]
async fn metrics_count_items_and_take_no_names_from_callers() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    let client = dev.client()?;
    for number in 0..7 {
        let sealed = client
            .encrypt(requests::encrypt("demo/first", b"x"))
            .await?;
        client
            .decrypt(requests::decrypt(&sealed.ciphertext))
            .await?;
        ensure!(
            client
                .encrypt(requests::encrypt(&format!("invented{number}/k"), b"x"))
                .await
                .is_err()
        );
    }
    ensure!(
        client
            .get_key(requests::get_key("demo/none"))
            .await
            .is_err()
    );
    let metrics = dev.get("/metrics").await?;
    for (expected, words) in [
        (
            7,
            &[
                "conclave_uses_total",
                "\"Encrypt\"",
                "keyring=\"demo\"",
                "\"done\"",
            ][..],
        ),
        (7, &["conclave_uses_total", "\"refused\""]),
        (7, &["conclave_use_errors_total", "KEY_NOT_FOUND"]),
        (7, &["conclave_decrypted_total", "\"admin\""]),
        (1, &["conclave_calls_total", "\"GetKey\"", "code=\"5\""]),
        (21, &["conclave_stage_seconds_count", "\"answer\""]),
        (1, &["conclave_seal", "\"unsealed\""]),
        (1, &["conclave_limit_used", "\"keys\""]),
    ] {
        ensure!(sum(&metrics, words) == expected, "{words:?} in {metrics}");
    }
    ensure!(!metrics.contains("invented") && metrics.ends_with("# EOF\n"));

    let page = fs::read_to_string("../../docs/operate/monitoring.md")?;
    let names = metrics
        .lines()
        .filter_map(|it| it.strip_prefix("# TYPE conclave_")?.split(' ').next());
    let missing: Vec<_> = names
        .filter(|it| !page.contains(&format!("`{it}`")) && !page.contains(&format!("`{it}_")))
        .collect();
    ensure!(
        missing.is_empty(),
        "docs/operate/monitoring.md lacks {missing:?}"
    );

    ensure!(dev.get("/ready").await?.contains(" 200 "));
    dev.run("conclave custody seal --all").await?;
    let answer = dev.get("/ready").await?;
    ensure!(
        answer.contains(" 503 ") && answer.ends_with("the node is sealed\n"),
        "{answer}"
    );
    ensure!(dev.get("/live").await?.contains(" 200 "));
    ensure!(
        dev.run("conclave status")
            .await?
            .starts_with("Act now: no node is unsealed")
    );
    Ok(())
}

/// A node that sends its traces to a collector, and the requests that the collector gets.
async fn traced_node(
    dir: &Path,
    settings: &str,
) -> Result<(Dev, mpsc::UnboundedReceiver<HttpRequest>)> {
    let (listener, (sender, bodies)) = (
        TcpListener::bind("127.0.0.1:0").await?,
        mpsc::unbounded_channel(),
    );
    let address = listener.local_addr()?;
    let collect = move |request: HttpRequest| {
        drop(sender.send(request));
        ready(HttpAnswer::line(200, "{}"))
    };
    tokio::spawn(serve_http(listener, collect));
    let (data, config) = (dir.to_string_lossy(), dir.join("node1.toml"));
    Dev::start(&["--data", &data]).await?.stop().await?;
    fs::write(
        &config,
        fs::read_to_string(&config)?
            + &format!("[traces]\nendpoint = 'http://{address}'\n{settings}"),
    )?;
    Ok((Dev::start(&["--data", &data]).await?, bodies))
}

#[tokio::test]
async fn a_trace_goes_from_the_client_to_the_commit_without_names() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (dev, mut bodies) = traced_node(dir.path(), "").await?;

    let (client, trace, parent) = (dev.client()?, "ab".repeat(16), "cd".repeat(8));
    let traced = |flags| client.with_traceparent(&format!("00-{trace}-{parent}-{flags}"));
    for client in [
        client.clone(),
        traced("00"),
        traced("nonsense"),
        traced("01"),
    ] {
        client
            .encrypt(requests::encrypt("demo/first", b"x"))
            .await?;
    }
    traced("01")
        .create_key(requests::create_key("demo/second"))
        .await?;
    let mut spans = Vec::new();
    until("the last span", async || {
        let request = bodies
            .try_recv()
            .ok()
            .filter(|it| it.uri() == "/v1/traces")?;
        let body: Value = serde_json::from_slice(request.body()).ok()?;
        spans.extend(
            body["resourceSpans"][0]["scopeSpans"][0]["spans"]
                .as_array()?
                .clone(),
        );
        spans
            .iter()
            .any(|it| it["name"] == "CreateKey")
            .then_some(())
    })
    .await?;
    let names: Vec<_> = spans.iter().map(|it| &it["name"]).collect();
    ensure!(
        names
            == [
                "decide",
                "compute",
                "commit",
                "Encrypt",
                "write",
                "CreateKey"
            ],
        "{names:?}"
    );
    ensure!(spans.iter().all(|it| it["traceId"] == trace) && spans[3]["parentSpanId"] == parent);
    ensure!(
        spans[..3]
            .iter()
            .all(|it| it["parentSpanId"] == spans[3]["spanId"])
    );
    ensure!(
        spans
            .iter()
            .map(|it| it["spanId"].as_str())
            .collect::<BTreeSet<_>>()
            .len()
            == 6
    );
    let text = Value::from(spans).to_string();
    ensure!(!text.contains("demo") && !text.contains("admin"), "{text}");
    Ok(())
}

#[tokio::test]
async fn a_node_draws_traces_within_its_budget_and_names_keys_if_it_may() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (dev, mut bodies) =
        traced_node(dir.path(), "one_in = 10\nper_second_max = 3\nnames = true").await?;
    let mut traced = 0;
    let mut count = |request: HttpRequest| {
        let body = String::from_utf8_lossy(request.body()).into_owned();
        let uses = body.matches("demo/first").count();
        // A trace can end in the second after its beginning.
        assert!(uses <= 6 && body.contains("conclave.principal"), "{body}");
        traced += uses as u64;
        traced
    };
    dev.encrypt(1_000).await?;
    let skipped = sum(
        &dev.get("/metrics").await?,
        &["conclave_traces_skipped_total"],
    );
    until("one trace for ten uses", async || {
        (count(bodies.try_recv().ok()?) + skipped == 100).then_some(())
    })
    .await
}

#[tokio::test]
async fn the_bundle_has_no_secret_and_details_only_for_auditors() -> Result<()> {
    let dev = Dev::start(&["--log", "warn"]).await?;
    dev.run("echo plain-canary | conclave encrypt demo/first --context a=context-canary | conclave decrypt --context a=context-canary").await?;
    let bundle = dev.run("conclave debug bundle --out b >&2; cat b").await?;
    let details = &serde_json::from_str::<Value>(&bundle)?["nodes"][0]["details"];
    for (part, word) in [
        ("configuration", "node1.key"),
        ("metrics", "conclave_uses_total"),
        ("custody", "carol"),
        ("members", "node1"),
    ] {
        ensure!(
            details[part].to_string().contains(word),
            "{part} in {bundle}"
        );
    }
    let secrets = dev
        .run("cd $(dirname $CONCLAVE_CA); cat *.key *.identity | grep -v '^[-#]'")
        .await?;
    let leaked = secrets
        .lines()
        .chain(["canary"])
        .find(|it| bundle.contains(it));
    ensure!(secrets.contains("AGE-SECRET-KEY") && leaked.is_none());

    let bundle = dev
        .run("conclave --profile app debug bundle --out c >&2; cat c")
        .await?;
    let refused = serde_json::from_str::<Value>(&bundle)?["nodes"][0]["details"]["error"].take();
    ensure!(
        refused.as_str().context("no refusal")?.contains("audit") && !bundle.contains("node1.key")
    );
    Ok(())
}
