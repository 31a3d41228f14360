//! All limits of a node that are fixed. Limits that an operator may change are in [`crate::config`].

use std::time::Duration;

/// Bytes of one plaintext, and of one AAD.
pub const PLAINTEXT_BYTES_MAX: usize = 64 * 1024;
/// Bytes of one plaintext or message from Vault's API. The ciphertext of such a plaintext opens through gRPC too.
pub const LONG_INPUT_BYTES_MAX: usize = conclave_door_vault::limits::INPUT_BYTES_MAX;
pub const OAEP_LABEL_BYTES_MAX: usize = 1_024;
/// Real public keys for an agreement have fewer than a hundred bytes.
pub const PEER_PUBLIC_KEY_BYTES_MAX: usize = 4_096;
/// For requests with many items.
pub const REQUEST_BYTES_MAX: usize = 20 * 1024 * 1024;
/// For any other request: room for a plaintext or ciphertext, two AADs, and two contexts.
pub const SMALL_REQUEST_BYTES_MAX: usize = 4 * PLAINTEXT_BYTES_MAX;
/// For requests with many numbers: room for the numbers of [`PROOFS_MAX`] records.
pub const NUMBERS_BYTES_MAX: usize = 4 * 1024;
/// For a request to forget personal data: 1,000 numbers of ten bytes at most.
pub const FORGET_BYTES_MAX: usize = 16 * 1024;
/// For a report of the bridge. Once decoded, it can take many times as much memory.
pub const REPORT_BYTES_MAX: usize = 48 * 1024;
/// Fields of one request, without the fields of its items: room for the largest batch with the largest context.
pub const FIELDS_MAX: usize = 2 * BATCH_ITEMS_MAX;
/// Fields of all groups of a batch, without the fields of their items. Each pair of a context is one.
pub const GROUP_FIELDS_MAX: usize = 16 * BATCH_ITEMS_MAX;
/// A decoded field takes about this much memory, even if it is empty.
pub const FIELD_BYTES: usize = 128;
/// A request with at most this many bytes, raw or decoded, is read without a turn.
pub const BYTES_IN_PASSING: usize = 8 * 1024;
/// After this many bytes of large requests, all other tasks that are ready have a turn.
pub const READ_AT_ONCE_BYTES: usize = 256 * 1024;
/// Bytes of all requests under way and of all unread answers. For a moment, a request can take three times its length: raw,
/// decoded, and as the answer.
pub const REQUESTS_BYTES_MAX: usize = 128 * 1024 * 1024;
/// An answer up to this size is sent even if its caller has left too much unread: it may say what was changed.
pub const SMALL_ANSWER_BYTES_MAX: usize = 16 * 1024;
/// An answer is sent in pieces of this size.
pub const PIECE_BYTES_MAX: usize = 64 * 1024;
/// How long a request may take to arrive once it has begun.
pub const MESSAGE_TIME_MAX: Duration = Duration::from_secs(30);
/// Bytes that a client may send on a connection before the node reads them.
pub const WINDOW_BYTES: u32 = 256 * 1024;
/// The ciphertexts of a batch are a little longer than its plaintexts.
pub const RESPONSE_BYTES_MAX: usize = REQUEST_BYTES_MAX + 1024 * 1024;
pub const BATCH_ITEMS_MAX: usize = 1_024;
/// Versions that `all_versions` adds to one code. Each is a use with its own audit record.
pub const OTHER_VERSIONS_MAX: usize = 64;
/// For one call.
pub const RANDOM_BYTES_MAX: u32 = 1_024;
pub const DATA_KEY_BYTES: std::ops::RangeInclusive<u32> = 1..=1024;
pub const OWN_DATA_KEY_BYTES_MAX: usize = 33 * 1024;
/// The same before level 3.
pub const SHORT_DATA_KEY_BYTES_MAX: usize = 4_096;
/// Encryptions with random nonces under one key, in Vault's format (NIST SP 800-38D, section 8.3).
pub const RANDOM_NONCES_MAX: u64 = 1 << 32;
/// A node issues or renews one token of a principal in this time, after a burst of [`TOKEN_BURST`].
pub const TOKEN_INTERVAL: Duration = Duration::from_millis(100);
pub const TOKEN_BURST: u32 = 300;
/// For a wrapped key in an import: 512 bytes from RSA, and with KWP a little more than the key.
pub const IMPORTED_BYTES_MAX: usize = 8 * 1024;
pub const IMPORT_LIFE_DEFAULT: Duration = Duration::from_hours(24);
/// How much later than its job an id ends. The job's life begins only when its key is made and committed.
pub const IMPORT_END_MARGIN_MS: u64 = 10 * 60_000;
/// Audit records that one call can prove.
pub const PROOFS_MAX: usize = 100;
/// A page takes no more entries once it has this many bytes. So it can be one entry longer.
pub const PAGE_BYTES_MAX: usize = 256 * 1024;
pub const PAGE_SIZE_MAX: u32 = 1_000;
pub const PAGE_SIZE_DEFAULT: u32 = 100;

