//! Attacks on passkeys and sessions. Nodes verify the signatures, so there are none here.

use crate::incidents::approvals::{COUNTS, DONE, enrol, suspend};
use crate::incidents::cluster::{Cluster, who};
use crate::incidents::logins::LOGIN;
use crate::incidents::restore::{reincarnate, replay};
use crate::incidents::rules::{add, remove};
use conclave_core::access::{ConsoleStep, PublicPasskey};
use conclave_core::audit::Replayed;
use conclave_core::limits::{
    CHALLENGE_AHEAD_MS, CHALLENGE_LIFE_MS, INVITATION_LIFE_MS, PASSKEY_LIFE_MS, PASSKEYS_MAX,
    SESSION_LIFE_MS, SESSIONS_MAX,
};
use conclave_core::refusal::ApprovalRefusal as No;
use conclave_core::{Authentication, Change, Later, Level, Refusal, TimeMs, Written};

pub(crate) const CODE: [u8; 32] = [200; 32];
pub(crate) const REFUSED: Result<Written, Refusal> = Err(Refusal::Conflict);

fn session(number: u8) -> Authentication {
    Authentication::Console([number; 32])
}

pub(crate) fn invite() -> Change {
    Change::Console(ConsoleStep::Invite { code: CODE })
}

fn renew(number: u8) -> Change {
    Change::Console(ConsoleStep::Renew {
        passkey: fingerprint(number),
    })
}

pub(crate) fn fingerprint(number: u8) -> String {
    format!("SHA256:k{number}k{:0<40}", "")
}

pub(crate) fn passkey(number: u8) -> Change {
    let (id, key, fingerprint) = (vec![number], vec![number], fingerprint(number));
    Change::Console(ConsoleStep::AddPasskey(
        PublicPasskey {
            id,
            key,
            fingerprint,
            later: Later(()),
        }
        .into(),
    ))
}

pub(crate) fn revoke(name: &str, passkey: Option<u8>, is_own: bool) -> Change {
    let (principal, passkey) = (who(name), passkey.map(fingerprint));
    Change::Console(ConsoleStep::Revoke {
        principal,
        passkey,
        is_own,
    })
}

impl Cluster {
    /// The session has the number of the passkey.
    pub(crate) fn enter(&mut self, name: &str, number: u8) {
        self.must(name, invite());
        self.write_by((name, Authentication::Console(CODE)), passkey(number))
            .expect("the code is right");
        self.sign_in(name, number, number, self.time)
            .expect("the passkey is new");
    }

    /// Ann has the passkeys and the sessions 1 and 2.
    pub(crate) fn with_passkeys() -> Self {
        let mut it = Self::with_rules(&[]);
        it.enter("ann", 1);
        it.enter("ann", 2);
        it
    }

    pub(crate) fn sign_in(
        &mut self,
        name: &str,
        passkey: u8,
        number: u8,
        challenge: u64,
    ) -> Result<Written, Refusal> {
        let step = ConsoleStep::SignIn {
            passkey: fingerprint(passkey),
            challenge: TimeMs(challenge),
        };
        self.write_by((name, session(number)), Change::Console(step))
    }

    /// Also checks that a restarted node would know the same.
    pub(crate) fn sessions(&self) -> Vec<u8> {
        let mut copy = self.clone();
        assert!(copy.reloaded() == copy.state);
        let counts = |it: &u8| {
            self.state
                .standing(&who("ann"), &session(*it), TimeMs(self.time))
                .check()
                .is_ok()
        };
        (0..=u8::MAX).filter(counts).collect()
    }
}

#[test]
fn a_code_adds_one_passkey_for_its_own_principal_in_time() {
    let (mut cluster, by) = (Cluster::with_rules(&[]), Authentication::Console(CODE));
    cluster.must("ann", invite());
    assert_eq!(cluster.write_by(("bob", by), passkey(1)), REFUSED);
    assert_eq!(cluster.write_by(("ann", session(1)), passkey(1)), REFUSED);
    assert_eq!(cluster.write("ann", passkey(1)), REFUSED);
    let mut late = cluster.clone();
    late.time += INVITATION_LIFE_MS;
    assert_eq!(late.write_by(("ann", by), passkey(1)), REFUSED);
    assert_eq!(cluster.write_by(("ann", by), passkey(1)), Ok(Written::Done));
    assert_eq!(cluster.write_by(("ann", by), passkey(2)), REFUSED);
    assert!(cluster.sessions().is_empty());
}

