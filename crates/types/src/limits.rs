//! The limits of names and texts, and of what the bridge reports. `conclave-core` has the other limits of the state.

/// For an encryption context, for the labels of a data key, and before level 3 for a key's labels.
pub const PAIRS_MAX: usize = 32;
/// For all names and values of these pairs together.
pub const PAIRS_BYTES_MAX: usize = 8 * 1024;
/// A key's labels have room for the 50 tags and the description that AWS allows.
pub const KEY_LABELS_MAX: usize = 64;
pub const KEY_LABELS_BYTES_MAX: usize = 30 * 1024;
/// Memory of a pair without its texts.
pub const PAIR_BYTES: usize = 96;
pub const KEY_NAME_BYTES_MAX: usize = 255;
pub const KEY_NAME_SEGMENTS_MAX: usize = 8;
/// For one segment of a key's name, and for the names of keyrings and principals.
pub const SEGMENT_BYTES_MAX: usize = 63;
/// The longest name in the DNS, and a port.
pub const ADDRESS_BYTES_MAX: usize = 259;
/// For any text in a command that is not a name, such as a source address or a reason.
pub const TEXT_BYTES_MAX: usize = 512;
/// Versions of one key in a cloud.
pub const CLOUD_VERSIONS_MAX: usize = 128;
/// For the id of a version in a cloud, the name of an algorithm, and the value of a tag.
pub const CLOUD_ID_BYTES_MAX: usize = 64;
pub const CLOUD_REPORT_KEYS_MAX: usize = 64;
