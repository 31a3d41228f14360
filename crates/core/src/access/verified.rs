//! What a node has verified of a caller's token or SVID.

use crate::ids::Revision;
use crate::rules::Rule;
use serde::{Deserialize, Serialize};

/// What a node has used to verify a stranger's JSON Web Token or certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verified {
    pub binding: Box<Rule>,
    /// `None` for the cluster's id.
    pub audience: Option<String>,
    /// The revision of the issuer's key set.
    pub keys: Revision,
}
