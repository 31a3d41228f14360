//! What the rules and the audit log need to know of a change.

use crate::context::Labels;
use crate::ids::{DataKeyId, VersionNumber};
use crate::level::{Feature, Level};
use crate::names::KeyName;
use crate::rules::{Permission, Scope};
use conclave_record::details::Detail;
use conclave_record::{AuditOperation, CreatedKey};

/// Everything about a change except how it is carried out.
pub(crate) struct Descriptor<'a> {
    pub(crate) operation: AuditOperation,
    /// What the caller must be allowed to do.
    pub(crate) act: Permission,
    pub(crate) about: About<'a>,
    pub(crate) by: By,
    /// For the audit log, as far as it is known before the change.
    pub(crate) detail: Detail,
    /// The labels and the properties of the key that the change creates.
    pub(crate) created: Option<(&'a Labels, CreatedKey)>,
    /// Whether the cluster remembers the first answer and returns it for a repeated request. Then a caller who lost the
    /// answer can safely repeat the request.
    pub(crate) is_remembered: bool,
    /// Whether the change is in the key's history.
    pub(crate) is_in_history: bool,
    /// The level that came with the change.
    pub(crate) since: Level,
}

/// What a change is about. This decides on which keyring the caller needs permission.
pub(crate) enum About<'a> {
    Scope(Scope),
    Key(&'a KeyName, Option<VersionNumber>),
    /// With the new target, if the change sets one.
    Alias(&'a KeyName, Option<&'a KeyName>),
    DataKey(DataKeyId),
}

/// Who can make a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum By {
    /// Principals who are allowed the act.
    Permitted,
    /// Also nodes, by themselves.
    PermittedOrNode,
    Node,
    Anybody,
}

impl<'a> Descriptor<'a> {
    pub(crate) fn new(operation: AuditOperation, act: Permission, about: About<'a>) -> Self {
        Self {
            operation,
            act,
            about,
            by: By::Permitted,
            detail: Detail::default(),
            created: None,
            is_remembered: true,
            is_in_history: true,
            since: Level::FIRST,
        }
    }

    pub(crate) fn by(self, by: By) -> Self {
        Self { by, ..self }
    }

    pub(crate) fn detail(self, detail: impl Into<Detail>) -> Self {
        let detail = detail.into();
        Self { detail, ..self }
    }

    pub(crate) fn since(self, level: Level) -> Self {
        let since = self.since.max(level);
        Self { since, ..self }
    }

    pub(crate) fn needs(self, feature: Feature) -> Self {
        self.since(feature.level())
    }

    pub(crate) fn not_remembered(self) -> Self {
        Self {
            is_remembered: false,
            ..self
        }
    }

    pub(crate) fn not_in_history(self) -> Self {
        Self {
            is_in_history: false,
            ..self
        }
    }
}
