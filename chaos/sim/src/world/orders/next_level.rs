//! Lets an upgraded node use a command of a future feature level.

use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(2);

/// Proposes to write a note on a key. Only upgraded nodes know this command. So it must not get into the log before the level is
/// raised, and nobody waits for the answer.
pub(crate) fn note(context: &conclave_server::NodeContext, name: conclave_core::KeyName) {
    use conclave_core::keys::SetNote;
    use conclave_core::{
        Actor, Authentication, Body, Change, Command, Later, PrincipalName, RequestId, Write,
    };
    let Ok(replica) = context.replica.get() else {
        return;
    };
    let (mut request, mut seed) = ([0; 16], [0; 32]);
    context.env.entropy.fill(&mut request);
    context.env.entropy.fill(&mut seed);
    let admin = PrincipalName::new("admin").expect("our own names are valid");
    let write = Write {
        request: RequestId(request),
        attempt: 0,
        actor: Actor::Principal(admin, Authentication::Certificate([1; 32])),
        source: "the next level".to_owned(),
        change: Change::SetNote(SetNote {
            name,
            note: hex::encode(request),
        }),
        later: Later::default(),
    };
    let command = Command {
        seed,
        ..Command::new(context.config.node, Body::Write(write))
    };
    tokio::spawn(async move {
        let deadline = tokio::time::Instant::now() + DEADLINE;
        drop(replica.propose(&command, deadline).await);
    });
}