pub const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);
pub const DEADLINE_MAX: Duration = Duration::from_secs(60);
/// How long a stream of audit records waits for news before it looks again.
pub const TAIL_POLL: Duration = Duration::from_millis(500);

pub const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// Room for a token that is a little too long, so that it gets its own error.
pub const LOGIN_BYTES_MAX: usize = TOKEN_BYTES_MAX + 4 * 1024;
/// Kubernetes replaces a token after this time at the latest. An older token is refused, whenever it expires.
pub const TOKEN_AGE_MAX: Duration = Duration::from_hours(24);
/// How far an issuer's clock may be ahead of the node's.
pub const TOKEN_AHEAD_MAX: Duration = Duration::from_secs(30);
/// A login's certificate begins this early, for nodes and clients whose clocks are behind.
pub const CERTIFICATE_BACKDATED: Duration = Duration::from_secs(300);
pub const LOGIN_DEADLINE: Duration = Duration::from_secs(5);
/// How often a node verifies a token again because the issuer's rules or keys have changed meanwhile.
pub const LOGIN_TRIES_MAX: usize = 3;
/// Calls of strangers that a node works on: for one IPv4 address or one IPv6 /64 network, and for all together. Others wait.
pub const STRANGERS_EACH: usize = 8;
pub const STRANGERS_MAX: usize = 512;
/// A stranger's call that fails keeps its turn for this long.
pub const STRANGER_PAUSE: Duration = Duration::from_millis(250);
/// Bytes that a client may send on a connection to the web port before the node reads them.
pub const WEB_WINDOW_BYTES: u32 = 64 * 1024;
/// Few, because the calls of strangers wait for their turns.
pub const WEB_CALLS_PER_CONNECTION_MAX: u32 = 16;
/// For each connection with HTTP/1.1. All headers of a request must fit.
pub const HTTP1_BUFFER_BYTES_MAX: usize = 16 * 1024;
/// The wait for the next request's headers. It is longer than the 90 seconds after which most clients close a connection themselves.
pub const HTTP1_IDLE_MAX: Duration = Duration::from_secs(120);
/// A request in JSON has this much room for names and white space, beside its message in base64.
pub const JSON_NAMES_BYTES: usize = 64 * 1024;
/// A door's request counts as this many times its body: the door parses it, and makes calls and an answer from it.
pub const DOOR_MEMORY_FACTOR: usize = 8;
/// A node reserves [`SHORT_BODY_BYTES`] for a body, and then this many times more whenever the bytes that have arrived need it.
pub const BODY_GROWTH_FACTOR: usize = 2;
/// While a body arrives, it counts as this many times its buffer: a buffer that grows is copied, and later the answer takes its place.
pub const ARRIVING_MEMORY_FACTOR: usize = 2;
/// Bytes of one principal's long bodies that doors work on at once. All principals together have twice as many, and others wait for
/// their turn. With [`DOOR_MEMORY_FACTOR`], this bounds the memory beside [`REQUESTS_BYTES_MAX`].
pub const LONG_BODIES_BYTES_EACH: usize = 6 * 1024 * 1024;
/// If a principal holds this much memory, its shorter bodies wait for their turn too. Otherwise they would use up its share before long
/// ones do.
pub const TURNLESS_MEMORY_EACH: usize = REQUESTS_BYTES_MAX / 8;
/// A node discards a refused body up to this length, so that its sender gets the answer. A longer body ends its connection.
pub const DISCARDED_BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a node waits for the next piece of such a body.
pub const DISCARDED_BODY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A node closes a connection of KMIP after so long without a request. Some clients keep theirs, and do not connect again by themselves.
pub const KMIP_IDLE_MAX: Duration = Duration::from_hours(24);
/// For a body that the node must read before it can verify the caller's signature.
pub const UNPROVED_BYTES_MAX: usize = 64 * 1024;
/// Most bodies are shorter. The largest plaintext of AWS KMS fits.
pub const SHORT_BODY_BYTES: usize = 8 * 1024;
/// A signed body that is short, and arrives within this time, needs no stranger's turn.
pub const SHORT_BODY_TIME: Duration = Duration::from_millis(250);
/// How often a node checks that the proofs on a connection still count.
pub const ENDED_LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a node believes a certificate at the web port before it verifies the certificate again.
pub const WEB_CERTIFICATE_BELIEVED: Duration = Duration::from_secs(60);
pub const REFUSED_LOGIN_LOG_INTERVAL: Duration = Duration::from_secs(1);

