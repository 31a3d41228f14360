//! The changes of members that a plan can have. The workload `membership` carries them out.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// Replaces a damaged voter, or else the oldest one.
    Replace,
    ReplaceByTiebreaker,
    /// Begins a replacement, and removes the new node again soon.
    Regret,
    AddLearner,
    /// Adds one voter by force.
    AddVoter,
    /// Gives all learners a vote.
    Promote,
    /// Keeps three voters, and turns the others into learners.
    Demote,
    /// Keeps three voters, and removes the others.
    Shrink,
    TransferLeader,
    /// Gives one member, or all at once, another port for the other nodes.
    Move,
}

impl Act {
    pub(crate) fn needs_machine(self) -> bool {
        !matches!(
            self,
            Self::Promote | Self::Demote | Self::Shrink | Self::TransferLeader | Self::Move
        )
    }
}
