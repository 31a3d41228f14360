//! The access rules: four fixed roles, each granted on one keyring or on all.

use crate::ids::Revision;
use crate::names::{KeyringName, PrincipalName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Creates and changes keys, and grants roles. On all keyrings, also manages custody.
    Admin,
    /// Rotates and labels keys, and changes their states. On all keyrings, also seals nodes and cancels unseal
    /// attempts.
    Operator,
    User,
    /// Lets a principal with the role user process data that compromised keys and versions protected.
    UseCompromised,
}

impl Role {
    pub const ALL: [Self; 4] = [
        Self::Admin,
        Self::Operator,
        Self::User,
        Self::UseCompromised,
    ];
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Admin => "admin",
            Self::Operator => "operator",
            Self::User => "user",
            Self::UseCompromised => "use-compromised",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// On every keyring and on the cluster itself.
    All,
    Keyring(KeyringName),
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("*"),
            Self::Keyring(name) => name.fmt(f),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    pub principal: PrincipalName,
    pub scope: Scope,
    pub role: Role,
}

/// Where an action needs its role.
#[derive(PartialEq, Eq)]
enum On {
    Keyring,
    Cluster,
}

macro_rules! actions {
    ($($action:ident, [$($role:ident),*], $on:ident, $words:literal;)+) => {
        /// What a caller wants to do. Stored by its place in this list, so new actions come last.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Action {
            $($action,)+
        }

        impl Action {
            pub const ALL: &[Self] = &[$(Self::$action,)+];

            fn row(self) -> (&'static [Role], On, &'static str) {
                match self {
                    $(Self::$action => (&[$(Role::$role),*], On::$on, $words),)+
                }
            }
        }
    };
}

// The rules, and the words of their refusals.
actions! {
    CreateKey,          [Admin],                 Keyring, "create keys in this keyring";
    RotateKey,          [Admin, Operator],       Keyring, "rotate keys of this keyring";
    ChangeState,        [Admin, Operator],       Keyring, "change the state of keys of this keyring";
    ManageAccess,       [Admin],                 Keyring, "manage access to this keyring";
    InitCustody,        [Admin],                 Cluster, "hold the ceremony";
    Seal,               [Admin, Operator],       Cluster, "seal a node or cancel an unseal attempt";
    Unseal,             [],                      Cluster, "confirm or submit a share";
    DestroyKey,         [Admin],                 Keyring, "destroy keys of this keyring";
    DeleteDataKey,      [Admin],                 Keyring, "delete data keys of this keyring";
    LabelKey,           [Admin, Operator],       Keyring, "label keys of this keyring";
    ManageAliases,      [Admin],                 Keyring, "set or delete aliases of this keyring";
    ImportKey,          [Admin],                 Keyring, "import keys into this keyring";
    CorrectTime,        [Admin],                 Cluster, "set recorded time back";
    RaiseLevel,         [Admin],                 Cluster, "raise the level of the cluster";
    ForgetPersonalData, [Admin],                 Cluster, "forget personal data of the audit log";
    UseKey,             [User],                  Keyring, "use keys of this keyring";
    UseCompromised,     [UseCompromised],        Keyring, "use compromised keys of this keyring";
    ExportKey,          [Admin],                 Keyring, "export keys of this keyring";
    ReadKey,            [Admin, Operator, User], Keyring, "see keys of this keyring";
    ReadAudit,          [Admin, Operator],       Cluster, "read the audit log";
    ManageMembers,      [Admin],                 Cluster, "change the members of the cluster";
    TransferLeader,     [Admin, Operator],       Cluster, "choose the leader";
    ChangeCustody,      [Admin],                 Cluster, "change the custodians or rotate the root key";
    TakeBackup,         [Admin, Operator],       Cluster, "take backups";
}

