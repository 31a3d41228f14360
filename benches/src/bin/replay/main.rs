//! `replay` sends prepared HTTP requests at a fixed rate. See docs/start/performance.md.

use clap::Parser as _;
use conclave_benches::load::Replay;
use std::io::{Write as _, stdout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let latency = Replay::parse().run().await?;
    Ok(writeln!(stdout(), "{}", serde_json::to_string(&latency)?)?)
}
