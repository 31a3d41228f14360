//! Which clusters may answer a call of a client with regions. A call without a [`Route`] stays in the first cluster.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Read,
    /// It goes on only while it has certainly done nothing.
    Change,
    /// Like a change. But its keyring is not known, so it leaves the first cluster only after `ASK_HOME`.
    AtHome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(super) kind: Kind,
    /// `None` if the call has only an id. An id means the same in all clusters.
    pub(super) keyring: Option<String>,
}

impl Route {
    /// `key` is a name, an alias or an id.
    pub(crate) fn read(key: &str) -> Option<Self> {
        Self::new(Kind::Read, keyring_of(key))
    }

    pub(crate) fn read_by_id() -> Option<Self> {
        Self::new(Kind::Read, None)
    }

    /// Another cluster would list only a part of several keyrings.
    pub(crate) fn list(prefix: &str) -> Option<Self> {
        Self::new(Kind::Read, Some(keyring_of(prefix)?))
    }

    pub(crate) fn change(key: &str) -> Option<Self> {
        Self::new(Kind::Change, keyring_of(key))
    }

    pub(crate) fn change_in(keyring: &str) -> Option<Self> {
        Self::new(Kind::Change, Some(keyring))
    }

    pub(crate) fn change_by_id() -> Option<Self> {
        Self::new(Kind::Change, None)
    }

    pub(crate) fn at_home() -> Option<Self> {
        Self::new(Kind::AtHome, None)
    }

    #[expect(clippy::unnecessary_wraps, reason = "a list may have no route")]
    fn new(kind: Kind, keyring: Option<&str>) -> Option<Self> {
        let keyring = keyring.map(str::to_owned);
        Some(Self { kind, keyring })
    }

    pub(super) fn is_by_id(&self) -> bool {
        self.kind != Kind::AtHome && self.keyring.is_none()
    }
}

fn keyring_of(name: &str) -> Option<&str> {
    name.split_once('/').map(|(keyring, _)| keyring)
}
