//! Connects the peer port to the replica that runs now.

use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_proto::peer::v1::peer_service_server::PeerService;
use conclave_proto::peer::v1::{
    ClockReply, ClockRequest, DigestReply, DigestRequest, Frame, ProposeReply, ProposeRequest,
    ReadIndexReply, ReadIndexRequest, SnapshotChunk, SnapshotReply, TilesReply, TilesRequest,
};
use std::pin::Pin;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub(crate) struct PeerGate(pub(crate) Arc<NodeContext>);

impl PeerGate {
    /// Without a replica, the node answers its peers `UNAVAILABLE`. The peer port outlives the replica of a node that stops.
    fn replica(&self) -> Result<conclave_raft::Replica, Status> {
        self.0.replica.get().map_err(|error| {
            let stops = *self.0.stopping.borrow();
            if stops { ServiceError::Stopping } else { error }.into()
        })
    }
}

type Replies<T> = Pin<Box<dyn futures::Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl PeerService for PeerGate {
    async fn call(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.replica()?.peer_api().call(request).await
    }

    type InstallSnapshotStream = Replies<SnapshotReply>;

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Replies<SnapshotReply>>, Status> {
        self.replica()?.peer_api().install_snapshot(request).await
    }

    type AppendStream = Replies<Frame>;

    async fn append(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Replies<Frame>>, Status> {
        self.replica()?.peer_api().append(request).await
    }

    type ProposeStream = Replies<ProposeReply>;

    async fn propose(
        &self,
        request: Request<Streaming<ProposeRequest>>,
    ) -> Result<Response<Replies<ProposeReply>>, Status> {
        self.replica()?.peer_api().propose(request).await
    }

    async fn clock(&self, request: Request<ClockRequest>) -> Result<Response<ClockReply>, Status> {
        let mut reply = self.replica()?.peer_api().clock(request).await?;
        if !reply.get_ref().caller_is_removed {
            reply.get_mut().condition = Some(self.0.telemetry.pulse.condition());
        }
        Ok(reply)
    }

    async fn digest(
        &self,
        request: Request<DigestRequest>,
    ) -> Result<Response<DigestReply>, Status> {
        self.replica()?.peer_api().digest(request).await
    }

    type TilesStream = Replies<TilesReply>;

    async fn tiles(
        &self,
        request: Request<TilesRequest>,
    ) -> Result<Response<Self::TilesStream>, Status> {
        self.replica()?.peer_api().tiles(request).await
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexReply>, Status> {
        self.replica()?.peer_api().read_index(request).await
    }
}
