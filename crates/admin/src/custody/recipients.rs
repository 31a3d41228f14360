//! Who gets a share: a custodian joins with a recipient, and checks the recipients before they approve a handover. The CA can issue a
//! certificate in any name.

use super::identity::shown;
use super::status::{named, unjoined};
use crate::context::Context;
use crate::dialog::{Dialog, Topic};
use crate::error::Error;
use crate::{files, fleet, text};
use conclave_client::v1;
use conclave_input::{Input, Kind};
use std::path::PathBuf;

/// Registers the caller as a custodian, whose next share is encrypted to `recipient`.
///
/// The profile notes the recipient first. Otherwise, after an interruption, the custodian would take their own join for an impostor's.
pub async fn join(context: Context<'_>, recipient: &str) -> Result<(), Error> {
    let (client, before) = (context.custody_client()?, own_recipient(context));
    remember_own(context, recipient)?;
    let request = v1::JoinRequest {
        recipient: recipient.to_owned(),
        ..Default::default()
    };
    let joined = client.custody_join(request).await;
    // After a refusal, the earlier recipient still counts.
    if let Some(before) =
        before.filter(|_| joined.as_ref().is_err_and(|error| !fleet::may_pass(error)))
    {
        remember_own(context, &before)?;
    }
    Ok(joined.map(drop)?)
}

/// Returns the file that has the recipient of the last join. Only a profile of `conclave enrol` has one.
fn own_file(context: Context<'_>) -> Option<PathBuf> {
    Some(context.profile.enrolled()?.dir().join("joined-with.txt"))
}

fn own_recipient(context: Context<'_>) -> Option<String> {
    let file = Input::read(&own_file(context)?, Kind::SETTINGS).ok()?;
    Some(file.text().ok()?.trim().to_owned())
}

fn remember_own(context: Context<'_>, recipient: &str) -> Result<(), Error> {
    match own_file(context) {
        Some(file) => files::replace(&file, format!("{recipient}\n").as_bytes()),
        None => Ok(()),
    }
}

/// Fails unless this profile has joined with the recipient. Passes for a profile that `conclave enrol` has not made.
pub(super) fn check_own(context: Context<'_>, named: &v1::Custodian) -> Result<(), Error> {
    if own_file(context).is_none() || own_recipient(context).as_ref() == Some(&named.recipient) {
        return Ok(());
    }
    Err(Error::NothingDone {
        problem: format!(
            "the new share of {} would go to {}, with which this profile has not joined",
            named.name,
            shown(&named.recipient)
        ),
        remedy: "if you have joined on another machine, repeat `conclave custody join` here. Otherwise somebody poses as you: call the security officer",
    })
}

/// Refuses a recipient in the custodian's own name that is not theirs. At a terminal, also asks about the others.
///
/// Unless `is_strict`, it only warns and asks nothing, because released scripts may join on one machine and approve on another.
pub(super) async fn check(
    context: Context<'_>,
    name: &str,
    handover: &v1::Handover,
    is_strict: bool,
) -> Result<(), Error> {
    if handover.kind() == v1::HandoverKind::RotateKek || unjoined(&handover.custodians).is_some() {
        return Ok(());
    }
    match named(&handover.custodians, name).map_or(Ok(()), |own| check_own(context, own)) {
        Err(Error::NothingDone { problem, remedy }) if !is_strict => {
            context.dialog.warn(&format!("{problem}: {remedy}"));
        }
        checked => checked?,
    }
    if !is_strict || !context.dialog.can_ask() {
        return Ok(());
    }
    let head = format!(
        "Any {} of these will have the root key:",
        handover.threshold
    );
    let lines = handover
        .custodians
        .iter()
        .map(|custodian| format!("  {} {}", custodian.name, shown(&custodian.recipient)));
    context
        .dialog
        .explain(&text::join_lines(std::iter::once(head).chain(lines)));
    agree(
        context.dialog,
        "Has each of them told you that this recipient is theirs?",
        false,
    )
    .await
}

/// Like `Dialog::confirm`, for a question to which no is the right answer if anything differs.
pub(super) async fn agree(
    dialog: &dyn Dialog,
    question: &str,
    has_agreed: bool,
) -> Result<(), Error> {
    let answer = dialog
        .confirm(Topic::Fingerprint, question, has_agreed)
        .await;
    answer.map_err(|_| Error::NothingDone {
        problem: "you have not confirmed this".to_owned(),
        remedy: "compare it, and repeat the command at a terminal. If anything differs, call the security officer",
    })
}
