//! The names of algorithms, as the command line writes them.

use conclave_proto::v1;
use conclave_proto::v1::Key;

/// As the command line spells it.
pub(super) fn algorithm_of(key: &Key) -> String {
    name_of(key.algorithm())
}

pub(super) fn name_of(algorithm: v1::Algorithm) -> String {
    algorithm
        .as_str_name()
        .trim_start_matches("ALGORITHM_")
        .to_lowercase()
        .replace('_', "-")
}
