//! The limits of the door. docs/integrations/kmip.md lists them for users.

pub const REQUEST_BYTES_MAX: usize = 256 * 1024;
pub const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// An operation that changes something begins only if the answer has this much room left.
pub(crate) const CHANGE_ANSWER_BYTES: usize = 200;
/// Levels of structures in a message.
pub(crate) const DEPTH_MAX: usize = 16;
pub(crate) const BATCH_ITEMS_MAX: usize = 256;
/// Items of a batch that wait for their commits together.
pub(crate) const ITEMS_AHEAD_MAX: usize = 32;
/// Items that share a commit, however fast the disk is. One group is computed while the other is committed.
pub(crate) const GROUP_ITEMS_MAX: usize = ITEMS_AHEAD_MAX / 2;
/// After this time, no more items of a batch begin.
pub(crate) const BATCH_SECONDS_MAX: i64 = 30;
/// The bytes of `Unique Batch Item ID` and of `Client Correlation Value`, which the answer repeats.
pub(crate) const ECHO_BYTES_MAX: usize = 256;
/// Attributes in one operation.
pub(crate) const ATTRIBUTES_MAX: usize = 128;
/// The items in the value of one attribute, and in all attributes of one Locate. Comparing them takes quadratic time.
pub(crate) const VALUE_ITEMS_MAX: usize = 64;
/// The cluster's limits for the labels of one object.
pub(crate) const LABELS_MAX: usize = 32;
pub(crate) const LABEL_BYTES_MAX: usize = 8 * 1024;
/// The bytes of an attribute's name, and of an id.
pub(crate) const NAME_BYTES_MAX: usize = 512;
/// Matches that one Locate keeps.
pub(crate) const LOCATED_MAX: usize = 100_000;
/// The work that Locate does on labels for one page, while the node holds its state still. A label costs 1, and 1 more for each 64 bytes.
pub(crate) const SIFTING_MAX: usize = 8_192;
/// Objects that one Locate opens to compare their digests.
pub(crate) const DIGESTS_MAX: usize = 64;
pub(crate) const PAGE_SIZE: u32 = 200;
/// The memory of a page whose objects have all the labels that they may have.
pub(crate) const PAGE_BYTES: usize = PAGE_SIZE as usize * 12 * 1024;
/// How often the door reads an object again, if others change it meanwhile.
pub(crate) const ATTEMPTS_MAX: usize = 16;
/// Iterations of PBKDF2, times the blocks of its result.
pub(crate) const ITERATIONS_MAX: usize = 600_000;
/// The length of a symmetric key that the door makes or derives.
pub(crate) const KEY_BYTES: std::ops::RangeInclusive<usize> = 16..=1024;
/// The material of an object.
pub(crate) const OBJECT_BYTES_MAX: usize = 32 * 1024;
/// A `Key Block` that stays wrapped, with its `Key Wrapping Data`.
pub(crate) const WRAPPED_BYTES_MAX: usize = OBJECT_BYTES_MAX + 1024;
/// The parts of a key that the door splits or joins. Each part is a write or a use.
pub(crate) const SPLIT_PARTS: std::ops::RangeInclusive<usize> = 2..=16;
/// `Lease Time`: how long a client may use an object before it should ask again.
pub(crate) const LEASE_SECONDS: i64 = 3_600;
/// How far the cluster's time can be behind this node's clock.
pub(crate) const CLOCK_LAG_SECONDS_MAX: i64 = 60;
