//! `ClusterService`.

use super::unary;
use crate::v1::cluster_service_client::ClusterServiceClient;

unary! { ClusterServiceClient<_>:
    /// The status of the node that answers. Choose the node with
    /// [`Client::node`](crate::Client::node).
    cluster_status = status(ClusterStatusRequest) -> NodeStatus;
    /// The nodes of the cluster.
    members = members(MembersRequest) -> MembersResponse;
    /// Gives a new node its id and its join file.
    add_member = add_member(AddMemberRequest) -> AddMemberResponse;
    /// Promotes, demotes or removes members. The leader carries this out as soon as it is safe.
    change_members = change_members(ChangeMembersRequest) -> MembersResponse;
    /// Makes another voter the leader.
    transfer_leader = transfer_leader(TransferLeaderRequest) -> MembersResponse;
    /// Sets recorded time back after the clocks of most nodes were ahead.
    correct_time = correct_time(CorrectTimeRequest) -> CorrectTimeResponse;
    /// The level of the cluster, and the highest level that each node supports.
    level = level(LevelRequest) -> LevelResponse;
    /// Raises the level of the cluster by one.
    raise_level = raise_level(RaiseLevelRequest) -> RaiseLevelResponse;
}
