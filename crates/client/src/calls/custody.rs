//! `CustodyService`. Joining, the ceremony, confirming and handovers concern the cluster. All other calls concern the
//! node that answers: choose this node with [`Client::node`](crate::Client::node).

use super::unary;
use crate::v1::custody_service_client::CustodyServiceClient;

unary! { CustodyServiceClient<_>:
    /// Registers the caller, so that a ceremony can name the caller as a custodian.
    custody_join = join(JoinRequest) -> JoinResponse;
    /// Makes the root key, splits it among custodians who have joined, and returns their encrypted shares.
    /// This can be repeated until all custodians have confirmed.
    custody_init = init(InitRequest) -> InitResponse;
    /// Proves that the caller can read their share. No key can be created before all custodians
    /// have done so.
    custody_confirm = confirm(ConfirmRequest) -> ConfirmResponse;
    /// Submits the caller's share to a sealed node.
    submit_share = submit_share(SubmitShareRequest) -> SubmitShareResponse;
    /// Makes a node forget the shares submitted to it so far.
    cancel_unseal = cancel(CancelRequest) -> CancelResponse;
    /// Seals a node: removes the KEKs from its HSM.
    seal = seal(SealRequest) -> SealResponse;
    /// A node's seal, and the custody of the cluster.
    custody_status = status(CustodyStatusRequest) -> CustodyStatus;
    /// Proposes other custodians, another root key or another software KEK.
    propose_handover = propose_handover(ProposeHandoverRequest) -> CustodyStatus;
    /// Gives up a handover that has not taken effect.
    abandon_handover = abandon_handover(AbandonHandoverRequest) -> CustodyStatus;
    /// Records the caller's word that their old share is destroyed.
    discard_share = discard_share(DiscardShareRequest) -> CustodyStatus;
    /// Records that a custodian has left, or has lost their share.
    declare_lost = declare_lost(DeclareLostRequest) -> CustodyStatus;
}