impl Action {
    /// One of these roles is enough.
    pub fn roles(self) -> &'static [Role] {
        self.row().0
    }

    /// A verb and its object, for error messages.
    pub fn words(self) -> &'static str {
        self.row().2
    }

    pub fn is_for_custodians(self) -> bool {
        matches!(self, Self::Seal | Self::Unseal)
    }

    /// What the caller must have, for error messages: `the role admin or operator`.
    pub fn needs(self) -> String {
        let roles: Vec<_> = self.roles().iter().map(ToString::to_string).collect();
        let place = if self.row().1 == On::Cluster {
            " on '*'"
        } else {
            ""
        };
        let role = format!("the role {}{place}", roles.join(" or "));
        match (self.is_for_custodians(), roles.is_empty()) {
            (false, _) => role,
            (true, false) => format!("{role}, or a custodian"),
            (true, true) => "a custodian".to_owned(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    grants: BTreeSet<Grant>,
    /// The last change of the grants on `*`, or of a keyring that lost its last grant.
    everywhere: Revision,
    /// Only keyrings with grants of their own.
    keyrings: BTreeMap<KeyringName, KeyringGrants>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyringGrants {
    pub(crate) changed: Revision,
    pub(crate) count: usize,
}

impl Access {
    /// Returns `None` if a keyring has grants but no revision, or a revision but no grants.
    pub(crate) fn restore(
        grants: BTreeSet<Grant>,
        everywhere: Revision,
        changed: BTreeMap<KeyringName, Revision>,
    ) -> Option<Self> {
        let mut keyrings = BTreeMap::<_, KeyringGrants>::new();
        for (name, changed) in changed {
            keyrings.insert(name, KeyringGrants { changed, count: 0 });
        }
        for grant in &grants {
            if let Scope::Keyring(name) = &grant.scope {
                let rules = keyrings.get_mut(name)?;
                rules.count = rules.count.saturating_add(1);
            }
        }
        let is_whole = keyrings.values().all(|rules| rules.count > 0);
        is_whole.then_some(Self {
            grants,
            everywhere,
            keyrings,
        })
    }

    /// The revision of the rules for `scope`. Grants on other keyrings do not change this revision. So a tenant who
    /// often changes rules does not disturb other tenants.
    pub fn revision(&self, scope: &Scope) -> Revision {
        match scope {
            Scope::All => self.everywhere,
            Scope::Keyring(name) => self.revision_on(name.as_str()),
        }
    }

    pub(crate) fn revision_on(&self, keyring: &str) -> Revision {
        let own = self.keyrings.get(keyring).map(|rules| rules.changed);
        self.everywhere.max(own.unwrap_or_default())
    }

    /// `None` if the keyring has no grants of its own.
    pub(crate) fn on(&self, keyring: &KeyringName) -> Option<KeyringGrants> {
        self.keyrings.get(keyring).copied()
    }

    pub(crate) fn keyrings(&self) -> impl Iterator<Item = (&KeyringName, Revision)> {
        self.keyrings
            .iter()
            .map(|(name, rules)| (name, rules.changed))
    }

    /// Sorted by principal, scope and role.
    pub fn grants(&self) -> impl Iterator<Item = &Grant> {
        self.grants.iter()
    }

    pub fn len(&self) -> usize {
        self.grants.len()
    }

    pub fn is_empty(&self) -> bool {
        self.grants.is_empty()
    }

    pub fn contains(&self, grant: &Grant) -> bool {
        self.grants.contains(grant)
    }

    /// A role on all keyrings is valid on each keyring. A role on one keyring is never valid on all.
    pub fn permits(&self, principal: &PrincipalName, action: Action, scope: &Scope) -> bool {
        action.roles().iter().any(|role| {
            let held = |scope: &Scope| {
                let (principal, scope) = (principal.clone(), scope.clone());
                self.grants.contains(&Grant {
                    principal,
                    scope,
                    role: *role,
                })
            };
            held(&Scope::All) || held(scope)
        })
    }

    pub fn permits_anywhere(&self, principal: &PrincipalName, action: Action) -> bool {
        self.scopes(principal, action).next().is_some()
    }

    pub fn scopes(
        &self,
        principal: &PrincipalName,
        action: Action,
    ) -> impl Iterator<Item = &Scope> {
        self.of(principal)
            .filter(move |grant| action.roles().contains(&grant.role))
            .map(|grant| &grant.scope)
    }

    pub fn of(&self, principal: &PrincipalName) -> impl Iterator<Item = &Grant> {
        let first = Grant {
            principal: principal.clone(),
            scope: Scope::All,
            role: Role::Admin,
        };
        self.grants
            .range(first..)
            .take_while(move |grant| &grant.principal == principal)
    }

    /// Whether this is the last grant of the role admin on `*`.
    pub fn is_last_admin(&self, grant: &Grant) -> bool {
        let admin = |g: &&Grant| g.scope == Scope::All && g.role == Role::Admin;
        admin(&grant) && self.grants.iter().filter(admin).all(|other| other == grant)
    }

    pub(crate) fn insert(&mut self, grant: Grant, revision: Revision) -> bool {
        if !self.grants.insert(grant.clone()) {
            return false;
        }
        match grant.scope {
            Scope::All => self.everywhere = revision,
            Scope::Keyring(name) => {
                let rules = self.keyrings.entry(name).or_default();
                rules.changed = revision;
                rules.count = rules.count.saturating_add(1);
            }
        }
        true
    }

    pub(crate) fn remove(&mut self, grant: &Grant, revision: Revision) -> bool {
        if !self.grants.remove(grant) {
            return false;
        }
        match &grant.scope {
            Scope::All => self.everywhere = revision,
            Scope::Keyring(name) => {
                let left = self
                    .on(name)
                    .map_or(0, |rules| rules.count.saturating_sub(1));
                let rules = KeyringGrants {
                    changed: revision,
                    count: left,
                };
                if left == 0 {
                    // Without this, the keyring would go back to an older revision. A tenant can do this only once,
                    // because the last grant is the tenant's own role.
                    self.keyrings.remove(name);
                    self.everywhere = revision;
                } else {
                    self.keyrings.insert(name.clone(), rules);
                }
            }
        }
        true
    }
}