/// Otherwise an hour, or a stolen cookie, would become a year.
#[test]
fn only_a_certificate_gets_a_code() {
    let mut cluster = Cluster::logged_in();
    cluster.enter("ann", 1);
    let changes = [
        (LOGIN, invite()),
        (session(1), invite()),
        (session(1), renew(1)),
        (LOGIN, revoke("ann", None, true)),
    ];
    for (by, change) in changes {
        assert_eq!(
            cluster.write_by(("ann", by), change).unwrap_err().reason(),
            "CERTIFICATE_NEEDED"
        );
    }
    assert!(matches!(
        Cluster::at(Level::FIRST).write("root", invite()),
        Err(Refusal::AboveLevel { .. })
    ));
}

#[test]
fn a_challenge_counts_once_and_only_now() {
    let mut cluster = Cluster::with_passkeys();
    let used = cluster.time;
    assert_eq!(cluster.sign_in("ann", 1, 9, used), REFUSED);
    assert_eq!(
        cluster.sign_in("ann", 1, 9, used + CHALLENGE_AHEAD_MS + 1),
        REFUSED
    );
    assert_eq!(cluster.sign_in("bob", 1, 9, used + 1), REFUSED);
    assert_eq!(cluster.sign_in("ann", 3, 9, used + 1), REFUSED);
    cluster.time += CHALLENGE_LIFE_MS + 1;
    assert_eq!(cluster.sign_in("ann", 1, 9, used + 1), REFUSED);
    assert_eq!(cluster.sign_in("ann", 1, 3, used + 2), Ok(Written::Done));
    assert_eq!(cluster.sessions(), [1, 2, 3]);
}

#[test]
fn sessions_and_passkeys_end_by_themselves() {
    let mut cluster = Cluster::with_passkeys();
    cluster.time += SESSION_LIFE_MS;
    assert!(cluster.sessions().is_empty());
    cluster.time += PASSKEY_LIFE_MS - SESSION_LIFE_MS;
    assert_eq!(cluster.sign_in("ann", 1, 3, cluster.time), REFUSED);
    // The other passkey may be a thief's.
    cluster.must("ann", invite());
    cluster.must("ann", renew(1));
    assert_eq!(cluster.sign_in("ann", 2, 3, cluster.time), REFUSED);
    assert_eq!(
        cluster.sign_in("ann", 1, 3, cluster.time),
        Ok(Written::Done)
    );
    assert_eq!(cluster.refuses("bob", renew(1)), "PASSKEY_NOT_FOUND");
    cluster.must("root", add("deny ann all on *"));
    assert_eq!(cluster.sign_in("ann", 1, 4, cluster.time + 1), REFUSED);
}

#[test]
fn an_account_is_bounded() {
    let mut cluster = Cluster::with_passkeys();
    for number in (3..).take(PASSKEYS_MAX - 2) {
        cluster.enter("ann", number);
    }
    cluster.must("ann", invite());
    assert_eq!(
        cluster
            .write_by(("ann", Authentication::Console(CODE)), passkey(99))
            .unwrap_err()
            .reason(),
        "LIMIT_REACHED"
    );
    for number in (100..).take(SESSIONS_MAX) {
        cluster
            .sign_in("ann", 1, number, cluster.time + u64::from(number))
            .unwrap();
    }
    assert!(
        cluster
            .sessions()
            .into_iter()
            .eq((100..).take(SESSIONS_MAX))
    );
}

#[test]
fn each_way_to_end_a_session_ends_the_right_ones() {
    let sign_out = |everywhere| Change::Console(ConsoleStep::SignOut { everywhere });
    let own = Authentication::Certificate([1; 32]);
    for (by, change, left) in [
        (("ann", session(1)), sign_out(false), &[2][..]),
        (("ann", session(1)), sign_out(true), &[]),
        (("bob", own), sign_out(true), &[1, 2]),
        (("ann", session(9)), sign_out(true), &[1, 2]),
        (("ann", own), revoke("ann", Some(2), true), &[1]),
        (("ann", own), revoke("ann", Some(3), true), &[1, 2]),
        (("root", own), revoke("ann", None, false), &[]),
        (("bob", own), revoke("ann", None, false), &[1, 2]),
        (("bob", own), revoke("ann", None, true), &[1, 2]),
    ] {
        let mut cluster = Cluster::with_passkeys();
        drop(cluster.write_by(by, change.clone()));
        assert_eq!(cluster.sessions(), left, "{by:?} {change:?}");
    }
}

