//! Lets the uses of several calls share a commit (docs/adr/0097).

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::Shared;

/// Holds the audit records of its members back until it is dropped. So a door must wait for nothing while it has one.
pub struct Group {
    _open: oneshot::Sender<()>,
    member: Member,
}

/// Marks the calls of a [`Group`].
#[derive(Clone)]
pub struct Member(Shared<oneshot::Receiver<()>>);

impl Default for Group {
    fn default() -> Self {
        let (open, closed) = oneshot::channel();
        Self {
            _open: open,
            member: Member(closed.shared()),
        }
    }
}

impl Group {
    pub fn member(&self) -> Member {
        self.member.clone()
    }
}

impl Member {
    /// Ends when the group is dropped.
    pub async fn await_others(&self) {
        let _dropped = self.0.clone().await;
    }
}