pub const CALLS_PER_CONNECTION_MAX: u32 = 256;
/// A use counts until its reply is on its way.
pub const SESSION_USES_MAX: usize = 256;
/// Uses of one principal on all sessions. With more, the node reads no further requests.
pub const SESSION_USES_EACH: usize = 1_024;
/// How long a use waits for a place before it is refused. Then another node may do it.
pub const SESSION_TURN_MAX: Duration = Duration::from_secs(2);
/// How long a session waits before it answers `OVERLOADED`. The use keeps its place in the session until then.
pub const OVERLOADED_PAUSE: Duration = Duration::from_millis(500);
/// For all headers of one call. Our clients send a few hundred bytes; the rest is for headers that others add to trace
/// calls.
pub const HEADER_BYTES_MAX: u32 = 4 * 1024;
/// Streams that a client may have reset before the node accepted them.
pub const PENDING_RESETS_MAX: usize = 32;
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Calls that a node works on at the same time. One principal alone gets half of these places, and further calls are
/// refused. At least this many calls may be open.
pub const CALLS_IN_FLIGHT_MAX: usize = 8_192;

/// Batch items of one principal that a node works on at the same time.
pub const BATCH_ITEMS_EACH: usize = 2 * BATCH_ITEMS_MAX;
/// Calls that may wait for each kind of session of the HSM.
pub const HSM_QUEUE_MAX: usize = 1_024;
/// The highest `hsm.sessions`. Each session has a thread.
pub const HSM_SESSIONS_MAX: usize = 64;
/// How often the HSM must refuse the KEKs on its token before the node destroys them.
pub const HSM_REFUSALS_MAX: usize = 3;
/// The lowest `hsm.keys_max`.
pub const HSM_KEYS_MIN: usize = 8;
/// How long a node waits for its HSM before it starts without it.
pub const HSM_START_MAX: Duration = Duration::from_secs(10);

