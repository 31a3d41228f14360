//! Who makes a change.

use super::forbidden::Forbidden;
use super::permission::Permission;
use crate::names::PrincipalName;
use conclave_types::Authentication;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// A workload or a person.
    Principal(PrincipalName, Authentication),
    /// A node, for changes that it makes by itself.
    Node,
}

impl Actor {
    /// Refuses nodes, because only principals have shares and give approvals.
    pub(crate) fn principal(&self) -> Result<&PrincipalName, Forbidden> {
        match self {
            Self::Principal(name, _) => Ok(name),
            Self::Node => Err(Permission::Unseal.into()),
        }
    }
}
