//! Another node, as the calls to it see it, and the errors of these calls.

use super::append_stream::AppendStream;
use super::{Spares, quote};
use crate::codec::{DecodeError, FORMAT};
use crate::dialer::Dialer;
use crate::machine::StateMachine;
use crate::roster::Roster;
use crate::types::Types;
use crate::validation::Validator;
use conclave_core::NodeId;
use conclave_proto::peer::v1::{Frame, Kind};
use openraft::AnyError;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

#[derive(Clone)]
pub(crate) struct Peer {
    pub(super) dialer: Arc<Dialer>,
    pub(super) machine: StateMachine,
    pub(super) validator: Arc<Validator>,
    pub(super) spares: Arc<Spares>,
    pub(super) to: Destination,
    /// Only for heartbeats: the stream of the last one. Each read that must be current costs a heartbeat, and a new stream would
    /// double that cost.
    pub(super) last_stream: Option<Arc<Mutex<Option<AppendStream>>>>,
}

#[derive(Clone)]
pub(super) struct Destination {
    pub(super) node: NodeId,
    pub(super) roster: Arc<Roster>,
    /// The address in Raft's log, which may know a member that the state does not know yet.
    pub(super) logged: String,
}

impl Destination {
    pub(super) fn address(&self) -> String {
        let known = self.roster.address(self.node);
        known.unwrap_or_else(|| self.logged.clone())
    }

    pub(super) fn frame(&self, dialer: &Dialer, kind: Kind, payload: Vec<u8>) -> Frame {
        Frame {
            format: u32::from(FORMAT),
            cluster_id: dialer.cluster.as_bytes().to_vec().into(),
            target: self.node.0,
            source: dialer.local.0,
            kind: kind.into(),
            payload: payload.into(),
        }
    }
}

pub(super) type Rpc<T> = Result<T, RPCError<Types>>;

/// The node does not answer, or refuses us. openraft pauses before it tries again.
pub(super) fn unreachable(status: &Status) -> Unreachable<Types> {
    let error = AnyError::error(format!("{:?}: {}", status.code(), quote(status.message())));
    Unreachable::new(&error)
}

/// The answer came too late. openraft tries again at once, because it has already waited.
pub(super) fn late(within: Duration) -> NetworkError<Types> {
    let error = AnyError::error(format!("no answer within {} ms", within.as_millis()));
    NetworkError::new(&error)
}

pub(super) fn garbled(error: &DecodeError) -> Unreachable<Types> {
    Unreachable::new(&AnyError::error(format!(
        "an answer that cannot be read: {error}"
    )))
}
