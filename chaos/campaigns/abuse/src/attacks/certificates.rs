//! Attacks with certificates that must not let anybody in.

use crate::attacker::Attacker;
use crate::attacker::tally::NO_ANSWER;
use crate::world::Target;
use crate::world::certificates::CLOSED;
use anyhow::Result;
use conclave_env::{Expect, Network as _};
use conclave_harness::{BareTls, Credentials};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;

const KNOCK_MAX: Duration = Duration::from_secs(5);

/// The first thing that a node says to a newcomer: a refusal, or `None` if it is the beginning of HTTP/2. With TLS 1.3,
/// a client believes that it is connected until it reads.
async fn greeting(target: &Target, who: &Credentials, address: &str) -> Result<Option<String>> {
    let network = BareTls::new(&target.ca, Some(who))?;
    let mut io = network.connect(address, Expect::AnyNode).await?;
    Ok(match io.read(&mut [0]).await {
        Ok(0) => Some(CLOSED.to_owned()),
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    })
}

pub(super) async fn knock(attacker: &mut Attacker<'_>) -> Result<()> {
    let target = attacker.target;
    let mut all = target.bad.iter().cycle();
    while let Some(bad) = all.next()
        && attacker.goes_on().await?
    {
        let address = &target.api[attacker.count() / target.bad.len() % target.api.len()];
        match timeout(KNOCK_MAX, greeting(target, &bad.credentials, address)).await {
            Ok(Ok(None)) => attacker.was_let_in(&bad.credentials.cert.display().to_string()),
            Ok(Ok(Some(refusal))) if refusal.contains(&bad.refusal) => attacker.note("refused"),
            Ok(Ok(Some(other))) => attacker.note(other),
            Ok(Err(error)) => attacker.note(error.to_string()),
            Err(_) => attacker.note(NO_ANSWER),
        }
    }
    Ok(())
}
