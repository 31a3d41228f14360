//! All limits of this crate.

/// More than a node sends in one message.
pub(crate) const PIECE_BYTES_MAX: usize = 32 << 20;
/// For a file with a checkpoint or with identities, and for a line with one record.
pub(crate) const TEXT_BYTES_MAX: usize = 1 << 20;
/// S3 takes 10,000 parts, so one file can have 312 GiB.
pub(crate) const S3_PART_BYTES: u64 = 32 << 20;
/// How many seconds the store may take for one request, and how often a request is repeated.
pub(crate) type Patience = (u64, usize);
pub(crate) const S3_PATIENT: Patience = (240, 5);
/// How long a call about one file of a repository may take, with all its repetitions.
pub(crate) const S3_WAIT_MIN: std::time::Duration = std::time::Duration::from_secs(20);
pub(crate) const S3_WAIT_PER_MIB: std::time::Duration = std::time::Duration::from_secs(40);
/// For nodes, which read small files while their callers wait.
pub(crate) const S3_HASTY: Patience = (3, 1);
/// A report names this many things of each kind, and counts the others.
pub(crate) const NAMED_MAX: usize = 20;
/// If the last record is this old, a restore counts as a loss. This is the shortest waiting period: in this time, the old cluster
/// can have destroyed a key that no record speaks of.
pub(crate) const SILENCE_MS_MAX: u64 = *conclave_core::limits::DESTRUCTION_WAIT_MS.start();
/// Rows wait in memory until their signature comes. No real state has this many bytes.
pub(crate) const WAITING_BYTES_MAX: u64 = 3 << 30;
/// The memory of such a row, besides its name and its value.
pub(crate) const ROW_BYTES: u64 = 64;
/// Each backup reads this many of the shared segments again, in turn.
pub(crate) const SEGMENTS_READ_AGAIN: usize = 16;
/// The backups of a repository are numbered, with nine digits.
pub(crate) const SERIAL_MAX: u64 = 999_999_999;
/// The largest file of an archive is a bundle of 256 leaves, each with its length.
pub(crate) const ARCHIVE_FILE_BYTES_MAX: u64 = 256 * (2 + 65_535);
/// Files of an archive that are written at the same time.
pub(crate) const ARCHIVE_FILES_AT_ONCE: usize = 32;
/// An error keeps this much of the store's own message.
pub(crate) const S3_MESSAGE_CHARS_MAX: usize = 300;
/// The names of destroyed versions in one piece.
pub(crate) const DESTROYED_ROWS_PER_PIECE: usize = 50_000;
/// Nobody writes a draft any more that has not changed for this long.
pub(crate) const DRAFT_AGE_MS_MAX: u64 = 3_600_000;
/// Nobody completes an upload any more that was begun this long ago.
pub(crate) const UPLOAD_AGE_MS_MAX: u64 = 24 * 3_600_000;
/// An erasure does not trust the name of a backup that was written this long after the time in its name.
pub(crate) const WRITING_MS_MAX: u64 = 10 * 60_000;
/// Another site may have dated a key version, by a clock that was this far ahead.
pub(crate) const SITES_APART_MS_MAX: u64 = 24 * 3_600_000;
/// After the last complete segment, a part has the rows of 2^12 records. So a backup writes at most these again.
pub(crate) const PART_LEVEL: u32 = 12;
/// Fewer bytes stay in the backup's own file.
pub(crate) const PART_BYTES_MIN: usize = 16 << 10;
/// For leaves and personal data, as a node sends them.
pub(crate) const ROWS_PER_PIECE: usize = 256;
pub(crate) const MARKER_BYTES_MAX: u64 = 64;
/// More than the header of an age file has, also with many post-quantum recipients.
pub(crate) const AGE_HEADER_BYTES_MAX: u64 = 1 << 20;
pub(crate) const IDENTITY_FILE_BYTES_MAX: u64 = 32 << 10;
/// For one custodian in one repository. Each change of the shares or the secrets adds one.
pub(crate) const IDENTITY_FILES_MAX: usize = 256;

/// Whether a restore lies between two log indexes or node ids.
pub fn are_incarnations_apart(one: u64, other: u64) -> bool {
    one.abs_diff(other) > conclave_core::limits::INDEX_GAP / 2
}
