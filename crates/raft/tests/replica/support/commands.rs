//! Commands that the tests propose.

use super::CLUSTER;
use conclave_core::{
    Actor, Authentication, Body, Change, Command, Later, NodeId, PrincipalName, RequestId, TimeMs,
    Write,
};

/// The same command, proposed by this node.
pub(crate) fn by(id: u64, command: Command) -> Command {
    let node = NodeId(id);
    Command { node, ..command }
}

pub(crate) fn form() -> Command {
    form_with(vec![PrincipalName::new("admin").unwrap()])
}

fn form_with(admins: Vec<PrincipalName>) -> Command {
    Command {
        node: NodeId(1),
        time: TimeMs(1),
        seed: [0; 32],
        body: Body::Form {
            cluster: CLUSTER,
            admins,
        },
    }
}

/// A write that leaves one audit record, however often it is proposed.
pub(crate) fn grant(number: u64) -> Command {
    write_with(number, |_| ())
}

/// The write of [`grant`], after `edit` has changed it.
pub(crate) fn write_with(number: u64, edit: impl FnOnce(&mut Write)) -> Command {
    let mut request = [0; 16];
    request[8..].copy_from_slice(&number.to_be_bytes());
    let change = Change::add_rule(
        format!("allow user-{number} user on ring-{}", number / 1_000)
            .parse()
            .unwrap(),
    );
    let mut write = Write {
        request: RequestId(request),
        attempt: 0,
        actor: Actor::Principal(
            PrincipalName::new("admin").unwrap(),
            Authentication::Certificate([1; 32]),
        ),
        source: "127.0.0.1:1".into(),
        change,
        later: Later::default(),
    };
    edit(&mut write);
    Command {
        node: NodeId(1),
        time: TimeMs(2),
        seed: [0; 32],
        body: Body::Write(write),
    }
}

/// A command with 21 bytes for each of `names` names. It changes nothing, because the cluster is already formed.
pub(crate) fn long(names: u64) -> Command {
    let name = |number| PrincipalName::new(&format!("principal-{number:010}")).unwrap();
    form_with((0..names).map(name).collect())
}