/// Use records in one batch of the use pipeline.
pub const BATCH_RECORDS_MAX: usize = 1_024;
pub const BATCH_BYTES_MAX: usize = 256 * 1024;
pub const BATCHES_IN_FLIGHT_MAX: usize = 4;
/// While another batch is under way, a batch first lets other tasks run, at most this often, because they may add their records.
pub const GATHER_YIELDS_MAX: u32 = 8;
/// Bytes of one principal's records and writes on their way into the log. With more, the principal waits.
pub const LOG_BYTES_EACH: usize = 64 * 1024;
/// A write counts for at least this many bytes, because `apply` takes longer for it than for a use.
pub const WRITE_BYTES_MIN: usize = 16 * 1024;
/// A write that can share an entry counts for less, so that more of them do. Other writes, such as changes of rules, would then hold
/// up other callers for too long.
pub const SHARED_WRITE_BYTES_MIN: usize = 2 * 1024;
/// A write with more bytes than this counts [`LARGE_WEIGHT`] times, because everything behind it waits for it on each node.
pub const LARGE_BYTES: usize = 2 * 1024;
/// See [`LARGE_BYTES`].
pub const LARGE_WEIGHT: usize = 8;
/// A node commits one large report of a bridge in this time, after a burst of [`REPORT_BURST`]. Each changes many rows on every node.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_millis(40);
pub(crate) const REPORT_BURST: u32 = 16;
/// When a nearly full disk has lost no room for this long, all tenants begin again.
pub(crate) const DISK_STEADY_AFTER: Duration = Duration::from_hours(1);
/// Changes that each principal can still make then. A suspension has about 200 bytes.
pub(crate) const EMERGENCY_BYTES: usize = 64 * 1024;
/// On a nearly full disk, a byte of the log counts this many times: it is stored more than once, and the other nodes add theirs.
pub(crate) const DISK_WEIGHT: u64 = 8;
/// Calls whose records wait for a batch. As many new keys may wait.
pub const RECORDS_WAITING_MAX: usize = 16 * 1024;
/// Pause before a command whose answer was lost is proposed again. The pause doubles each time, up to
/// [`PROPOSAL_PAUSE_MAX`].
pub const PROPOSAL_PAUSE_MIN: Duration = Duration::from_millis(10);
pub const PROPOSAL_PAUSE_MAX: Duration = Duration::from_millis(200);
/// How long a batch whose answer was lost is proposed again. After that its callers get `OUTCOME_UNKNOWN`.
pub const BATCH_PATIENCE: Duration = Duration::from_secs(10);
/// A use is decided at most this many times, if the key or the rules change each time.
pub const DECISIONS_MAX: u32 = 64;
/// A write is prepared at most this many times, if the key changes each time.
pub const WRITE_CONFLICTS_MAX: u32 = 16;
/// Within this time, a principal's refusals for the same reason share an audit record.
pub const REFUSAL_WINDOW: Duration = Duration::from_secs(1);
/// The first refusals of a principal within [`REFUSAL_WINDOW`] get their own records, and are answered at once.
pub const REFUSALS_ALONE_MAX: usize = 8;
/// Principals with refusals within [`REFUSAL_WINDOW`]; others get `OVERLOADED`.
pub const REFUSED_PRINCIPALS_MAX: usize = 4_096;
/// One principal alone gets half of these places.
pub const REFUSALS_WAITING_MAX: usize = 8_192;

