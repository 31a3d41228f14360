//! `RegionService`.

use super::unary;

unary! { region:
    /// At home, returns the regions. In a region, returns its home. Also returns the pair, if there is one.
    get_regions = GET_REGIONS(GetRegionsRequest) -> GetRegionsResponse;
    /// Makes the cluster a region, and returns the offer for its home.
    follow_home = FOLLOW_HOME(FollowHomeRequest) -> Home;
    /// At home, proposes a region to the custodians.
    add_region = ADD_REGION(AddRegionRequest) -> Region;
    /// At home, approves a region as a custodian.
    approve_region = APPROVE_REGION(ApproveRegionRequest) -> Region;
    /// At home, gives a region the keys and the rules of a keyring, or changes their lease.
    share_keyring = SHARE_KEYRING(ShareKeyringRequest) -> Region;
    /// At home, takes a keyring away from a region.
    unshare_keyring = UNSHARE_KEYRING(UnshareKeyringRequest) -> UnshareKeyringResponse;
    /// At home, takes all keyrings away from a region, and ends its link.
    remove_region = REMOVE_REGION(RemoveRegionRequest) -> RemoveRegionResponse;
    /// In a region, erases home's keyrings.
    leave_home = LEAVE_HOME(LeaveHomeRequest) -> LeaveHomeResponse;
    /// In a region whose home is lost, decides as a custodian that the region keeps home's keyrings. In a fenced cluster, takes them back.
    take_over = TAKE_OVER(TakeOverRequest) -> Home;
    /// In a region, decides as a custodian that a new or restored home gets the keys that it lacks.
    hand_back = HAND_BACK(HandBackRequest) -> KeptKeysResponse;
    /// In a region, decides as a custodian that the region erases home's keyrings, even if they are the last copy.
    erase_kept_keys = ERASE_KEPT_KEYS(EraseKeptKeysRequest) -> KeptKeysResponse;
    /// In a region, proposes to form a pair with its home. After a takeover, proposes that the old home becomes the standby.
    propose_pair = PROPOSE_PAIR(ProposePairRequest) -> Pair;
    /// In either site, approves the proposed pair as a custodian.
    approve_pair = APPROVE_PAIR(ApprovePairRequest) -> Pair;
    /// At the home of a pair, makes the standby home. Returns when the new home has answered.
    switch_over = SWITCH_OVER(SwitchOverRequest) -> Pair;
}
