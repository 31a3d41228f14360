//! What `conclave cluster plan` asks at a terminal, and what each answer costs.

use super::{BACKUP_PLACE, PlanArgs};
use crate::error::CliError;
use crate::output::say;
use crate::parse::principal;
use crate::place::Place;
use crate::terminal;

pub(super) const AUTO_UNSEAL: &str =
    "needs nobody. But whoever controls a node's machine and its HSM can use all keys";

const NODES: &str = "\
The nodes. Three survive the loss of one, and five the loss of two. With names in the DNS, their addresses can change freely.
Their hosts, such as kms1.example.net kms2.example.net kms3.example.net:";
const ADMINS: &str =
    "The administrators. They manage keys and rules. Their names, in small letters:";
const CUSTODIANS: &str = "\
The custodians. Each holds one share of the root key, and must be another person. Three are the least that can lose one.
Their names:";
const HSM: &str = "\
The HSM. Each node needs a token, and its PIN. `softhsm` is for trials: it protects nothing, but makes its token by itself.
The path of the PKCS#11 module on the nodes, or softhsm:";
const RESTART: &str = "\
Shall a restart need the custodians?
  yes: a stolen machine gives nothing away. But after each upgrade and each power failure, people must come, also at night.
  no:  nodes unseal themselves. But whoever controls a node's machine and its HSM can use all keys.
[yes]:";

/// Asks nothing if the options are enough.
pub(super) async fn ask(args: &mut PlanArgs) -> Result<(), CliError> {
    if !(args.nodes.is_empty()
        || args.admins.is_empty()
        || args.custodians.is_empty()
        || args.hsm.hsm.is_none())
    {
        return Ok(());
    }
    ask_for_names(args).await?;
    ask_for_choices(args).await
}

async fn ask_for_names(args: &mut PlanArgs) -> Result<(), CliError> {
    if args.nodes.is_empty() {
        args.nodes = question(NODES, |it| {
            list(
                it,
                Place::parse,
                |count| count % 2 == 1,
                "name 1, 3, 5, 7 or 9 nodes",
            )
        })
        .await?;
    }
    if args.admins.is_empty() {
        args.admins = question(ADMINS, |it| {
            list(it, principal, |count| count > 0, "name at least one")
        })
        .await?;
    }
    if args.custodians.is_empty() {
        args.custodians = question(CUSTODIANS, |it| {
            list(
                it,
                principal,
                |count| (2..=255).contains(&count),
                "name at least two",
            )
        })
        .await?;
    }
    let count = u8::try_from(args.custodians.len()).unwrap_or(u8::MAX);
    if args.threshold.is_none() && count > 2 {
        let text = format!(
            "How many of them are needed? Fewer can conspire more easily. With more, fewer may lose their shares. [{}]:",
            count / 2 + 1
        );
        let number = |it: &str| {
            it.parse()
                .ok()
                .filter(|it| (2..=count).contains(it))
                .ok_or(format!("write a number from 2 to {count}"))
        };
        args.threshold = question(&text, |it| {
            Some(it).filter(|it| !it.is_empty()).map(number).transpose()
        })
        .await?;
    }
    Ok(())
}

async fn ask_for_choices(args: &mut PlanArgs) -> Result<(), CliError> {
    if args.hsm.hsm.is_none() {
        let is_module = |it: &str| it.starts_with('/') || ["softhsm", "software"].contains(&it);
        args.hsm.hsm = Some(
            question(HSM, |it| {
                is_module(it)
                    .then(|| it.to_owned())
                    .ok_or("write a whole path, or softhsm".to_owned())
            })
            .await?,
        );
    }
    if args.hsm.token.is_none() && args.hsm.hsm.as_ref().is_some_and(|it| it.starts_with('/')) {
        args.hsm.token = optional("The label of the token on each node [conclave]:").await?;
    }
    if !args.hsm.auto_unseal && args.hsm.hsm.as_deref() != Some("software") {
        args.hsm.auto_unseal = question(RESTART, |it| match it.to_lowercase().as_str() {
            "" | "y" | "yes" => Ok(false),
            "n" | "no" => Ok(true),
            _ => Err("write yes or no".to_owned()),
        })
        .await?;
    }
    if args.backup_to.is_none() {
        let text = format!(
            "Where shall the hourly backups go? Name a place outside the cluster: on the nodes' own disks, one fire takes all keys.\n\
             A directory that all nodes mount, s3://BUCKET/PREFIX, or none [{BACKUP_PLACE}]:"
        );
        args.backup_to = optional(&text).await?;
    }
    Ok(())
}

/// Asks until the answer makes sense.
async fn question<T>(text: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, CliError> {
    say("");
    loop {
        match parse(&terminal::ask(text).await?) {
            Ok(answer) => return Ok(answer),
            Err(why) => say(&format!("Please {why}.")),
        }
    }
}

async fn optional(text: &str) -> Result<Option<String>, CliError> {
    question(text, |it| {
        Ok(Some(it.to_owned()).filter(|it| !it.is_empty()))
    })
    .await
}

fn list<T>(
    text: &str,
    parse: fn(&str) -> Result<T, String>,
    fits: fn(usize) -> bool,
    rule: &str,
) -> Result<Vec<T>, String> {
    let words = text.split([',', ' ']).filter(|it| !it.is_empty());
    let all = words
        .map(|it| parse(it).map_err(|why| format!("try again: {why}")))
        .collect::<Result<Vec<_>, _>>()?;
    fits(all.len()).then_some(all).ok_or(rule.to_owned())
}