/// How often a leader checks whether it must form the cluster.
pub const FORM_INTERVAL: Duration = Duration::from_millis(50);
/// How often the leader checks whether something is due.
pub const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the leader looks for destroyed keys that can leave the memory.
pub(crate) const EVICTION_INTERVAL: Duration = Duration::from_secs(10);
/// Keys that one batch creates at the same time, so that they share log entries.
pub(crate) const FIRST_USES_AT_ONCE: usize = 128;
/// Due keys that are rotated before a pause of [`TICK_INTERVAL`].
pub const ROTATIONS_PER_TURN_MAX: usize = 256;
/// Due keys that are rotated at the same time, and so share an entry.
pub(crate) const ROTATIONS_AT_ONCE_MAX: usize = 16;
/// Due keys that are examined in one turn to find keys to rotate.
pub const ROTATIONS_EXAMINED_MAX: usize = 10_000;
/// How long the material for a rotation may take: others who ask for RSA keys may come first.
pub const MATERIAL_PATIENCE: Duration = Duration::from_secs(30);
/// Time between the request to destroy a key and its destruction.
pub const WAITING_PERIOD_DEFAULT: Duration = Duration::from_hours(30 * 24);
/// How long the record of an erasure may take to commit.
pub const ERASURE_PATIENCE: Duration = Duration::from_secs(5);
/// A node that does not lead makes a rotation once it is overdue for this long.
pub const ROTATION_GRACE: Duration = Duration::from_secs(60);
/// How long a rotation may take to commit.
pub const ROTATION_PATIENCE: Duration = Duration::from_secs(5);
/// Registered data keys that are re-wrapped with one command.
pub const REWRAPS_PER_TURN_MAX: usize = 128;
/// A wrapped data key counts once for each this many bytes, in a command and in `keys.rewraps_per_second`.
pub const REWRAP_UNIT_BYTES: usize = 256;
/// The shortest rest between two commands that re-wrap data keys.
pub const REWRAP_REST_MIN: Duration = Duration::from_millis(10);
/// A node that does not lead re-wraps due data keys if nobody has re-wrapped any for this long.
pub const REWRAP_GRACE: Duration = Duration::from_secs(10);
/// How long a command that re-wraps data keys may take to commit.
pub const REWRAP_PATIENCE: Duration = Duration::from_secs(5);
/// Data keys that do not open are skipped, up to this many.
pub const REWRAPS_FAILED_MAX: usize = 1_024;
pub const KEYS_EXAMINED_PER_PAGE: usize = 10_000;
/// Erasures that are searched for the erasures of one key. Each destruction makes one erasure on each node.
pub const ERASURES_EXAMINED_MAX: usize = 10_000;
pub const DATA_KEYS_SEEN_PER_PAGE: usize = 10_000;
/// How often a node checks whether its HSM still has the KEKs.
pub const HSM_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node whose storage failed checks whether it works again.
pub const STORAGE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node whose storage failed takes no part, at least. Closing the databases can free a little space, which is
/// soon full again; another node should lead meanwhile.
pub const STORAGE_REST: Duration = Duration::from_secs(5);
/// How long before the end of a certificate a node begins to warn.
pub const CERTIFICATE_NOTICE: Duration = Duration::from_hours(30 * 24);
pub const CERTIFICATE_WARNING_INTERVAL: Duration = Duration::from_hours(24);
pub const SHUTDOWN_MAX: Duration = Duration::from_secs(9);
/// How often a node looks whether it is leaving the cluster.
pub const LEAVE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a call waits for the leader that it has asked for.
pub const LEADER_TRANSFER_MAX: Duration = Duration::from_secs(2);
/// Keys that a renewal looks at with one lock on the state.
pub const RENEWAL_KEYS_EXAMINED_MAX: usize = 1_000;
/// The pause after each part of a renewal, so that uses go on.
pub const RENEWAL_REST: Duration = Duration::from_millis(20);
/// Pieces of a backup that a node reads ahead of its caller.
pub const BACKUP_PIECES_AHEAD: usize = 4;
/// A backup ends if its caller reads nothing for this long. A caller may be uploading a segment meanwhile.
pub const BACKUP_SILENCE_MAX: Duration = Duration::from_secs(300);
/// Backups that a node sends at the same time, one for each principal. Each has a copy of the state in memory.
pub const BACKUPS_MAX: usize = 2;
/// A backup job gets the identities of this many sets of shares, the newest first.
pub(crate) const BACKUP_IDENTITY_SETS_MAX: usize = 64;
/// A page of one keyring's audit records ends when the node has read this many records for it.
pub const RECORDS_EXAMINED_PER_PAGE: usize = 5_000;
/// How often a node adds the new audit records to the index of keyrings.
pub const AUDIT_INDEX_INTERVAL: Duration = Duration::from_millis(500);
/// Segments that a node indexes before it pauses.
pub(crate) const AUDIT_INDEX_SEGMENTS_AT_ONCE: usize = 4;
/// Items of KMIP batches that run ahead of their turn on a node. One principal alone gets half of these places.
pub(crate) const KMIP_ITEMS_AHEAD_MAX: usize = 512;
/// Keyrings, principals and methods that have their own series in the metrics. Later ones share one label.
pub const KEYRING_LABELS_MAX: usize = 100;
pub const PRINCIPAL_LABELS_MAX: usize = 500;
pub const METHOD_LABELS_MAX: usize = 200;
/// For this time, scrapes get the same metrics, so that strangers cannot keep a node busy with them.
pub const SCRAPE_PAUSE: Duration = Duration::from_millis(50);
/// Warnings that a node remembers for `conclave debug bundle`.
pub const RECENT_WARNINGS_MAX: usize = 200;
pub const RECENT_WARNING_BYTES_MAX: usize = 1_024;
/// How often a node sends spans to its collector, and how long it waits for the answer.
pub const TRACES_INTERVAL: Duration = Duration::from_secs(1);
pub const TRACES_DEADLINE: Duration = Duration::from_secs(5);

