//! Refusals about a pair of sites.

use crate::ids::ClusterId;
use crate::limits::RULES_PER_CHANGE_MAX;
use crate::names::{KeyName, KeyringName, RegionName};
use serde::{Deserialize, Serialize};
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum PairRefusal {
    #[error(
        "no pair is proposed and no merge, or the proposal has ended: see `conclave region status`. Sites that are no pair yet need `conclave region pair`"
    )]
    NoProposal,
    #[error("the other site has not answered the proposal: `conclave region status` says why")]
    NoAnswer,
    #[error(
        "the other site has another fingerprint: get it from `conclave region status` in that site, not in this one"
    )]
    OtherFingerprint,
    #[error(
        "the region has more than {RULES_PER_CHANGE_MAX} rules on * that home lacks: add some of them at home, or remove them here"
    )]
    TooManyRules,
    #[error(
        "the other site still accepts the callers of cluster {0}, and a pair has two sites: there, end that pair, and run `conclave region leave {0}`"
    )]
    KnowsAnother(ClusterId),
    #[error(
        "region {0} has proposed a pair first: wait a day until its proposal ends, or remove it"
    )]
    Rival(RegionName),
    #[error(
        "a region has the name {0} already, so no site can have it: pair with another `--other-name`, or remove that region"
    )]
    NameTaken(RegionName),
    #[error(
        "the former home still shares keyring {1} with region {0}, and a standby has no regions: there, run `conclave region remove {0}`"
    )]
    StillShares(RegionName, KeyringName),
    #[error(
        "another site has taken over from this cluster: the custodians of both run `conclave region merge`. If the sites are no pair yet, first run `conclave region pair` there (manual: A lost home)"
    )]
    Fenced,
    #[error(
        "this cluster has no standby: pair it with a region first. After a takeover, the custodians first run `conclave region merge` (manual: Switch over)"
    )]
    NoStandby,
    #[error("the sites of this pair are {0} and {1}: name one of them")]
    OtherSite(RegionName, RegionName),
    #[error(
        "region {0} is not linked, or has not erased a keyring that it has lost: approve it, wait for it, or remove it with `--force`"
    )]
    Unsettled(RegionName),
    #[error(
        "site {0} lacks keyring {1}, which another region has: run `conclave region share {1} {0}`"
    )]
    LacksKeyring(RegionName, KeyringName),
    #[error(
        "only this site knows the copies at cloud target {0}, so its keyring cannot move: remove the target, or unshare the keyring"
    )]
    CloudTarget(KeyName),
    #[error(
        "region {0} has not caught up in time, so this site stays home: see `conclave region status`, run `conclave region wait`, and try again"
    )]
    Lags(RegionName),
    #[error(
        "this site has stepped down, and the other has not answered as home yet, so these keys may be the last copy: repair the link, or take over"
    )]
    SteppedDown,
    #[error(
        "this site is the home of a pair, and follows nobody: to end the pair, first run `conclave region remove {0}`"
    )]
    HasStandby(RegionName),
    #[error(
        "site {0} has no keyring of this site: run `conclave region share KEYRING {0}` for each"
    )]
    NoKeyring(RegionName),
    #[error(
        "site {0} has refused keyring {1}, because it has keys or rules under this name: remove the rules there, and run `conclave region share {1} {0}`. If it has keys there, run `conclave region unshare {1} {0}`"
    )]
    HasRefused(RegionName, KeyringName),
    #[error("this cluster waits for no other site, so there is nothing to give up")]
    NoSplit,
    #[error(
        "this site cannot count the uses and data keys of {0}, which has not returned: wait for the merge, have the custodians run `conclave region give-up`, or use `--force`"
    )]
    InSplit(String),
    #[error(
        "this site is home, and has not heard of a newer one: see `conclave region status` in both sites"
    )]
    IsHome,
    #[error(
        "a switchover would end the wait for {0}, which has not returned: link it to this site, or have the custodians run `conclave region give-up`"
    )]
    AwaitsSites(String),
    #[error(
        "this region is fetching its keys again, and has none yet: take over in the other site of the pair, or restore a backup"
    )]
    BetweenCopies,
}
