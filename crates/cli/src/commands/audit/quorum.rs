//! The options that name trusted witnesses, and how commands show their signatures.

use clap::Args;
use conclave_admin::audit::quorum::{Quorum, Witnessed, parse_witness_key};
use serde_json::{Value, json};

/// The witnesses whose signatures a checkpoint must have.
#[derive(Debug, Args)]
pub(crate) struct QuorumArgs {
    /// The key of a witness that you trust; repeat the option for several
    #[arg(long = "witness-key", value_name = "KEY", value_parser = parse_witness_key)]
    witness_keys: Vec<String>,
    /// How many of these witnesses must have signed [default: all]
    #[arg(long, value_name = "COUNT", requires = "witness_keys")]
    witnesses: Option<usize>,
}

impl QuorumArgs {
    pub(crate) fn quorum(&self) -> Quorum<'_> {
        Quorum::new(&self.witness_keys, self.witnesses)
    }
}

pub(crate) fn witnesses_text(witnessed: &Witnessed<'_>) -> String {
    let lines = witnessed
        .iter()
        .map(|(name, at)| format!("\nwitness:   {name}, {at}"));
    lines.collect::<Vec<_>>().concat()
}

pub(crate) fn with_witnesses(mut shown: Value, witnessed: &Witnessed<'_>) -> Value {
    shown["witnesses"] = witnessed
        .iter()
        .map(|(name, at)| json!({ "name": name, "time": at }))
        .collect();
    shown
}
