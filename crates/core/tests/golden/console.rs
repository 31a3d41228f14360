//! The commands and the rows of passkeys and sessions.

use crate::golden::{golden, values};
use conclave_core::access::{ConsoleStep, PublicPasskey};
use conclave_core::{
    Actor, Authentication, Body, Change, ClusterId, Command, Later, Level, LogIndex, NodeId,
    Outcome, PrincipalName, State, Table, TimeMs, Written, no_signatures,
};

#[test]
fn the_console_is_written_as_before() {
    let (root, passkey) = (PrincipalName::new("root").unwrap(), "SHA256:a".to_owned());
    let public = PublicPasskey {
        id: vec![1],
        key: vec![2],
        fingerprint: passkey.clone(),
        later: Later(()),
    };
    let (certified, browser) = (Authentication::Certificate([1; 32]), |it| {
        Authentication::Console([it; 32])
    });
    let (mut state, mut written) = (State::new(), Vec::new());
    let form = Body::FormAt {
        cluster: ClusterId([1; 16]),
        admins: vec![root.clone()],
        level: Level::SECOND,
    };
    state.apply(LogIndex(1), Command::new(NodeId(1), form), no_signatures);
    for (number, (by, step)) in (2..).zip([
        (certified, ConsoleStep::Invite { code: [2; 32] }),
        (browser(2), ConsoleStep::AddPasskey(public.into())),
        (
            browser(3),
            ConsoleStep::SignIn {
                passkey: passkey.clone(),
                challenge: TimeMs(7),
            },
        ),
        (
            certified,
            ConsoleStep::Renew {
                passkey: passkey.clone(),
            },
        ),
        (browser(3), ConsoleStep::SignOut { everywhere: true }),
        (
            certified,
            ConsoleStep::Revoke {
                principal: root.clone(),
                passkey: Some(passkey),
                is_own: true,
            },
        ),
    ]) {
        let mut command = values::write(
            number,
            Actor::Principal(root.clone(), by),
            Change::Console(step),
        );
        command.time = TimeMs(7);
        written.push(("command".to_owned(), command.encode()));
        let outcome = state.apply(LogIndex(number.into()), command, no_signatures);
        assert_eq!(outcome, Outcome::Written(Ok(Written::Done)));
        let rows = state
            .take_changes()
            .into_iter()
            .filter(|it| it.table == Table::Logins);
        written.extend(rows.map(|it| {
            (
                "row".to_owned(),
                [it.key, it.value.unwrap_or_default()].concat(),
            )
        }));
    }
    golden("console.txt", &written);
}
