//! What a handover replaces.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverKind {
    /// New shares of the same root key.
    Reshare,
    /// A new root key, with new shares and a new software KEK.
    RotateRoot,
    /// A new software KEK. The shares stay.
    RotateKek,
}

impl HandoverKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reshare => "reshare",
            Self::RotateRoot => "rotate-root",
            Self::RotateKek => "rotate-kek",
        }
    }
}