#[test]
fn a_revoked_certificate_takes_its_passkeys_and_its_code_for_good() {
    let (mut cluster, root) = (
        Cluster::with_passkeys(),
        ("root", Authentication::Certificate([2; 32])),
    );
    cluster.must("ann", invite());
    let revocation = format!("revoke certificate {}", "01".repeat(32));
    for change in [add(&revocation), remove(&revocation)] {
        cluster.write_by(root, change).unwrap();
        assert!(cluster.sessions().is_empty() && cluster.state.logins().accounts().is_empty());
    }
}

#[test]
fn a_restore_ends_sessions_and_keeps_revocations() {
    let mut old = Cluster::with_passkeys();
    let mut new = old.clone();
    old.leaves();
    old.must("ann", revoke("ann", Some(1), true));
    let record = old.leaves().remove(0);
    assert_eq!(replay(&mut new.state, &record), Replayed::Done);
    reincarnate(&mut new.state);
    new.index = 1 << 20;
    assert!(
        new.state
            .standing(&who("ann"), &session(2), TimeMs(new.time))
            .check()
            .is_err()
    );
    assert_eq!(
        [1, 2].map(|it| new.sign_in("ann", it, 9, new.time + 1).is_ok()),
        [false, true]
    );
}

#[test]
fn a_wrong_time_neither_prolongs_a_session_nor_locks_a_passkey() {
    let mut cluster = Cluster::with_rules(&[]);
    cluster.tick_at(1 << 40);
    cluster.enter("ann", 1);
    cluster.time = 2_000;
    cluster.must("root", Change::CorrectTime);
    assert!(cluster.sessions().is_empty());
    assert_eq!(
        cluster.state.logins().accounts()[&who("ann")].passkeys[0].until,
        TimeMs(2_000 + PASSKEY_LIFE_MS)
    );
    assert_eq!(cluster.sign_in("ann", 1, 2, 2_001), Ok(Written::Done));
}

#[test]
fn a_proposal_outlives_its_session_but_not_its_passkey() {
    let mut cluster = Cluster::guarded();
    cluster.enter("lead", 1);
    let Err(Refusal::Approval(No::Needed { id, .. })) =
        cluster.write_by(("lead", session(1)), suspend())
    else {
        panic!("the change needs approval");
    };
    let mut revoked = cluster.clone();
    revoked.must("lead", revoke("lead", Some(1), true));
    assert_eq!(revoked.state.proposals_for(&who("lead")).count(), 0);
    cluster.time += SESSION_LIFE_MS;
    assert_eq!(
        ["ciso", "dpo"].map(|it| cluster.sign(id, it, it)),
        [COUNTS, DONE]
    );
}

/// Otherwise a thief with an admin's certificate could take the approvers' keys away.
#[test]
fn the_passkeys_of_others_are_guarded_like_rules() {
    let mut cluster = Cluster::with_rules(&[
        &enrol("ciso", "ciso", "*"),
        &enrol("dpo", "dpo", "*"),
        "allow lead admin on *",
    ]);
    cluster.enter("ciso", 1);
    cluster.pass(add("require 2 of ciso,dpo,lead for access on *"));
    cluster.propose(revoke("ciso", None, false));
    assert!(
        cluster
            .leaves()
            .pop()
            .unwrap()
            .statement
            .ends_with("  revoke all passkeys of ciso\n")
    );
    assert_eq!(cluster.state.logins().accounts().len(), 1);
}

#[test]
fn a_revoked_passkey_loses_its_signatures() {
    let mut cluster = Cluster::guarded();
    cluster.enter("ciso", 1);
    cluster.pass(add(&enrol("ciso", "k1k", "a")));
    let id = cluster.propose(suspend());
    assert_eq!(cluster.sign(id, "ciso", "k1k@kms1"), COUNTS);
    assert_eq!(cluster.clone().sign(id, "dpo", "dpo"), DONE);
    cluster.must("ciso", revoke("ciso", Some(1), true));
    cluster.sessions();
    assert_eq!(cluster.sign(id, "dpo", "dpo"), COUNTS);
}
