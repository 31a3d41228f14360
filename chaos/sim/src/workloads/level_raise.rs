//! The administrator who raises the level of the cluster after an upgrade (docs/adr/0024). The nemesis upgrades the nodes.

use super::plan::{Stream, rng};
use super::shared::Shared;
use conclave_client::v1;
use rand::RngCore as _;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// How long the administrator waits between two tries. Tries before the last upgrade are refused.
const PAUSE: Duration = Duration::from_secs(2);

/// Tries to raise the level until this is done.
pub(super) async fn raise_level(shared: Shared) {
    if shared.plan.upgrades.is_empty() || shared.plan.raise_level_after.is_some() {
        return;
    }
    let mut entropy = rng(shared.plan.seed, Stream::Upgrades);
    let request = v1::RaiseLevelRequest {
        level: shared.plan.old_level.next().number(),
        ..v1::RaiseLevelRequest::default()
    };
    while !shared.is_over.load(Ordering::Relaxed) {
        sleep(PAUSE).await;
        if !shared.is_founded.load(Ordering::Relaxed) {
            continue;
        }
        let Some(_turn) = shared.leaps.turn() else {
            continue;
        };
        let client = shared.client(
            "admin",
            entropy.next_u32().into(),
            entropy.next_u64(),
            Duration::from_secs(5),
        );
        match client.raise_level(request.clone()).await {
            Ok(_) => return,
            // The answer to an earlier try was lost.
            Err(error) if error.reason() == "NOT_NEXT_LEVEL" => return,
            Err(_) => {}
        }
    }
}

/// Proposes to write a note on a key. Only upgraded nodes know this command. So it must not get into the log before the level is
/// raised, and nobody waits for the answer.
#[cfg(feature = "next-level")]
pub(super) fn note(context: &conclave_server::NodeContext, name: conclave_core::KeyName) {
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
        let deadline = tokio::time::Instant::now() + PAUSE;
        drop(replica.propose(&command, deadline).await);
    });
}

/// Old nodes of the simulator are the same program, and can read everything. This refuses what a real old node could not read. It
/// does not ask `Command::since`, because that is the code under test.
#[cfg(feature = "next-level")]
pub(super) fn check_old_nodes_can_read(
    state: &conclave_core::State,
    command: Option<&[u8]>,
) -> Result<(), String> {
    use conclave_core::{Body, Change, Command, Later, Level};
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
        .find(|it| it.info.fields().later != Later::default())
    {
        Some(key) => Err(format!("old nodes cannot read key {}", key.info.name)),
        None => Ok(()),
    }
}