/// How often a node looks for new segments in the archive, and drops its own copies.
pub const ARCHIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A node checks at most this many segments before it reports them.
pub const ARCHIVE_SEGMENTS_AT_ONCE: usize = 64;
/// Each event in the history of a key can need two files of the archive.
pub const ARCHIVED_EVENTS_PER_PAGE: usize = 32;
/// Calls of one principal that read the audit log at the same time. Each call holds a thread. Calls that read the archive
/// have a separate limit of the same size.
pub const LOG_READERS_EACH: usize = 2;
/// The same for all principals together.
pub const LOG_READERS_MAX: usize = 16;
/// The console's chart shows this many seconds.
pub const PULSE_SECONDS: usize = 60;
/// A target gets a warning if the bridge has finished no round for so long. Rounds are five minutes apart.
pub const CLOUD_LIST_FRESH_MS: u64 = 15 * 60_000;
pub const ATTESTATION_BYTES_MAX: usize = 8 * 1024;
pub const ATTESTATION_CERTIFICATES_MAX: usize = 8;
pub const ATTESTATION_PEM_BYTES_MAX: usize = 32 * 1024;
/// How often a node checks its own TLS handshake, and the certificates of the custodians.
pub(crate) const HANDSHAKE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A custodian's call waits this long at most for the cluster to note a new certificate.
pub(crate) const CERTIFICATE_NOTE_MAX: Duration = Duration::from_secs(1);
/// An older backup gives a warning. A daily schedule has an hour to spare.
pub(crate) const BACKUP_AGE_MAX_MS: u64 = 25 * 3_600_000;
/// While a job works, new key material may lack a backup for this long, and a look at the repository may be this old.
pub(crate) const BACKUP_LAG_MAX_MS: u64 = 10 * 60_000;
/// An erasure is overdue after its grace period again, within these bounds.
pub(crate) const ERASURE_DELAY_MS: std::ops::RangeInclusive<u64> = 60_000..=3_600_000;
/// How often a node compares its ports with its address.
pub const PORTS_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node looks whether its line in `systemctl status` is still true.
pub const CONDITION_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A sealed node first says so in its log after this time. By then an auto-unseal is over, and so are the HSM's messages of the start.
pub const SEALED_LOG_DELAY: Duration = Duration::from_secs(5);
/// How often the node repeats this line.
pub const SEALED_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// For a connection to the new address of a member that moves.
pub const MOVE_PROBE_MAX: Duration = Duration::from_secs(3);
/// How often a node tries to take over a port that it has just closed, and the pause between two tries.
pub const PORT_FREE_TRIES: u32 = 50;
pub const PORT_FREE_PAUSE: Duration = Duration::from_millis(20);
/// How long `conclaved-setup` waits until a node listens, and how often it looks.
pub const SETUP_START_MAX: Duration = Duration::from_secs(300);
pub const SETUP_START_PAUSE: Duration = Duration::from_millis(500);
/// Invitations whose requests wait for the authority on one node. Two requests show that an invitation was copied.
pub const REQUESTS_WAITING_MAX: usize = 1_024;
pub const REQUESTS_EACH_INVITATION: usize = 2;
/// Keys of principals whose last certificate a node remembers for the authority.
pub const SEEN_CERTIFICATES_MAX: usize = 10_000;
/// A status names so many certificates of principals that end soon.
pub const ENDING_CERTIFICATES_MAX: usize = 100;
/// Successors of a lost authority that wait on a node, and how long each of them and each approval counts.
pub const AUTHORITY_PROPOSALS_MAX: usize = 16;
pub const AUTHORITY_PROPOSAL_MS: u64 = 7 * 86_400_000;
/// The warnings that a node tells the others, for their consoles, and the length of each.
pub const TOLD_WARNINGS_MAX: usize = 8;
pub const TOLD_WARNING_CHARS_MAX: usize = 400;
/// After a node has got its first certificate, the authority has this long to hear the answer.
pub const FIRST_CERTIFICATE_FAREWELL: Duration = Duration::from_secs(1);

