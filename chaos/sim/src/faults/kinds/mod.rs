//! The kinds of faults that the nemesis can cause.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The power of one node fails for a moment.
    CrashShort,
    /// The power of one node fails for longer than an election takes.
    CrashLong,
    CrashAll,
    CrashBetweenWrites,
    CrashAtSnapshot,
    CrashAtInstall,
    /// The power of a node fails while it is being unsealed or holds the ceremony.
    CrashAtCeremony,
    /// A node shuts down in order, and starts again.
    Stop,
    /// Two nodes do not reach each other, while others reach both.
    PartitionPair,
    /// One node's messages to another node are lost, but not those in the other direction.
    PartitionOneWay,
    PartitionGroups,
    IsolateNode,
    IsolateLeader,
    SlowLink,
    LossyLink,
    /// One node's messages are held in both directions and then arrive all at once, as if the node had paused.
    Pause,
    Reset,
    /// A clock is wrong by up to `Plan::skew_max`.
    ClockSkew,
    /// A clock jumps forwards or backwards, and later back.
    ClockJump,
    /// One clock is wrong by years for a long time.
    ClockFar,
    SlowDisk,
    FullDisk,
    BrokenDisk,
    /// Bytes at rest change.
    Damage,
    FailingHsm,
    /// An HSM's session ends, and its keys are lost.
    LostSession,
    /// An HSM is disconnected for some time.
    UnpluggedHsm,
    TransferLeader,
    Seal,
    /// All connections are narrow, so that a snapshot takes long to arrive.
    NarrowLinks,
    /// While a snapshot arrives, connections are reset or one of the two nodes loses its power.
    BreakTransfer,
    /// Nobody can open a connection to the leader, but it can open connections to all others.
    WallLeader,
    /// What a node has sent on its open connections arrives seconds later. Often, its next process runs by then.
    LateConnections,
    /// No sync of one disk ends for many seconds.
    HangingDisk,
}

impl FaultKind {
    pub const ALL: [Self; 34] = [
        Self::CrashShort,
        Self::CrashLong,
        Self::CrashAll,
        Self::CrashBetweenWrites,
        Self::CrashAtSnapshot,
        Self::CrashAtInstall,
        Self::CrashAtCeremony,
        Self::Stop,
        Self::PartitionPair,
        Self::PartitionOneWay,
        Self::PartitionGroups,
        Self::IsolateNode,
        Self::IsolateLeader,
        Self::SlowLink,
        Self::LossyLink,
        Self::Pause,
        Self::Reset,
        Self::ClockSkew,
        Self::ClockJump,
        Self::ClockFar,
        Self::SlowDisk,
        Self::FullDisk,
        Self::BrokenDisk,
        Self::Damage,
        Self::FailingHsm,
        Self::LostSession,
        Self::UnpluggedHsm,
        Self::TransferLeader,
        Self::Seal,
        Self::NarrowLinks,
        Self::BreakTransfer,
        Self::WallLeader,
        Self::LateConnections,
        Self::HangingDisk,
    ];
}
