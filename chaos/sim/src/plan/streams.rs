//! The streams of random numbers that follow from a seed. Every floor takes its random numbers from here.

use conclave_core::sha256;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

/// A purpose of random numbers. Each purpose has its own stream, so that one more draw for one purpose does not change
/// the others.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Plan,
    /// Which faults happen, and when.
    Nemesis,
    Client(u64),
    /// The custodians who unseal nodes.
    Custodians,
    /// Entropy of a node's operating system and HSM, by node and life.
    Node(u64, u64),
    /// Entropy of a client's operating system.
    ClientEntropy(u64),
    /// The client that checks whether the cluster serves again.
    Prober,
    /// The choice between the kinds of disks.
    Disks,
    /// Which unsynced writes a disk keeps in a power failure.
    Disk,
    /// The thief who speaks in the name of other nodes.
    RoguePeer,
    /// Whether and when nodes are upgraded.
    Upgrades,
    Approvals,
    Logins,
    /// How the members are changed.
    Acts,
    Membership,
    /// When backups are taken.
    Backups,
    /// Whether the cluster is lost at the end, and how it comes back.
    Disaster,
    LentKeys,
    /// The sizes of a home and its regions, and their lease.
    Regions,
    Tenant,
    /// How far the members are apart.
    Distance,
    /// When the sites of a pair exchange their roles.
    Switchovers,
    /// The keys that only these sites have.
    PairKeys,
    /// An optional fault or workload. The number of the stream follows from the name, so it needs no variant here.
    Named(&'static str),
}

pub(crate) fn rng(seed: u64, stream: Stream) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let number = match stream {
        Stream::Plan => 1,
        Stream::Nemesis => 2,
        Stream::Custodians => 3,
        Stream::Disk => 4,
        Stream::Prober => 5,
        Stream::Disks => 6,
        Stream::RoguePeer => 7,
        Stream::Upgrades => 8,
        Stream::Acts => 9,
        Stream::Membership => 10,
        Stream::Backups => 11,
        Stream::Disaster => 12,
        Stream::Approvals => 13,
        Stream::Logins => 14,
        Stream::LentKeys => 15,
        Stream::Regions => 16,
        Stream::Tenant => 17,
        Stream::Distance => 18,
        Stream::Switchovers => 19,
        Stream::PairKeys => 20,
        Stream::Client(client) => 1_000 + client,
        Stream::ClientEntropy(client) => 2_000 + client,
        Stream::Node(node, life) => 10_000 + node * 100_000 + life,
        Stream::Named(name) => {
            let digest = sha256(name.as_bytes());
            let first = digest.first_chunk().expect("32 bytes have 8");
            // The highest bit keeps it apart from all numbers above.
            u64::from_be_bytes(*first) | (1 << 63)
        }
    };
    rng.set_stream(number);
    rng
}
