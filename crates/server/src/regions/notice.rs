//! What home tells a region with a refusal, in a header that older regions ignore (docs/internals/format/link.md).

use tonic::Status;
use tonic::metadata::MetadataValue;

const HEADER: &str = "conclave-notice";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// Somebody has sealed this node on purpose.
    Sealed,
    /// The region has keyrings that this link has not given it.
    KeepsKeys,
}

impl Notice {
    pub(crate) fn of(status: &Status) -> Option<Self> {
        let value = status.metadata().get(HEADER)?;
        [Self::Sealed, Self::KeepsKeys]
            .into_iter()
            .find(|it| value == it.as_str())
    }

    pub(crate) fn add_to(self, mut status: Status) -> Status {
        status
            .metadata_mut()
            .insert(HEADER, MetadataValue::from_static(self.as_str()));
        status
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Sealed => "sealed",
            Self::KeepsKeys => "keeps-keys",
        }
    }
}
