//! What callers do, and the roles: names for sets of permissions.

use crate::level::{Feature, Level};
use serde::{Deserialize, Serialize};
use std::fmt;

const ALL: u8 = 1;

const ADMIN: u8 = 2;

const OPERATOR: u8 = 4;

const USER: u8 = 8;

const ROLES: [(&str, u8); 4] = [
    ("all", ALL),
    ("admin", ADMIN),
    ("operator", OPERATOR),
    ("user", USER),
];

/// The smallest thing on which a rule can allow a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum On {
    /// A key, and limits count the permission.
    Use,
    Key,
    Keyring,
    Cluster,
    /// No rule allows the permission.
    Nothing,
}

macro_rules! permissions {
    ($($permission:ident, $name:literal, $roles:expr, $on:ident, $words:literal;)+) => {
        /// What a caller wants to do. Stored by its place in this list, so new permissions come last.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename = "Act")]
        pub enum Permission {
            $($permission,)+
        }

        impl Permission {
            pub const ALL: &[Self] = &[$(Self::$permission,)+];

            fn row(self) -> (&'static str, u8, On, &'static str) {
                match self {
                    $(Self::$permission => ($name, $roles, On::$on, $words),)+
                }
            }
        }
    };
}

// The name in rules, the roles that have the permission, and the words of a refusal.
permissions! {
    Encrypt,            "encrypt",         USER,                    Use,        "encrypt with this key";
    Decrypt,            "decrypt",         USER,                    Use,        "decrypt with this key";
    Sign,               "sign",            USER,                    Use,        "sign with this key";
    Verify,             "verify",          USER,                    Use,        "verify with this key";
    Mac,                "mac",             USER,                    Use,        "make codes with this key";
    Agree,              "agree",           USER,                    Use,        "agree on secrets with this key";
    Random,             "random",          USER,                    Keyring,    "draw random bytes";
    UseCompromised,     "use-compromised", 0,                       Key,        "process data with a compromised key";
    ReadKey,            "read",            ADMIN | OPERATOR | USER, Key,        "see this key";
    CreateKey,          "create",          ADMIN,                   Key,        "create this key";
    ImportKey,          "import",          ADMIN,                   Key,        "import this key";
    ExportKey,          "export",          ADMIN,                   Use,        "export this key";
    RotateKey,          "rotate",          ADMIN | OPERATOR,        Key,        "rotate this key";
    ChangeState,        "state",           ADMIN | OPERATOR,        Key,        "change the state of this key";
    LabelKey,           "label",           ADMIN | OPERATOR,        Key,        "label this key";
    ManageAliases,      "alias",           ADMIN,                   Key,        "set or delete this alias";
    DestroyKey,         "destroy",         ADMIN,                   Key,        "destroy this key";
    DeleteDataKey,      "delete-data-key", ADMIN,                   Key,        "delete this data key";
    ManageAccess,       "access",          ADMIN,                   Keyring,    "manage these rules";
    ReadAudit,          "audit",           ADMIN | OPERATOR,        Keyring,    "read these audit records";
    Seal,               "seal",            ADMIN | OPERATOR,        Cluster,    "seal a node or cancel an unseal attempt";
    Unseal,             "unseal",          0,                       Nothing,    "confirm or submit a share";
    InitCustody,        "ceremony",        ADMIN,                   Cluster,    "hold the ceremony";
    ChangeCustody,      "custody",         ADMIN,                   Cluster,    "change the custodians or rotate the root key";
    CorrectTime,        "time",            ADMIN,                   Cluster,    "set recorded time back";
    RaiseLevel,         "level",           ADMIN,                   Cluster,    "raise the level of the cluster";
    ForgetPersonalData, "forget",          ADMIN,                   Cluster,    "forget personal data of the audit log";
    ManageMembers,      "members",         ADMIN,                   Cluster,    "change the members of the cluster";
    TransferLeader,     "leader",          ADMIN | OPERATOR,        Cluster,    "choose the leader";
    TakeBackup,         "backup",          ADMIN | OPERATOR,        Cluster,    "take backups";
    Approve,            "approve",         0,                       Nothing,    "act on this proposal";
    RefreshIssuer,      "refresh",         0,                       Cluster,    "replace the keys of an issuer";
    LogIn,              "login",           0,                       Nothing,    "log in";
    ChangeDataKey,      "change-data-key", ADMIN | OPERATOR,        Key,        "change this data key";
    Bridge,             "bridge",          0,                       Keyring,    "act as the bridge to clouds";
    Deactivate,         "deactivate",      ADMIN | OPERATOR,        Key,        "deactivate this key";
    Compromise,         "compromise",      ADMIN | OPERATOR,        Key,        "mark this key as compromised";
    Forward,            "forward",         0,                       Keyring,    "make this change through a region";
}

