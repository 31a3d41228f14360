//! What the planner is asked, and what each answer costs.

use super::{Draft, REPOSITORY_DEFAULT};
use crate::place::Place;
use crate::{Dialog, Error, Topic};
use conclave_core::PrincipalName;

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
const TOKEN: &str = "The label of the token on each node [conclave]:";
const RESTART: &str = "\
Shall a restart need the custodians?
  yes: a stolen machine gives nothing away. But after each upgrade and each power failure, people must come, also at night.
  no:  nodes unseal themselves. But whoever controls a node's machine and its HSM can use all keys.
[yes]:";

/// Asks for what the draft leaves open. Asks nothing if it has all that a plan needs.
pub(super) async fn ask(draft: &mut Draft, dialog: &dyn Dialog) -> Result<(), Error> {
    let lacks_people = draft.admins.is_empty() || draft.custodians.is_empty();
    if lacks_people || draft.nodes.is_empty() || draft.hsm.module.is_none() {
        ask_for_names(draft, dialog).await?;
        ask_for_choices(draft, dialog).await?;
    }
    Ok(())
}

async fn ask_for_names(draft: &mut Draft, dialog: &dyn Dialog) -> Result<(), Error> {
    let principal = |name: &str| PrincipalName::new(name).map_err(|error| error.to_string());
    if draft.nodes.is_empty() {
        let (fits, rule) = (|count| count % 2 == 1, "name 1, 3, 5, 7 or 9 nodes");
        draft.nodes = question(dialog, NODES, list(Place::parse, fits, rule)).await?;
    }
    if draft.admins.is_empty() {
        let (fits, rule) = (|count| count > 0, "name at least one");
        draft.admins = question(dialog, ADMINS, list(principal, fits, rule)).await?;
    }
    if draft.custodians.is_empty() {
        let (fits, rule) = (|count| (2..=255).contains(&count), "name at least two");
        draft.custodians = question(dialog, CUSTODIANS, list(principal, fits, rule)).await?;
    }
    let count = u8::try_from(draft.custodians.len()).unwrap_or(u8::MAX);
    if draft.threshold.is_none() && count > 2 {
        let text = format!(
            "How many of them are needed? Fewer can conspire more easily. With more, fewer may lose their shares. [{}]:",
            count / 2 + 1
        );
        let number = |answer: &str| match answer.parse() {
            Ok(number) if (2..=count).contains(&number) => Ok(Some(number)),
            _ if answer.is_empty() => Ok(None),
            _ => Err(format!("write a number from 2 to {count}")),
        };
        draft.threshold = question(dialog, &text, number).await?;
    }
    Ok(())
}

async fn ask_for_choices(draft: &mut Draft, dialog: &dyn Dialog) -> Result<(), Error> {
    let optional = |answer: &str| Ok((!answer.is_empty()).then(|| answer.to_owned()));
    let hsm = &mut draft.hsm;
    if hsm.module.is_none() {
        let module = |answer: &str| {
            let is_valid = answer.starts_with('/') || ["softhsm", "software"].contains(&answer);
            let module = is_valid.then(|| answer.to_owned());
            module.ok_or("write a whole path, or softhsm".to_owned())
        };
        hsm.module = Some(question(dialog, HSM, module).await?);
    }
    if hsm.token.is_none() && hsm.module.iter().any(|module| module.starts_with('/')) {
        hsm.token = question(dialog, TOKEN, optional).await?;
    }
    if !hsm.auto_unseal && hsm.module.as_deref() != Some("software") {
        let is_no = |answer: &str| match answer.to_lowercase().as_str() {
            "" | "y" | "yes" => Ok(false),
            "n" | "no" => Ok(true),
            _ => Err("write yes or no".to_owned()),
        };
        hsm.auto_unseal = question(dialog, RESTART, is_no).await?;
    }
    if draft.backup_to.is_none() {
        let text = format!(
            "Where shall the hourly backups go? Name a place outside the cluster: on the nodes' own disks, one fire takes all keys.\n\
             A directory that all nodes mount, s3://BUCKET/PREFIX, or none [{REPOSITORY_DEFAULT}]:"
        );
        draft.backup_to = question(dialog, &text, optional).await?;
    }
    Ok(())
}

/// Asks until the answer makes sense.
async fn question<T>(
    dialog: &dyn Dialog,
    text: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, Error> {
    dialog.explain("");
    loop {
        match parse(&dialog.ask(Topic::Value.question(text)).await?) {
            Ok(answer) => return Ok(answer),
            Err(why) => dialog.explain(&format!("Please {why}.")),
        }
    }
}

/// Makes a parser for a list of words. The `rule` says which lengths fit.
fn list<T>(
    parse: fn(&str) -> Result<T, String>,
    fits: fn(usize) -> bool,
    rule: &str,
) -> impl Fn(&str) -> Result<Vec<T>, String> {
    move |answer| {
        let words = answer.split([',', ' ']).filter(|word| !word.is_empty());
        let all: Result<Vec<_>, _> = words.map(parse).collect();
        let all = all.map_err(|why| format!("try again: {why}"))?;
        fits(all.len()).then_some(all).ok_or(rule.to_owned())
    }
}
