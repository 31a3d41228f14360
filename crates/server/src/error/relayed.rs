//! Home's refusal of a change that this region has passed on.

use conclave_core::Reason;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Enough for a message that quotes a rule.
const TEXT_CHARACTERS_MAX: usize = 4096;

#[derive(Clone, Debug)]
pub struct Relayed {
    pub code: Code,
    pub reason: Reason,
    pub message: String,
    /// The state of the key, if that is why it is refused.
    pub state: Option<String>,
}

impl Relayed {
    /// `None` if the error is not from a node, or has a reason that this node does not know.
    pub(crate) fn of(status: &Status) -> Option<Self> {
        let info = status.get_details_error_info()?;
        Some(Self {
            code: status.code(),
            reason: Reason::parse(&info.reason)?,
            message: Self::text(status.message()),
            state: info
                .metadata
                .get("state")
                .map(String::as_str)
                .map(Self::text),
        })
    }

    /// Bounds a text of the other cluster, and drops its control characters.
    pub(crate) fn text(theirs: &str) -> String {
        let plain = theirs.chars().filter(|it| !it.is_control());
        plain.take(TEXT_CHARACTERS_MAX).collect()
    }
}
