//! Sealed nodes, new nodes, and nodes that need the shares of a new root key.

use super::{Attendee, View, is_silent, may_pass};
use crate::custody::unseal::{Progress, give_to};
use crate::error::Error;
use crate::fleet::{self, Node};

impl Attendee<'_> {
    /// Gives the share to the nodes that the custodian wants to unseal. Returns what is missing.
    pub(super) async fn unseal(&mut self, view: &View) -> Result<Vec<String>, Error> {
        let sender = self.sender.as_mut().expect("the caller has a share");
        sender.note_members(view.answers.iter().map(|(node, _)| node));
        // Each call of a node that is down takes seconds.
        let nodes: Vec<_> = view
            .answers
            .iter()
            .filter(|answer| !is_silent(answer))
            .map(|(node, _)| node.clone())
            .collect();
        self.left.extend(view.silent());
        // A script could not admit a node that it has not named.
        let can_admit = sender.can_ask || !self.options.send.trusted.is_empty();
        let late = sender
            .late_members()
            .await?
            .into_iter()
            .filter(|_| can_admit);
        let mut missing: Vec<_> = late.map(|name| format!("{name} to join")).collect();
        let seen = sender.meet(nodes.clone(), |_| false).await?;
        let has_agreed = self.options.has_agreed || !sender.can_ask;
        self.consent.ask(&seen, sender, has_agreed).await?;
        for node in nodes.iter().filter(|node| self.consent.refuses(node)) {
            self.left
                .insert(format!("{} has not got your share", node.name));
        }
        let wanted = nodes.into_iter().filter(|node| self.consent.allows(node));
        // A custodian who accepts the first node of a restored cluster only now also forgets the old nodes only now.
        sender.note_members(view.answers.iter().map(|(node, _)| node));
        let given = give_to(sender, wanted.collect()).await?;
        let failed = seen
            .into_iter()
            .filter_map(|(node, seen)| Some((node, Err(seen.err()?))));
        for (node, progress) in given.into_iter().chain(failed) {
            let name = &node.name;
            match progress {
                Ok(Progress::Keyless) => {}
                Ok(progress @ Progress::Counted(_)) if !progress.is_finished() => {
                    missing.push(format!("other custodians to unseal {name}: {progress}"));
                }
                Ok(Progress::Counted(_) | Progress::UnsealedAlready) => {
                    self.consent.note_unsealed(&node);
                    self.report(format!("{name} is unsealed"));
                }
                Ok(progress @ Progress::NotSent(_)) => {
                    missing.push(format!("{name} to catch up: {progress}"));
                }
                Err(error) if fleet::without_answer(&error) == "unreachable" => {
                    _ = self.left.insert(format!("{name} does not answer"));
                }
                Err(error) if may_pass(&error) => missing.push(format!("{name}: {error}")),
                Ok(Progress::Unknown(why)) => self.give_up(&node, why),
                Err(error) => self.give_up(&node, error.into()),
            }
        }
        Ok(missing)
    }

    fn give_up(&mut self, node: &Node, why: Error) {
        self.consent.refuse(node);
        self.fail_later(why);
    }
}
