//! [`Difference`]: one way in which a key in a cloud is not as people want it.

use super::observed::{ObservedKey, RemoteState};
use super::wanted::Wanted;
use crate::codec;
use crate::ids::VersionNumber;
use crate::lifecycle::KeyState;
use crate::names::KeyName;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    Waiting,
    Failed(String),
    NotApproved,
    HomeState(KeyState),
    HomeVersionState(VersionNumber, KeyState),
    OrderLost,
    Behind(VersionNumber),
    State(RemoteState, Wanted),
    VersionState(VersionNumber, RemoteState, Wanted),
    NameLost,
    MarkLost,
    ForeignVersion(String),
    OtherCurrent(VersionNumber),
    Expires,
    Rotates,
    /// For a key that is no copy.
    Unwanted,
}

/// Generates the tag that marks a copy in a cloud.
/// The first half is the same for all copies of a target. The second half is random, so that nobody can prepare a key with it.
pub(super) fn draw_mark(target: &KeyName, seed: &[u8; 32]) -> String {
    let half = |digest: [u8; 16]| hex::encode(digest.split_at(8).0);
    half(codec::digest(target)) + &half(codec::digest(&("copy", seed)))
}

impl Difference {
    /// For a key that is no copy.
    pub fn of_other(target: &KeyName, seen: &ObservedKey) -> Option<Self> {
        let ours = draw_mark(target, &[0; 32]);
        (seen.mark.get(..16) == ours.get(..16) && !seen.state.meets(Wanted::Deleted))
            .then_some(Self::Unwanted)
    }

    /// Stable: programs depend on it.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Waiting => "WAITING",
            Self::Failed(_) => "FAILED",
            Self::NotApproved => "NOT_APPROVED",
            Self::OrderLost => "ORDER_LOST",
            Self::HomeState(_) | Self::HomeVersionState(..) => "ORIGINAL_STATE",
            Self::Behind(_) => "BEHIND",
            Self::State(..) => "STATE",
            Self::VersionState(..) => "VERSION_STATE",
            Self::NameLost => "NAME_LOST",
            Self::MarkLost => "TAG_LOST",
            Self::ForeignVersion(_) => "FOREIGN_VERSION",
            Self::OtherCurrent(_) => "OTHER_CURRENT",
            Self::Expires => "EXPIRES",
            Self::Rotates => "ROTATES",
            Self::Unwanted => "UNWANTED",
        }
    }

    /// Whether the same order, given again, removes the difference.
    pub fn is_mended_by_order(&self) -> bool {
        matches!(
            self,
            Self::NotApproved
                | Self::State(..)
                | Self::VersionState(..)
                | Self::NameLost
                | Self::OtherCurrent(_)
        )
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waiting => f.write_str("the copy waits for the bridge"),
            Self::Failed(problem) => write!(f, "the bridge has failed: {problem}"),
            Self::NotApproved => f.write_str("the copy gets no new versions, because the target has changed"),
            Self::HomeState(state) => write!(f, "the original is {state}, and nobody has retired the copy"),
            Self::OrderLost => f.write_str("a restore has lost the last order for this copy: repeat the push or the retirement"),
Self::HomeVersionState(number, state) => write!(f, "version {number} of the original is {state}, and the cloud can still use it"),
            Self::Behind(number) => write!(f, "the copy lacks version {number}, and cannot get it"),
            Self::State(state, wanted) => write!(f, "the copy is {}, but its wanted state is {}", state.as_str(), wanted.as_str()),
            Self::VersionState(number, state, wanted) => write!(f, "version {number} is {}, but its wanted state is {}", state.as_str(), wanted.as_str()),
            Self::NameLost => f.write_str("the copy has lost its alias"),
            Self::MarkLost => f.write_str("the copy has lost its tag"),
            Self::ForeignVersion(id) => write!(f, "the copy has a version that did not come from the original, with the id {id} in the cloud"),
            Self::OtherCurrent(number) => write!(f, "the cloud does not protect new data with version {number}"),
            Self::Expires => f.write_str("somebody has given the copy an expiry date"),
            Self::Rotates => f.write_str("somebody has told the cloud to rotate the copy"),
            Self::Unwanted => f.write_str("the key has the tag of this target, but the cluster does not know it as a copy"),
        }
    }
}
