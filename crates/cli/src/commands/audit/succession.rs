//! `conclave audit succession`, and what the verifying commands say about a retired audit key.

use crate::commands::backup::{ask_for_root, checkpoint};
use crate::error::CliError;
use crate::output::Output;
use crate::parse::verifier_key;
use crate::session::Session;
use clap::Args;
use conclave_backup::{Archive, BackupError, Trust};
use conclave_crypto::succession::AuditKeys;
use serde_json::json;

pub(super) const HELP: &str = "\
Every option --verifier-key takes the output, or the name of a file that has it. For a cluster that
does not require signatures, the output is its only verifier key. See the manual (Audit log).

Examples:
  conclave audit succession --verifier-key ceremony.txt > succession.txt
  conclave audit succession --verifier-key ceremony.txt --check succession.txt";

#[derive(Debug, Args)]
pub(crate) struct SuccessionArgs {
    /// What you trust already: the record of the ceremony, or an earlier succession [default: trust the node]
    #[arg(long, value_name = "KEY", value_parser = verifier_key)]
    verifier_key: Option<String>,
    /// Ask no node, but check this succession, which somebody gave you
    #[arg(long, value_name = "KEY", requires = "verifier_key", value_parser = verifier_key)]
    check: Option<String>,
}

pub(super) async fn run(args: SuccessionArgs, session: &Session) -> Result<(), CliError> {
    let offered = match args.check {
        Some(text) => Trust::new(&text)?,
        None => ask(session).await?,
    };
    let keys = offered.keys();
    if let Some(known) = &args.verifier_key {
        check(Trust::new(known)?.keys().clone(), keys, session.output)?;
    }
    let text = keys.to_string();
    session.output.print(
        || text.trim_end().to_owned(),
        || json!({ "succession": text, "first_key": keys.first(), "verifier_key": keys.newest() }),
    )
}

/// A node that cannot sign gives the succession without its last signature. Another node is then asked, if a key was replaced.
async fn ask(session: &Session) -> Result<Trust, CliError> {
    let client = session.client()?;
    let (root, trust) = ask_for_root(&client).await?;
    if !root.checkpoint.is_empty() || trust.keys().first() == trust.keys().newest() {
        return Ok(trust);
    }
    let newest = checkpoint::newest(&client).await?;
    Ok(Trust::of_node(&newest.verifier_key, &newest.succession)?)
}

fn check(mut known: AuditKeys, offered: &AuditKeys, output: Output) -> Result<(), CliError> {
    let refused = |problem| CliError::Nodes {
        problem,
        remedy: "use the record of this cluster's ceremony, or an earlier succession of it. If you did, call the security officer: a \
                 restore of a backup from before a handover looks the same (manual: Rekey)",
    };
    let followed = known.follow(&offered.to_string());
    followed.map_err(|why| refused(why.to_string()))?;
    if known.is_succession() && !known.leads_to(offered) {
        return Err(refused(
            "this succession lacks handovers that yours has".to_owned(),
        ));
    }
    if !known.is_succession() && offered.is_succession() {
        output.warning("a key alone proves only that it is the newest key. Nothing has checked the custodians and the earlier keys");
    }
    Ok(())
}

/// Whether only a retired key vouches for the log of this checkpoint.
pub(crate) fn needs_later_root(keys: &str, checkpoint: &str) -> bool {
    let keys = AuditKeys::parse(keys);
    keys.is_ok_and(|keys| keys.verify(checkpoint).is_ok_and(|it| it.needs_later_root))
}

/// Whether an archive shows that the checkpoint of a retired key lies on the true log. Fails if the archive contradicts it.
pub(super) fn is_confirmed(checkpoint: &str, archive: Option<&Archive>) -> Result<bool, CliError> {
    let Some(archive) = archive else {
        return Ok(false);
    };
    if !archive.begins_with(checkpoint, "the proof")? {
        return Err(CliError::Witness {
            problem:
                "a retired key has signed this proof, and the archive does not begin with its log"
                    .to_owned(),
            remedy: "do not trust the proof: keep it as evidence, and call the security officer",
        });
    }
    let signed = archive.keys().verify(archive.checkpoint());
    Ok(!signed
        .map_err(BackupError::at("the archive"))?
        .needs_later_root)
}

pub(crate) fn warn(output: Output, remedy: &str) {
    output.warning(&format!(
        "only a retired audit key has signed this log, and a thief of that key can sign a false one of this size: {remedy}"
    ));
}