/// Key versions in one JWKS.
pub const JWKS_KEYS_MAX: usize = 256;

/// How often a node of home looks at the leases. A change may wait for twice this much longer than a lease.
pub(crate) const LEASE_LOOK_INTERVAL: Duration = Duration::from_millis(25);
/// Who waits for a region looks at the state at most this often.
pub(crate) const REGIONS_LOOK_PAUSE: Duration = Duration::from_millis(5);
/// A change that takes no right away waits this long for a region. Nobody waits for a region that has lagged for longer.
pub(crate) const REGIONS_PATIENCE: Duration = Duration::from_secs(3);
/// A call that waits for a region ends at most this long before its deadline, with the reason.
pub(crate) const PENDING_ANSWER_MAX: Duration = Duration::from_millis(500);
/// Home keeps a request waiting for a change for this long, and for at most one such part of the shortest lease.
pub(crate) const LINK_HOLD_MAX: Duration = Duration::from_secs(4);
pub(crate) const LINK_HOLD_PARTS: u64 = 8;
/// A node of home commits one request of a region in this time, after a burst of [`LINK_BURST`].
pub(crate) const LINK_INTERVAL: Duration = Duration::from_millis(10);
pub(crate) const LINK_BURST: u32 = 100;
/// A node of home takes one change from a region in this time, after a burst of [`FORWARD_BURST`].
pub(crate) const FORWARD_INTERVAL: Duration = Duration::from_millis(2);
pub(crate) const FORWARD_BURST: u32 = 500;
/// The changes from one region on which a node of home works at once.
pub(crate) const FORWARD_CALLS_MAX: usize = 128;
pub(crate) const FORWARD_TICKET_LIFE_MS: u64 = 30_000;
pub(crate) const LINK_REQUEST_BYTES_MAX: usize = 96 * 1024;
/// Leaves room for the signatures.
pub(crate) const ANNOUNCED_BYTES_MAX: usize = 90 * 1024;
/// How often a node calls the other site of its pair.
pub(crate) const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// A site may speak under new keys when nothing has been heard under its known ones for this long.
pub(crate) const SITE_SILENT_AFTER: Duration = Duration::from_secs(10);
/// Until the first custodian has voted for a merge, home compares the sites again after this pause, or after a longer one.
pub(crate) const COMPARE_PAUSE: Duration = Duration::from_secs(10);
/// A node rests this many times as long as a comparison of two sites has taken.
pub(crate) const COMPARE_REST_FACTOR: u32 = 4;
/// The same while a pair is proposed, and after a takeover.
pub(crate) const ANNOUNCE_URGENT_INTERVAL: Duration = Duration::from_millis(250);
/// How long the call for a switchover waits for the new home.
pub(crate) const SWITCHOVER_PATIENCE: Duration = Duration::from_secs(8);
/// A vote for a takeover takes home for lost if it does not answer in this time.
pub(crate) const HOME_SILENT_AFTER: Duration = Duration::from_secs(5);
pub(crate) const LINK_REPLY_BYTES_MAX: usize = 32 << 20;
pub(crate) const LINK_WINDOW_BYTES: u32 = 4 << 20;
/// A region commits home's changes in entries of about this size.
pub(crate) const LINK_ENTRY_BYTES: usize = 256 * 1024;
pub(crate) const LINK_COMMIT_PATIENCE: Duration = Duration::from_secs(3);
pub(crate) const LINK_CONNECT_MAX: Duration = Duration::from_secs(3);
pub(crate) const LINK_CALL_MAX: Duration = Duration::from_secs(60);
pub(crate) const LINK_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const LINK_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const LINK_FAILED_PAUSE: Duration = Duration::from_millis(200);
/// If the leader of a region commits none of home's changes for this long, the other nodes fetch them.
pub(crate) const LINK_STALLED_AFTER: Duration = Duration::from_millis(500);
/// For each request to home.
pub(crate) const KEYS_EXAMINED_FOR_USES: usize = 4_096;
/// How long a region rests while home lacks some of its keys, and while home has other material under their numbers.
pub(crate) const HAND_BACK_PAUSE: Duration = Duration::from_secs(1);
pub(crate) const HAND_BACK_CONFLICT_PAUSE: Duration = Duration::from_secs(10);
/// How often each node of a region asks whether home's custodians have given it an HSM KEK.
pub(crate) const HSM_CARD_INTERVAL: Duration = Duration::from_secs(2);
/// Status warns of an automatic rotation that is this late.
pub(crate) const ROTATION_OVERDUE_MS: u64 = 3_600_000;
/// One warning names at most this many keys.
pub(crate) const KEYS_NAMED_MAX: usize = 4;
/// Unless `node.disk_reserve_mib` is set, a node keeps this much of its disk, and twice the size of its keys: room for its log, for a
/// snapshot that arrives, and for a compaction.
pub(crate) const DISK_RESERVE_BYTES: u64 = 1 << 30;
/// But at most one such part of the disk.
pub(crate) const DISK_RESERVE_PARTS: u64 = 10;

