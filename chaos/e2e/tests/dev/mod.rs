//! `conclaved dev`, and what operators and auditors do with a running cluster.

mod archive;
mod export;
mod pair;
mod regions;
mod watching;

use anyhow::{Result, ensure};
use conclave_harness::{Dev, binary};
use tokio::process::Command;

#[tokio::test]
async fn the_printed_commands_work_and_nothing_is_left() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    let commands: Vec<_> = dev
        .printed
        .lines()
        .filter_map(|it| it.strip_prefix("#   "))
        .collect();
    let said = dev.run(&commands.join("\n")).await?;
    ensure!(commands.len() == 3 && dev.printed.contains("FOR DEVELOPMENT ONLY"));
    ensure!(
        ["node1 ", "\nhello\n", "Decrypt"]
            .iter()
            .all(|it| said.contains(it)),
        "{said}"
    );
    dev.must_fail("conclave --profile app key create demo/other", "create")
        .await?;
    ensure!(dev.stop().await?.path().read_dir()?.count() == 0);
    Ok(())
}

#[tokio::test]
async fn three_nodes_keep_their_keys_and_rules_also_after_a_kill() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let data = format!("{}/it's here", dir.path().display());
    let mut dev = Dev::start(&["--data", &data, "--nodes", "3"]).await?;
    let sealed = dev.run("conclave access remove 'allow app user on demo' >&2; echo kept | conclave encrypt demo/first --base64").await?;
    dev.must_fail(
        &format!("conclaved dev --data \"{data}\""),
        "another `conclaved dev` uses",
    )
    .await?;
    dev.must_fail(
        "mkdir -m 777 open; conclaved dev --data open",
        "other users can change",
    )
    .await?;
    dev.must_fail(
        "touch file; conclaved dev --data .",
        "has files, but no complete",
    )
    .await?;
    dev.must_fail(
        "conclaved dev --port ${CONCLAVE_ENDPOINTS##*:}",
        "add --port 0",
    )
    .await?;
    dev.kill().await?;
    dev.must_fail(
        &format!("conclaved dev --data \"{data}\" --nodes 1"),
        "has 3 node(s)",
    )
    .await?;

    let dev = Dev::start(&["--data", &data]).await?;
    let each = format!(
        "for node in ${{CONCLAVE_ENDPOINTS//,/ }}; do conclave --endpoint $node decrypt --base64 <<<'{sealed}'; done"
    );
    ensure!(dev.run(&each).await? == "kept\n".repeat(3));
    ensure!(!dev.run("conclave access list").await?.contains("allow app"));
    dev.stop().await.map(drop)
}

#[tokio::test]
async fn both_programs_write_their_manuals() -> Result<()> {
    let dir = tempfile::tempdir()?;
    for (program, page, text) in [
        ("conclave", "conclave-key-create.1", "protection"),
        ("conclaved", "conclaved-dev.8", "nodes"),
    ] {
        ensure!(
            Command::new(binary(program)?)
                .arg("manual")
                .arg(dir.path())
                .status()
                .await?
                .success()
        );
        ensure!(std::fs::read_to_string(dir.path().join(page))?.contains(text));
    }
    Ok(())
}
