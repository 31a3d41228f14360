//! [`Consent`]: which nodes a custodian is willing to unseal, for as long as one procedure runs.

use super::sender::{Seen, Sender};
use super::status::{answered, needs_share};
use crate::dialog::Topic;
use crate::error::Error;
use crate::fleet::{Answer, Node};
use crate::text;
use conclave_client::v1::{CustodyStatus, SealState};
use std::collections::BTreeMap;

/// What the custodian has decided about the nodes, by their ids.
#[derive(Default)]
pub(super) struct Consent {
    /// Whether the node may get the share. This holds until it is unsealed, or is sealed for another reason.
    answers: BTreeMap<u64, bool>,
    reasons: BTreeMap<u64, String>,
}

impl Consent {
    pub(super) fn allows(&self, node: &Node) -> bool {
        self.answers.get(&node.id) == Some(&true)
    }

    pub(super) fn refuses(&self, node: &Node) -> bool {
        self.answers.get(&node.id) == Some(&false)
    }

    pub(super) fn refuse(&mut self, node: &Node) {
        self.answers.insert(node.id, false);
    }

    /// Ends the consent for a node that is unsealed, so that its next seal is news.
    pub(super) fn note_unsealed(&mut self, node: &Node) {
        self.answers.remove(&node.id);
        self.reasons.insert(node.id, String::new());
    }

    /// Decides about each node that needs the share, and asks unless the custodian `has_agreed`.
    ///
    /// Somebody may have sealed a node because it was attacked. So a custodian who came for something else must see the reason, and
    /// `has_agreed` does not cover a seal that comes while the command runs.
    pub(super) async fn ask(
        &mut self,
        seen: &[Answer<Seen>],
        sender: &Sender<'_>,
        has_agreed: bool,
    ) -> Result<(), Error> {
        for (node, Seen { status, .. }) in answered(seen) {
            let before = self.reasons.insert(node.id, status.seal_reason.clone());
            let is_news = before.is_some_and(|reason| reason != status.seal_reason);
            if !needs_share(status) || (!is_news && self.answers.contains_key(&node.id)) {
                continue;
            }
            let vouching = answered(seen)
                .filter(|(_, other)| awaits(&other.status, node.id, sender.share.set.generation.0));
            let is_unsealed = status.state() == SealState::Unsealed;
            // An unknown node gets its own question.
            let is_yes =
                if sender.to(node).is_err() || (is_unsealed && 2 * vouching.count() > seen.len()) {
                    true
                } else if has_agreed {
                    !is_news
                } else {
                    let why = if is_unsealed {
                        format!(
                            "{} asks for the new shares, but the other nodes do not wait for it",
                            node.name
                        )
                    } else {
                        format!("{} is sealed: {}", node.name, status.seal_reason)
                    };
                    let dialog = sender.context.dialog;
                    dialog.explain(&text::join_lines(["", &why]));
                    dialog
                        .agrees(
                            Topic::Unseal,
                            "Do you know why, and do you want to unseal it?",
                        )
                        .await?
                };
            self.answers.insert(node.id, is_yes);
        }
        Ok(())
    }
}

/// Returns whether the author of this status expects that `node` needs the root key of this generation. One that lags cannot know yet.
fn awaits(status: &CustodyStatus, node: u64, generation: u32) -> bool {
    status.generation < generation
        || status
            .renewal
            .iter()
            .any(|renewal| renewal.awaited_nodes.contains(&node))
}
