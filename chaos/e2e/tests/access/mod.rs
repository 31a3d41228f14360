//! Rules, logins, approvals and quotas on real nodes. `CONCLAVE_ROUNDS` makes the random tests longer.

mod agreement;
mod approvals;
mod logins;
mod providers;
mod quotas;
mod revocations;
mod tokens;

use anyhow::Result;
use conclave_client::{Client, ClientError};
use conclave_harness::requests;

fn rounds(usual: usize) -> usize {
    std::env::var("CONCLAVE_ROUNDS").map_or(usual, |it| it.parse().expect("a number"))
}

async fn add(client: &Client, lines: &[&str]) -> Result<()> {
    for line in lines {
        client.change_rules(requests::add_rule(line)).await?;
    }
    Ok(())
}

fn reason<T>(answer: Result<T, ClientError>) -> String {
    answer.map_or_else(|it| it.reason().to_owned(), |_| "done".to_owned())
}
