//! `RegionService`.

use super::unary;
use crate::v1::region_service_client::RegionServiceClient;

unary! { RegionServiceClient<_>:
    /// At home, returns the regions. In a region, returns its home.
    get_regions = get_regions(GetRegionsRequest) -> GetRegionsResponse;
    /// Makes the cluster a region, and returns the offer for its home.
    follow_home = follow_home(FollowHomeRequest) -> Home;
    /// At home, proposes a region to the custodians.
    add_region = add_region(AddRegionRequest) -> Region;
    /// At home, approves a region as a custodian.
    approve_region = approve_region(ApproveRegionRequest) -> Region;
    /// At home, gives a region the keys and the rules of a keyring, or changes their lease.
    share_keyring = share_keyring(ShareKeyringRequest) -> Region;
    /// At home, takes a keyring away from a region.
    unshare_keyring = unshare_keyring(UnshareKeyringRequest) -> UnshareKeyringResponse;
    /// At home, takes all keyrings away from a region, and ends its link.
    remove_region = remove_region(RemoveRegionRequest) -> RemoveRegionResponse;
    /// In a region, erases home's keyrings.
    leave_home = leave_home(LeaveHomeRequest) -> LeaveHomeResponse;
    /// In a region whose home is lost, decides as a custodian that the region keeps home's keyrings.
    take_over = take_over(TakeOverRequest) -> Home;
}
