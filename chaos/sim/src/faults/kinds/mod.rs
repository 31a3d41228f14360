//! The list of faults. Each is a file in this folder, with a type that implements [`Fault`] and `Default`.

use super::Fault;

pub(super) struct Kind {
    /// That of the type. Traces and reports have it.
    pub(super) name: &'static str,
    pub(super) new: fn() -> Box<dyn Fault>,
}

/// Declares the modules of the faults, and lists them in `POOL` and `OPTIONAL`.
macro_rules! faults {
    (
        pool: [$($file:ident::$fault:ident,)*]
        optional: [$($(#[$when:meta])* $own_file:ident::$own:ident,)*]
    ) => {
        $(mod $file;)*
        $($(#[$when])* mod $own_file;)*

        pub(super) const POOL: &[Kind] = &[
            $(Kind { name: stringify!($fault), new: || Box::<$file::$fault>::default() },)*
        ];
        pub(super) const OPTIONAL: &[Kind] = &[
            $($(#[$when])* Kind { name: stringify!($own), new: || Box::<$own_file::$own>::default() },)*
        ];
    };
}

faults! {
    // The plan shuffles these, and they share one schedule. Another line or another order here changes every seed.
    pool: [
        crash_short::CrashShort,
        crash_long::CrashLong,
        crash_all::CrashAll,
        crash_between_writes::CrashBetweenWrites,
        crash_at_snapshot::CrashAtSnapshot,
        crash_at_install::CrashAtInstall,
        crash_at_ceremony::CrashAtCeremony,
        stop::Stop,
        partition_pair::PartitionPair,
        partition_one_way::PartitionOneWay,
        partition_groups::PartitionGroups,
        isolate_node::IsolateNode,
        isolate_leader::IsolateLeader,
        slow_link::SlowLink,
        lossy_link::LossyLink,
        pause::Pause,
        reset::Reset,
        clock_skew::ClockSkew,
        clock_jump::ClockJump,
        clock_far::ClockFar,
        slow_disk::SlowDisk,
        full_disk::FullDisk,
        broken_disk::BrokenDisk,
        damage::Damage,
        failing_hsm::FailingHsm,
        lost_session::LostSession,
        unplugged_hsm::UnpluggedHsm,
        transfer_leader::TransferLeader,
        seal::Seal,
        narrow_links::NarrowLinks,
        break_transfer::BreakTransfer,
        wall_leader::WallLeader,
        late_connections::LateConnections,
        hanging_disk::HangingDisk,
    ]
    // Add a new fault here. It gets a stream and a schedule of its own, and a third of the seeds. The other seeds replay as before.
    optional: [
        #[cfg(test)] slow_storage::SlowStorage,
    ]
}

const _: () = assert!(
    POOL.len() == 34,
    "this changes every seed: put a new fault under `optional`"
);
