//! Checks who gets the new shares, before a custodian approves a handover. The CA can issue a certificate in any name.

use super::identity::shown;
use crate::error::CliError;
use crate::profiles::Enrolled;
use crate::session::Session;
use crate::{files, output, terminal};
use conclave_admin::Profile as _;
use conclave_client::v1;
use conclave_input::{Input, Kind};
use std::path::PathBuf;

/// Only a profile of `conclave enrol` has a place for it.
fn own_file(session: &Session) -> Option<PathBuf> {
    let profile = Enrolled::with_certificate(&session.settings().ok()?.cert)?;
    Some(profile.dir().join("joined-with.txt"))
}

pub(super) fn remember_own(session: &Session, recipient: &str) -> Result<(), CliError> {
    match own_file(session) {
        Some(file) => files::replace(&file, format!("{recipient}\n").as_bytes()),
        None => Ok(()),
    }
}

/// Fails unless this profile has joined with the recipient. Passes for a profile that `conclave enrol` has not made.
pub(super) fn check_own(session: &Session, named: &v1::Custodian) -> Result<(), CliError> {
    let own = own_file(session).map(|it| Input::read(&it, Kind::SETTINGS).and_then(|it| it.text()));
    if own.is_none_or(|it| it.is_ok_and(|it| it.trim() == named.recipient)) {
        return Ok(());
    }
    Err(CliError::NothingDone {
        problem: format!(
            "the new share of {} would go to {}, with which this profile has not joined",
            named.name,
            shown(&named.recipient)
        ),
        remedy: "if you have joined on another machine, repeat `conclave custody join` here. Otherwise somebody poses as you: call the security officer",
    })
}

/// Refuses a recipient in the custodian's own name that is not theirs. At a terminal, also asks about the others.
pub(super) async fn check(
    session: &Session,
    name: &str,
    handover: &v1::Handover,
) -> Result<(), CliError> {
    let has_joined = |it: &v1::Custodian| !it.recipient.is_empty();
    if handover.kind() == v1::HandoverKind::RotateKek || !handover.custodians.iter().all(has_joined)
    {
        return Ok(());
    }
    let named = handover.custodians.iter().find(|it| it.name == name);
    named.map_or(Ok(()), |it| check_own(session, it))?;
    if !terminal::can_ask() {
        return Ok(());
    }
    let head = format!(
        "Any {} of these will have the root key:",
        handover.threshold
    );
    let lines = handover
        .custodians
        .iter()
        .map(|it| format!("  {} {}", it.name, shown(&it.recipient)));
    output::say(&output::join_lines(std::iter::once(head).chain(lines)));
    agree(
        "Has each of them told you that this recipient is theirs?",
        false,
    )
    .await
}

/// Like [`terminal::confirm`], for a question to which no is the right answer if anything differs.
pub(super) async fn agree(question: &str, has_agreed: bool) -> Result<(), CliError> {
    let answer = terminal::confirm(question, has_agreed).await;
    answer.map_err(|_| CliError::NothingDone {
        problem: "you have not confirmed this".to_owned(),
        remedy: "compare it, and repeat the command at a terminal. If anything differs, call the security officer",
    })
}
