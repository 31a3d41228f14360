//! All limits of this crate.

use std::time::Duration;

pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
pub const COMMAND_BYTES_MAX: usize = 2 << 20;
/// Reading entries for one append call stops after this many bytes.
pub const APPEND_BYTES: usize = 256 << 10;
pub const APPEND_ENTRIES_MAX: u64 = 1024;
/// Newest log entries kept in memory.
pub const RECENT_ENTRIES_MAX: usize = 8192;
pub const RECENT_BYTES_MAX: usize = 8 << 20;
/// The part of the log that is kept is divided into this many pieces. Only whole pieces are purged.
pub const KEPT_LOG_PARTS: u64 = 16;
/// While followers catch up, the log may grow to this many times its usual size.
pub const KEPT_LOG_GROWTH_MAX: u64 = 32;
/// A snapshot is taken after this many bytes of the log at the latest, or after as many bytes as are kept, if that is more.
pub const SNAPSHOT_EVERY_BYTES_MIN: u64 = 16 << 20;
/// Nodes take their snapshots earlier than configured, by fewer steps than this. A step is 1/[`SNAPSHOT_STEP_PARTS`] of the interval.
pub const SNAPSHOT_STEPS: u64 = 5;
pub const SNAPSHOT_STEP_PARTS: u64 = 24;
pub const PURGE_EVERY: Duration = Duration::from_secs(1);
/// Rows read at a time when the state is loaded.
pub const SCAN_ROWS: usize = 1024;
/// A row of the audit log ends after this many bytes. Forgetting one record writes its whole row again.
pub const RUN_BYTES: usize = 8 << 10;
/// Rows of the audit log read at a time.
pub const RUNS_AT_ONCE: usize = 8;

/// Limit for each follower.
pub const APPENDS_IN_FLIGHT_MAX: usize = 64;
/// A follower can catch up if its link carries this many bytes in a millisecond, and more than the cluster writes.
pub const LINK_BYTES_PER_MS_MIN: u64 = 100;
/// Bytes on their way on one stream of a peer connection. The server of the peer port uses this. Heartbeats and pings wait behind
/// these bytes. Even on the slowest link, pings wait no longer than [`KEEP_ALIVE_TIMEOUT`].
pub const PEER_WINDOW_BYTES: u32 = 128 << 10;
/// The most tasks that a peer connection may run besides those of its open calls. The connection needs a few itself. Above this
/// limit, the node opens a new connection.
pub const LINE_SPARE_TASKS_MAX: usize = 16;
/// After this time without an append, a leader closes its stream to the follower. So an idle stream needs no pings.
pub const STREAM_IDLE_MAX: Duration = Duration::from_secs(2);
/// How long the news of a commit waits for entries that can carry it, if the follower has callers.
pub const COMMIT_NEWS_HELD_MAX: Duration = Duration::from_millis(2);

/// How long entries for a spare follower wait for more. If another follower stalls, one commit takes this much longer. A follower
/// without callers waits as long for the news of a commit.
pub const ENTRIES_HELD_MAX: Duration = Duration::from_millis(10);
/// Entries with this many bytes wait no longer.
pub const HELD_BYTES_MAX: usize = 64 << 10;
/// A follower is not spare for this long after it has proposed a command or asked for a read index.
pub const CALLERS_REMEMBERED: Duration = Duration::from_secs(1);

pub const SNAPSHOT_CHUNK_BYTES: usize = 64 << 10;
/// Snapshots that a node keeps, besides the one that it sends.
pub const SNAPSHOTS_KEPT: usize = 2;
/// The transfer of a snapshot ends when one side has heard nothing for this time. Each message is answered, so a link must
/// carry at least one message in this time.
pub const SNAPSHOT_SILENCE_MAX: Duration = Duration::from_secs(5);
/// How often a node reports while it installs a snapshot.
pub const SNAPSHOT_NEWS_EVERY: Duration = Duration::from_secs(1);
/// When a follower stops receiving a snapshot, the leader keeps the snapshot and the log after it for this time.
pub const SNAPSHOT_RESUMED_WITHIN: Duration = Duration::from_secs(120);
/// How long a follower may take to apply all committed entries before it installs a snapshot.
pub const SNAPSHOT_QUIESCE_MAX: Duration = Duration::from_secs(5);

