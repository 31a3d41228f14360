//! Sends a snapshot to a follower that lacks entries which the log no longer has.
//!
//! The follower first says which parts of the files it has from an earlier attempt or snapshot, and gets the rest. A
//! transfer has no time limit. It ends when the follower is silent.

use super::peer::{Destination, Rpc, garbled, late, unreachable};
use crate::codec::{decode_payload, encode_payload};
use crate::dialer::Dialer;
use crate::limits::SNAPSHOT_SILENCE_MAX;
use crate::machine::{SnapshotData, StateMachine};
use crate::types::{Types, Vote};
use conclave_env::blocking::run_blocking;
use conclave_proto::peer::v1::snapshot_reply::Result as Reply;
use conclave_proto::peer::v1::{Frame, Kind, SnapshotChunk};
use futures::{StreamExt as _, stream};
use openraft::errors::NetworkError;
use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;
use openraft::type_config::alias::SnapshotOf;
use std::future::Future;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::{Code, Request, Status};

/// The pieces that the follower lacks. If a piece cannot be read, the stream ends early, and the follower refuses the
/// incomplete snapshot. This happens when the snapshot was given up; the next attempt sends another one.
fn chunks(data: SnapshotData, held: Vec<u64>) -> impl Iterator<Item = SnapshotChunk> + Send {
    data.pieces(held).map_while(|piece| match piece {
        Ok(piece) => Some(SnapshotChunk {
            file: piece.file,
            offset: piece.offset,
            data: piece.data.into(),
            ..SnapshotChunk::default()
        }),
        Err(error) => {
            tracing::warn!(%error, "a snapshot that is being sent can no longer be read");
            None
        }
    })
}

async fn unless_silent<T>(answer: impl Future<Output = T>) -> Result<T, NetworkError<Types>> {
    let answer = timeout(SNAPSHOT_SILENCE_MAX, answer).await;
    answer.map_err(|_| late(SNAPSHOT_SILENCE_MAX))
}

/// Checks whether our own disk has damaged a snapshot. If so, this node stops replicating: while it leads, followers
/// that need the snapshot could never catch up.
async fn check(machine: &StateMachine, name: String) {
    let slot = Arc::clone(machine.slot());
    // The slot notes the error.
    drop(run_blocking(move || slot.with(|store| store.check_checkpoint(&name))).await);
}

/// Sends a snapshot, and returns the follower's answer after the installation.
pub(super) async fn send(
    dialer: &Dialer,
    to: &Destination,
    machine: &StateMachine,
    vote: Vote,
    snapshot: SnapshotOf<Types, SnapshotData>,
) -> Rpc<SnapshotResponse<Types>> {
    let Snapshot {
        meta,
        snapshot: data,
    } = snapshot;
    machine.begin_sending(to.node, &meta, &data.checkpoint);
    let name = data.checkpoint.name.clone();
    let header = encode_payload(&(vote, &meta, &data.checkpoint));
    let own = machine
        .members()
        .borrow()
        .seats()
        .get(&dialer.local)
        .map(|it| it.member.peer.clone());
    let header = SnapshotChunk {
        sender_address: own.unwrap_or_default(),
        header: Some(to.frame(dialer, Kind::InstallSnapshot, header)),
        ..SnapshotChunk::default()
    };
    let (tell, held) = oneshot::channel();
    let rest = async move {
        match held.await {
            Ok(held) => stream::iter(chunks(data, held)).left_stream(),
            Err(_) => stream::empty().right_stream(),
        }
    };
    let request = Request::new(stream::iter([header]).chain(stream::once(rest).flatten()));
    let (mut client, _line) = dialer.client_apart(to.node, &to.address());
    let failed = |status: Status| unreachable(&status);
    let opened = unless_silent(client.install_snapshot(request)).await?;
    let mut replies = opened.map_err(failed)?.into_inner();
    let mut tell = Some(tell);
    loop {
        let reply = match unless_silent(replies.message()).await? {
            Ok(reply) => reply,
            Err(status) => {
                if matches!(status.code(), Code::Aborted | Code::DataLoss) {
                    machine.stop_sending(to.node, meta.last_log_id);
                }
                if status.code() == Code::DataLoss {
                    check(machine, name).await;
                }
                return Err(failed(status).into());
            }
        };
        match reply.and_then(|reply| reply.result) {
            Some(Reply::Held(held)) => {
                if let Some(tell) = tell.take() {
                    drop(tell.send(held.bytes));
                }
            }
            Some(Reply::AtWork(_)) => machine.keep_sending(to.node, meta.last_log_id),
            Some(Reply::Answer(Frame {
                format, payload, ..
            })) => {
                machine.has_sent(to.node, meta.last_log_id);
                return Ok(decode_payload(format, &payload).map_err(|e| garbled(&e))?);
            }
            None => return Err(unreachable(&Status::unavailable("it did not answer")).into()),
        }
    }
}
