//! Says what a deactivation or a deletion ends for ever. At a terminal it asks first; a script only gets a warning. Also
//! explains a destruction that is repeated.

use crate::error::CliError;
use crate::session::Session;
use crate::{output, show, terminal};
use conclave_client::{Client, ClientError, v1};
use conclave_core::Reason;
use conclave_evidence::words::count;
use std::io::{self, IsTerminal as _};

const IF_PROTECTED: &str = "Only in a protection period can the custodians bring it back.";
const IF_SHARED: &str = "\n  other sites may have used it, too. During a split, they may also have data keys under it that this site lacks";

/// Binds the request to the key that the user has seen, because its name can go to another key while the question waits.
pub(super) async fn confirm_deactivation(
    client: &Client,
    asked: &mut v1::TransitionRequest,
    session: &Session,
) -> Result<(), CliError> {
    let what = match asked.version {
        0 => format!("the whole key {}", asked.name),
        number => format!("version {number} of key {}", asked.name),
    };
    let mut text = format!(
        "Nobody can undo this: {what} will never encrypt or decrypt again. {IF_PROTECTED} `conclave key disable` can always be undone."
    );
    let request = v1::GetKeyRequest {
        name: asked.name.clone(),
        without_waiting: true,
        ..Default::default()
    };
    match client.get_key(request).await {
        Ok(key) if !can_be_deactivated(&key, asked.version) => return Ok(()),
        Ok(key) => {
            text += &in_use(&key, asked.version);
            if key.shared {
                text += IF_SHARED;
            }
            // The cluster must go on refusing an alias.
            if key.name == asked.name {
                asked.name = hex::encode(key.key_id);
            }
        }
        Err(error) if error.reason() == Reason::KeyNotFound.as_str() => return Ok(()),
        // The caller may have `state` without `read`. The deactivation itself reports any other error.
        Err(_) => {}
    }
    confirm(&text, "Deactivate it?", session).await
}

pub(super) async fn confirm_deletion(
    client: &Client,
    id: &[u8],
    session: &Session,
) -> Result<(), CliError> {
    let mut text = format!(
        "Nobody can undo this: the data under data key {} will open only with a copy of the data key. {IF_PROTECTED}",
        hex::encode(id)
    );
    let request = v1::GetDataKeyRequest {
        data_key_id: id.to_vec(),
        ..Default::default()
    };
    if is_interactive()
        && let Ok(data_key) = client.get_data_key(request).await
    {
        let created = show::day(data_key.created_at.as_ref());
        text.extend(["\n  registered on ", &created, " under key ", &data_key.key]);
        let pairs = std::collections::BTreeMap::from_iter(data_key.labels).into_iter();
        text.extend(pairs.map(|(name, value)| format!("\n  label {name:?} = {value:?}")));
    }
    confirm(&text, "Delete it?", session).await
}

/// A repeated destruction fails with `KEY_STATE`, and scripts may rely on this. Its text says how far the first one has come.
pub(super) async fn destroy(
    client: &Client,
    request: v1::ScheduleKeyDestructionRequest,
) -> Result<v1::Key, ClientError> {
    let (name, version) = (request.name.clone(), request.version);
    let mut answer = client.schedule_key_destruction(request).await;
    if let Err(ClientError::Call(failure)) = &mut answer
        && failure.reason == Reason::KeyState.as_str()
    {
        let request = v1::GetKeyRequest {
            name,
            without_waiting: true,
            ..Default::default()
        };
        let key = client.get_key(request).await;
        if let Some(texts) = key.ok().and_then(|key| earlier_destruction(&key, version)) {
            (failure.message, failure.remedy) = texts;
        }
    }
    answer
}

/// A message and its remedy. `None` if nobody has asked to destroy the key or this version.
fn earlier_destruction(key: &v1::Key, version: u32) -> Option<(String, String)> {
    let name = &key.name;
    let one = key.versions.iter().find(|it| it.number == version);
    let (destruction, what, which) = match one.and_then(|it| it.destruction.as_ref()) {
        Some(destruction) => (
            destruction,
            format!("version {version} of key {name}"),
            format!("{name} --version {version}"),
        ),
        None => (
            key.destruction.as_ref()?,
            format!("key {name}"),
            name.clone(),
        ),
    };
    let at = destruction
        .at
        .map(|at| prost_types::Timestamp { nanos: 0, ..at });
    let at = show::time(at.as_ref());
    let certificate = format!("`conclave key certificate {which} --out FILE` writes the proof");
    Some(if destruction.done_by_record.is_some() {
        (
            format!("{what} is DESTROYED already, since {at}"),
            format!("nothing more. {certificate}"),
        )
    } else {
        (
            format!("{what} is DESTROY_SCHEDULED already: it will be destroyed at {at}"),
            format!(
                "wait. After this time, {certificate}. For another time, first run `conclave key cancel-destroy {which}`"
            ),
        )
    })
}

/// Otherwise the cluster refuses, and there is nothing to warn of.
fn can_be_deactivated(key: &v1::Key, version: u32) -> bool {
    use v1::KeyState::{Active, Disabled, Suspended};
    let state = match version {
        0 => Some(key.state()),
        number => key
            .versions
            .iter()
            .find(|it| it.number == number)
            .map(v1::KeyVersion::state),
    };
    matches!(state, Some(Active | Suspended | Disabled))
}

/// One line for each version that was used, or that wraps data keys.
fn in_use(key: &v1::Key, only: u32) -> String {
    let versions = key
        .versions
        .iter()
        .filter(|it| [0, it.number].contains(&only));
    let line = |it: &v1::KeyVersion| {
        let primary =
            (it.number == key.primary_version).then(|| "is the primary version".to_owned());
        let used = it.last_used_at.map(|at| {
            format!(
                "was last used at {}",
                prost_types::Timestamp { nanos: 0, ..at }
            )
        });
        let wraps = (it.data_keys > 0)
            .then(|| format!("wraps {}", count(it.data_keys, "registered data key")));
        let facts: Vec<_> = [primary, used, wraps].into_iter().flatten().collect();
        (!facts.is_empty()).then(|| format!("\n  version {} {}", it.number, facts.join(", ")))
    };
    versions.filter_map(line).collect()
}

fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

async fn confirm(text: &str, question: &str, session: &Session) -> Result<(), CliError> {
    if !is_interactive() {
        session.output.warning(text);
        return Ok(());
    }
    output::say(&output::printable(text));
    terminal::confirm(question, false).await
}
