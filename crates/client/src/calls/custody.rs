//! `CustodyService`. Joining, the ceremony, confirming and handovers concern the cluster. All other calls concern the
//! node that answers: choose this node with [`Client::node`](crate::Client::node).

use super::unary;

unary! { custody:
    /// Registers the caller, so that a ceremony can name the caller as a custodian.
    custody_join = JOIN(JoinRequest) -> JoinResponse;
    /// Makes the root key, splits it among custodians who have joined, and returns their encrypted shares.
    /// This can be repeated until all custodians have confirmed.
    custody_init = INIT(InitRequest) -> InitResponse;
    /// Proves that the caller can read their share. No key can be created before all custodians
    /// have done so.
    custody_confirm = CONFIRM(ConfirmRequest) -> ConfirmResponse;
    /// Submits the caller's share to a sealed node.
    submit_share = SUBMIT_SHARE(SubmitShareRequest) -> SubmitShareResponse;
    /// Makes a node forget the shares submitted to it so far.
    cancel_unseal = CANCEL(CancelRequest) -> CancelResponse;
    /// Seals a node: removes the KEKs from its HSM.
    seal = SEAL(SealRequest) -> SealResponse;
    /// A node's seal, and the custody of the cluster.
    custody_status = STATUS(CustodyStatusRequest) -> CustodyStatus;
    /// Proposes other custodians, another root key or another software KEK.
    propose_handover = PROPOSE_HANDOVER(ProposeHandoverRequest) -> CustodyStatus;
    /// Gives up a handover that has not taken effect.
    abandon_handover = ABANDON_HANDOVER(AbandonHandoverRequest) -> CustodyStatus;
    /// Records the caller's word that their old share is destroyed.
    discard_share = DISCARD_SHARE(DiscardShareRequest) -> CustodyStatus;
    /// Records that a custodian has left, or has lost their share.
    declare_lost = DECLARE_LOST(DeclareLostRequest) -> CustodyStatus;
}