/// How long a reload waits for the quorum that takes its audit record.
pub(crate) const RELOAD_RECORD_MAX: Duration = Duration::from_secs(2);
/// The same for a visit of the authority, and for a node that stops.
pub(crate) const SHORT_RECORD_MAX: Duration = Duration::from_millis(500);
/// Reloads that wait for a quorum to take their records. The same number of changes of trust can wait.
pub(crate) const REPORTS_WAITING_MAX: usize = 64;
/// A summary of failed logins covers at least this time. New certificates of callers are recorded this often.
pub const SUMMARY_PERIOD: Duration = Duration::from_secs(60);
/// The sources of failed logins that a node counts at the same time.
pub(crate) const FAILURE_SOURCES_COUNTED: usize = 64;
/// Certificates of callers that wait until the node compares them with the audit log.
pub(crate) const SIGHTS_WAITING_MAX: usize = 4_096;
/// Records of new certificates of callers in one [`SUMMARY_PERIOD`].
pub(crate) const SIGHTS_RECORDED_MAX: usize = 256;
/// The serial numbers in a node's revocation lists that get records of their own.
pub(crate) const REVOCATIONS_RECORDED_MAX: usize = 10_000;

/// What a delivery of the authority has left for revocation lists, beside the certificates that wait. Only warnings use it.
pub(crate) const DELIVERED_LISTS_BYTES_MAX: usize = 128 * 1024;
/// Senders of notices whose reports a node keeps.
pub const NOTICE_SENDERS_MAX: usize = 16;
pub const DELIVERED_NOTICES_MAX: usize = 2_000;
/// The other senders count on a sender for so long after its last report.
pub const NOTICE_REPORT_LIFE: Duration = Duration::from_secs(45);
/// Status warns when the last report of any sender has such an age. The warning ends, because notices can be switched off.
pub const NOTICE_SILENCE: std::ops::Range<Duration> =
    Duration::from_secs(120)..Duration::from_hours(7 * 24);

/// Status names so many endings one by one.
pub(crate) const ENDINGS_NAMED_MAX: usize = 10;
/// Status and the metrics sum endings up for so many pairs of a principal and a kind.
pub(crate) const ENDING_GROUPS_MAX: usize = 20;
/// Endings in the answer of `GetProtection`.
pub(crate) const ENDINGS_LISTED_MAX: usize = 1_000;
/// Endings that a custodian sees of one recovery.
pub(crate) const ENDINGS_PER_REQUEST_MAX: usize = 20;
/// Requests to the custodians in the answer of `GetProtection`.
pub(crate) const REQUESTS_LISTED_MAX: usize = 32;
