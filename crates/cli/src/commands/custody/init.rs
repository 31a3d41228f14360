//! `conclave custody init`.

use crate::error::CliError;
use crate::parse::principal;
use crate::session::Session;
use clap::Args;
use conclave_admin::custody::init::{Terms, init};
use conclave_client::v1;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;

const HELP: &str = "\
Example:
  conclave custody init --threshold 2 --out shares --require-signatures \\
      --custodian alice --custodian bob --custodian carol

Prefer `conclave custody ceremony`: it has everybody compare fingerprints, and always requires signatures.

Before the ceremony, each custodian must join with their own certificate: see `conclave custody
status`. Each custodian gets DIR/NAME/share.age, which only that custodian can open and submit.
The threshold is the number of custodians who are needed to unseal the nodes after a restart. With
a low threshold, some custodians can be away. With a high threshold, a few custodians cannot misuse
the root key together. Until all custodians have confirmed, you can hold the ceremony again.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct InitArgs {
    /// A custodian, who has joined; repeat it for each
    #[arg(long = "custodian", value_name = "NAME", required = true, value_parser = custodian, value_delimiter = ',')]
    custodians: Vec<String>,
    /// How many custodians are needed to unseal a node
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(2..=255))]
    threshold: u32,
    /// The directory to write the shares to
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Make regions and their trust depend on the custodians' signatures, as `ceremony` does
    #[arg(long)]
    require_signatures: bool,
}

fn custodian(text: &str) -> Result<String, String> {
    if text.contains('=') {
        return Err("a ceremony no longer takes recipients: have each custodian run `conclave custody join`, and then give only their names".to_owned());
    }
    principal(text)
}

pub(crate) async fn run(args: InitArgs, session: &Session) -> Result<(), CliError> {
    let terms = Terms {
        custodians: args.custodians,
        threshold: args.threshold,
        require_signatures: args.require_signatures,
    };
    let (answer, paths) = init(session.context(), terms, &args.out).await?;
    let json = || {
        json!({
            "threshold": answer.threshold,
            "generation": answer.generation,
            "set_id": hex::encode(&answer.set_id),
            "audit_public_key": answer.audit_public_key,
            "shares": paths,
        })
    };
    session.output.print(|| text(&answer, &paths), json)
}

fn text(answer: &v1::InitResponse, paths: &BTreeMap<String, PathBuf>) -> String {
    let files = paths
        .iter()
        .map(|(name, path)| format!("  {name}: {}", path.display()));
    format!(
        "The root key is split into {} shares; {} of them rebuild it.\n\n{}\n\n\
         What to do next:\n\
         1. Give each custodian their file, and have them keep a copy of it elsewhere.\n\
         2. Before any key can be created, each custodian must run:\n\
         \x20      conclave custody confirm --share share.age --identity identity.txt\n\
         3. To unseal the other nodes, {} custodians must each run:\n\
         \x20      conclave custody unseal --share share.age --identity identity.txt\n\
         4. Note the public key of the audit log; it verifies the log without trust in any node:\n\
         \x20      {}",
        paths.len(),
        answer.threshold,
        files.collect::<Vec<_>>().join("\n"),
        answer.threshold,
        answer.audit_public_key,
    )
}
