//! No command or field of a future feature level is committed while an old node may still meet it (P8).

/// Old nodes of the simulator are the same program, and can read everything. This refuses what a real old node could not read. It
/// does not ask `Command::since`, because that is the code under test.
pub(crate) fn check(state: &conclave_core::State, command: Option<&[u8]>) -> Result<(), String> {
    use conclave_core::{Body, Change, Command, Level};
    if state.level() >= Level::NEWEST {
        return Ok(());
    }
    let body = command.and_then(|it| Some(Command::decode(it).ok()?.body));
    if let Some(Body::Write(write) | Body::Refused { first: write, .. }) = body
        && matches!(write.change, Change::SetNote(_))
    {
        return Err("old nodes do not know this command".to_owned());
    }
    match state
        .keys()
        .list("", None)
        .find(|key| !key.info.fields().note.is_empty())
    {
        Some(key) => Err(format!("old nodes cannot read key {}", key.info.name)),
        None => Ok(()),
    }
}