impl Permission {
    /// The permissions that a rule can name.
    pub fn in_rules() -> impl Iterator<Item = Self> {
        Self::ALL
            .iter()
            .copied()
            .filter(|it| it.on() != On::Nothing)
    }

    pub fn as_str(self) -> &'static str {
        self.row().0
    }

    pub(crate) fn since(self) -> Level {
        let newest_first = [
            (Self::Forward, Feature::Forwarding),
            (Self::Compromise, Feature::CompromisePermission),
            (Self::Deactivate, Feature::DeactivatePermission),
            (Self::Bridge, Feature::Clouds),
            (Self::ChangeDataKey, Feature::DataKeyLifecycle),
        ];
        let found = newest_first.into_iter().find(|(first, _)| self >= *first);
        found.map_or(Level::FIRST, |(_, feature)| feature.level())
    }

    /// Custodians need no rule for this permission.
    pub fn is_for_custodians(self) -> bool {
        matches!(self, Self::Seal | Self::Unseal)
    }

    pub(crate) fn on(self) -> On {
        self.row().2
    }

    pub(crate) fn words(self) -> &'static str {
        self.row().3
    }

    /// Only ciphertexts are bound to a context. For any other permission, a caller could claim any context.
    pub(super) fn has_context(self) -> bool {
        matches!(self, Self::Encrypt | Self::Decrypt | Self::UseCompromised)
    }

    fn bit(self) -> u64 {
        1 << self as u8
    }
}

/// The roles and permissions of a rule. Roles are stored as roles, so a rule gets the permissions that its roles gain later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename = "Acts")]
pub struct PermissionSet {
    roles: u8,
    #[serde(rename = "acts")]
    permissions: u64,
}

impl PermissionSet {
    pub(super) const ADMIN: Self = Self {
        roles: ADMIN,
        permissions: 0,
    };

    pub fn contains(self, permission: Permission) -> bool {
        // Older rules have only `state`, so it includes `deactivate` and `compromise`.
        let wider = if matches!(permission, Permission::Deactivate | Permission::Compromise) {
            Permission::ChangeState
        } else {
            permission
        };
        (self.permissions & (permission.bit() | wider.bit()) != 0
            || self.roles & (permission.row().1 | ALL) != 0)
            && permission.on() != On::Nothing
    }

    pub(crate) fn each(self) -> impl Iterator<Item = Permission> {
        Permission::in_rules().filter(move |permission| self.contains(*permission))
    }

    /// Without the permissions that only a role or `state` brings.
    pub(crate) fn named(self) -> impl Iterator<Item = Permission> {
        Permission::in_rules().filter(move |permission| self.permissions & permission.bit() != 0)
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self {
            roles: self.roles & !other.roles,
            permissions: self.permissions & !other.permissions,
        }
    }

    pub(crate) fn with(mut self, name: &str) -> Option<Self> {
        match ROLES.iter().find(|(role, _)| *role == name) {
            Some((_, role)) => self.roles |= role,
            None => self.permissions |= name.parse::<Permission>().ok()?.bit(),
        }
        Some(self)
    }
}

impl fmt::Display for PermissionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roles = ROLES
            .iter()
            .filter(|(_, role)| self.roles & role != 0)
            .map(|(name, _)| *name);
        let names: Vec<_> = roles.chain(self.named().map(Permission::as_str)).collect();
        f.write_str(&names.join(","))
    }
}
