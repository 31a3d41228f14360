//! [`Rollbacks`]: the members that went back in time, as when a node is started from an older copy of its disk.
//!
//! Only a leader can notice this, and only in its term: the node denies an entry that it has confirmed. So the leader keeps a note, and
//! tells the node whenever the node asks for the time. The node keeps a note too, and reports the fault until it is replaced.

use conclave_core::NodeId;
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The name of the node's note.
pub(crate) const NOTE: &str = "rollbacks";
/// An answer with this header says that its caller went back in time. Older versions ignore it.
pub(crate) const HEADER: &str = "conclave-caller-went-back";

/// Each node that went back, with the member that has noticed it.
pub(crate) type Witnesses = BTreeMap<NodeId, NodeId>;

#[derive(Default)]
pub(crate) struct Rollbacks(watch::Sender<Witnesses>);

impl Rollbacks {
    /// The first witness stays.
    pub(crate) fn insert(&self, node: NodeId, witness: NodeId) {
        self.0.send_if_modified(|all| {
            let is_new = !all.contains_key(&node);
            all.entry(node).or_insert(witness);
            is_new
        });
    }

    pub(crate) fn witness_of(&self, node: NodeId) -> Option<NodeId> {
        self.0.borrow().get(&node).copied()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Witnesses> {
        self.0.subscribe()
    }
}