/// Limit for each stream to the leader.
pub const PROPOSALS_IN_FLIGHT_MAX: usize = 1024;
/// The limits that wait for another member are for heartbeats up to this. Longer heartbeats stretch them, by at most [`STRETCH_MAX`].
pub const NEAR_HEARTBEAT_MS: u32 = 200;
pub const STRETCH_MAX: u32 = 5;
/// For DNS, TCP and TLS: two round trips, and a signature of each node's HSM.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a follower waits to hear that its leader's port is closed.
pub const REFUSAL_MAX: Duration = Duration::from_millis(500);
/// How long opening a stream to the leader may take.
pub const STREAM_OPEN_MAX: Duration = Duration::from_secs(1);
/// An HTTP/2 ping goes out after this much silence.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection whose ping is not answered in this time is closed.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The leader waits at least this long for the answer to an append, because the follower or its disk may be slow.
pub const APPEND_PATIENCE: Duration = Duration::from_secs(1);
/// After this time without an answer, a node asks again for the leader's read index.
pub const READ_INDEX_MAX: Duration = Duration::from_secs(1);
/// Pauses after which an unreachable peer is tried again; the last one repeats.
pub const BACKOFF: [Duration; 4] = [
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(300),
];
/// After this many heartbeats without a word from its leader, a follower tries whether the leader's port is closed.
pub const SILENT_HEARTBEATS: f32 = 1.5;
/// While that port is closed, a follower asks for pre-votes this often: the others may notice it a little later.
pub const VACANCY_PAUSE: Duration = Duration::from_millis(50);
/// A leader without a quorum is quiet for this many leases, and then sends for as long, in turns. One lease passes until its followers
/// may vote, and one until the follower with the newest log stands. The third is for the election itself.
pub const QUIET_LEASES: u64 = 3;
/// How often the status is published while only the positions in the log change.
pub const STATUS_PAUSE: Duration = Duration::from_millis(20);
/// Pause before a proposal or a read looks for the leader again.
pub const LEADER_PAUSE: Duration = Duration::from_millis(20);
/// Longest deadline that a peer may set for a proposal.
pub const PROPOSAL_DEADLINE_MAX: Duration = Duration::from_secs(120);
/// Our own errors quote at most this many bytes of a peer's text.
pub const PEER_TEXT_BYTES_MAX: usize = 256;
/// Time between two log lines about refused messages of other nodes.
pub const DOUBT_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A cluster commits fewer entries than this in a millisecond.
pub const ENTRIES_PER_MS_MAX: u64 = 1_000;
/// How long an erasure waits for the snapshot that it needs, before it must be tried again.
pub const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(60);
/// How often an erasure asks for that snapshot while it waits.
pub const SNAPSHOT_ASKED_EVERY: Duration = Duration::from_secs(1);
/// If a leader cannot purge its log in this time, it hands over leadership.
pub const PURGE_PATIENCE: Duration = Duration::from_secs(3);
/// How many digests of its state a node remembers, for nodes that compare theirs.
pub const DIGESTS_KEPT: usize = 16;
/// How long the command may take that makes all nodes take a digest of their states.
pub const COMPARISON_MAX: Duration = Duration::from_secs(10);
/// How long a node may take to answer with the digest of its state.
pub const DIGEST_ANSWER_MAX: Duration = Duration::from_secs(5);
/// First pause before a node compares its state again. The pause doubles each time.
pub const COMPARISON_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest pause while this node has no new digest to compare.
pub const COMPARISON_PAUSE_MAX: Duration = Duration::from_secs(3);
/// Longest pause after a comparison to which too few nodes answered.
pub const COMPARISON_REST_MAX: Duration = Duration::from_secs(15);
/// A clock is wrong if it differs from the clocks of most nodes by more than this.
pub const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(5);
/// How often a node asks the others for their time.
pub const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node asks until enough of the others have answered once.
pub const CLOCK_INTERVAL_FIRST: Duration = Duration::from_millis(100);
/// How long another node may take to tell its time. The answer can be wrong by half of this time.
pub const CLOCK_ANSWER_MAX: Duration = Duration::from_millis(500);
/// How often a leader looks whether the members must change.
pub const RECONCILER_INTERVAL: Duration = Duration::from_millis(100);
/// A node has caught up if it has the entries that the leader had applied this many checks ago.
pub const CAUGHT_UP_LOOKS: usize = 10;
/// A leader hands leadership on if for this long no majority of the voters both answers it and can call it.
pub const UNREACHABLE_MAX: Duration = Duration::from_secs(3);
/// A node counts for the majority of new voters if the leader has heard from it within this time.
pub const HEARD_WITHIN: Duration = Duration::from_secs(1);
/// How long a leader waits for one step of a change of the members, before it looks again.
pub const MEMBERS_STEP_MAX: Duration = Duration::from_secs(5);
/// A leaving member gets the log for this time after it has lost its vote. So it can finish its calls, and record that it is sealed.
pub const FAREWELL: Duration = Duration::from_secs(2);
/// How long a new node waits for the answer of one member to its claim.
pub const CLAIM_MAX: Duration = Duration::from_secs(3);
pub const CLAIM_PAUSE: Duration = Duration::from_millis(200);

/// A tile of uses has about 60 KiB. No leaf has 64 KiB.
pub const TILE_BYTES_MAX: u64 = 16 << 20;
/// A node remembers the keyrings of so many tiles that are not indexed yet. It reads the other tiles again.
pub const UNINDEXED_TILES_MAX: usize = 1024;
pub const TILE_PIECE_BYTES: usize = 16 << 10;
/// How often a node checks the next segment of its audit log.
pub const SCRUB_EVERY: Duration = Duration::from_secs(60);
/// The shortest pause between two such checks, also while segments are damaged.
pub const SCRUB_PAUSE: Duration = Duration::from_millis(200);
/// Files of the archive that a node reads at the same time, while it checks a segment.
pub const ARCHIVE_TILES_AT_ONCE: usize = 16;
/// A piece of a backup takes no more rows of the state once it has this many bytes.
pub const EXPORT_PIECE_BYTES: usize = 128 << 10;
