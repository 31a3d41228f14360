//! `RegionService`.

use super::unary;

unary! { region:
    /// At home, returns the regions. In a region, returns its home.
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
    /// In a region whose home is lost, decides as a custodian that the region keeps home's keyrings.
    take_over = TAKE_OVER(TakeOverRequest) -> Home;
    /// In a region, decides as a custodian that a new or restored home gets the keys that it lacks.
    hand_back = HAND_BACK(HandBackRequest) -> KeptKeysResponse;
    /// In a region, decides as a custodian that the region erases home's keyrings, even if they are the last copy.
    erase_kept_keys = ERASE_KEPT_KEYS(EraseKeptKeysRequest) -> KeptKeysResponse;
}
