//! A caller's change on its way from a region to home (docs/adr/0081).

use crate::codec::{self, DecodeError, Later};
use crate::ids::{Fingerprint, RequestId, Revision};
use crate::names::{KeyringName, PrincipalName};
use crate::rules::Vouched;
use serde::{Deserialize, Serialize};

/// Enough for a socket address, and for the header `traceparent`.
const WORD_BYTES_MAX: usize = 128;

/// What a forwarded change is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Topic {
    /// Keys, aliases or data keys.
    Keys(KeyringName),
    /// The rules on a keyring. `None` for the rules on `*`, with credentials and the keys of issuers.
    Rules(Option<KeyringName>),
}

impl Topic {
    pub fn keyring(&self) -> Option<&KeyringName> {
        match self {
            Self::Keys(keyring) => Some(keyring),
            Self::Rules(keyring) => keyring.as_ref(),
        }
    }
}

/// There is no `Debug`, because `message` can hold a secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct ForwardedCall {
    pub link: Fingerprint,
    /// From the last reply of this node of home, or empty. The node accepts each `nonce` once for each ticket.
    pub ticket: Vec<u8>,
    pub nonce: [u8; 16],
    pub principal: PrincipalName,
    pub proof: Vouched,
    /// The caller's address, as the region sees it.
    pub source: String,
    pub request: RequestId,
    pub attempt: u32,
    pub timeout_ms: u64,
    pub traceparent: String,
    /// False if the answer acknowledges no revocation.
    pub waits_for_regions: bool,
    pub topic: Topic,
    /// Each cluster has its own revisions. So if the request expects one, home expects no change after this revision of its own.
    pub unchanged_since: Revision,
    /// As in `create_key`.
    pub method: String,
    /// The request of `conclave.v1`.
    pub message: Vec<u8>,
    pub later: Later<()>,
}

impl ForwardedCall {
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }

    /// What the region signs.
    pub fn signed_form(encoded: &[u8]) -> Vec<u8> {
        [b"conclave/1/link-forward".as_slice(), encoded].concat()
    }

    pub fn is_bounded(&self) -> bool {
        let is_word = |it: &String| {
            it.len() <= WORD_BYTES_MAX && it.bytes().all(|byte| byte.is_ascii_graphic())
        };
        [&self.source, &self.traceparent, &self.method]
            .into_iter()
            .all(is_word)
    }
}
