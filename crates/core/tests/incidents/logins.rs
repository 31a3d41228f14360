//! Attacks on logins, credentials and revocations. Nodes verify tokens, so there are none here.

use crate::incidents::cluster::{Cluster, key, who};
use crate::incidents::restore::replay;
use crate::incidents::rules::{add, remove, rule};
use conclave_core::access::LoginStep;
use conclave_core::audit::Replayed;
use conclave_core::limits::LOGIN_KEPT_MS;
use conclave_core::{
    Authentication, Change, CredentialId, Ended, Permission, Refusal, Revision, Rule, Standing,
    Table, Target, TimeMs, UseRecord, UseRefusal,
};

pub(crate) const ISSUER: &str = "issuer https://i.example";
pub(crate) const BINDING: &str = "bind ann to https://i.example when sub = 1";
pub(crate) const LOGIN: Authentication = Authentication::Login([5; 32]);
pub(crate) const CREDENTIAL: Authentication = Authentication::Credential(CredentialId([0x11; 16]));

pub(crate) fn credential(scope: &str) -> String {
    format!(
        "credential ann {} for {scope} until 1970-01-01T00:01:00Z",
        "11".repeat(16)
    )
}

pub(crate) fn refresh(keys: &str) -> Change {
    let (issuer, keys) = ("https://i.example".to_owned(), keys.to_owned());
    Change::Login(LoginStep::Refresh { issuer, keys })
}

impl Cluster {
    pub(crate) fn with_issuer() -> Self {
        let mut it = Self::with_rules(&[
            "allow ann user on *",
            "allow root refresh on *",
            ISSUER,
            BINDING,
        ]);
        it.must("root", refresh("one"));
        it
    }

    /// As a node proposes it that has verified a token on this state.
    pub(crate) fn login(&self, binding: &str) -> Change {
        Change::Login(LoginStep::LogIn {
            binding: rule(binding).into(),
            audience: None,
            keys: self
                .state
                .logins()
                .key_set("https://i.example")
                .map_or(Revision(0), |it| it.revision),
            authority: [9; 32],
        })
    }

    pub(crate) fn logged_in() -> Self {
        let mut it = Self::with_issuer();
        it.write_by(("ann", LOGIN), it.login(BINDING))
            .expect("ann has a binding");
        it
    }

    pub(crate) fn check_reload(&self) {
        let mut copy = self.clone();
        assert!(copy.reloaded() == copy.state);
    }

    fn uses(&self, authentication: Authentication) -> UseRecord {
        UseRecord {
            authentication,
            ..self.encryption("ann", 1)
        }
    }

    pub(crate) fn may(&self, authentication: Authentication, act: Permission, name: &str) -> bool {
        let (ann, name) = (who("ann"), key(name));
        let call = self.state.call(&ann, &authentication, "");
        self.state
            .access()
            .decide(&call, act, Target::key(&name, None))
            .is_ok()
    }
}

#[test]
fn rules_about_names_read_back_and_do_not_mislead() {
    let revocation = format!("revoke certificate {}", "ab".repeat(32));
    for line in [
        "issuer https://i.example/v2.0 for \"a b\"",
        "bind ann to https://i.example when sub = repo:a/b and job = a/b.yml@refs/heads/main",
        "bind ann to spiffe://a.example when sub = spiffe://a.example/api",
        "admit * on a",
        &credential("a/k"),
        &revocation,
    ] {
        assert_eq!(rule(line).to_string(), line);
    }
    for (line, words) in [
        ("issuer http://i.example", "`https://`"),
        ("issuer spiffe://a.example/api", "trust domain"),
        (
            "bind * to https://i.example when sub = 1",
            "may contain only",
        ),
        ("bind ann to https://i.example", "`when`"),
        (
            "bind ann to https://i.example when ref = main",
            "the claim `sub`",
        ),
        (
            "bind ann to https://i.example when sub = 1 and sub = 2",
            "one rule for each",
        ),
        (
            "bind ann to https://i.example when sub = 1 and email = ann@a.example",
            "e-mail",
        ),
        (
            "bind ann to https://i.example when sub = repo:*",
            "double quotes",
        ),
        (
            "bind ann to https://i.example when sub = spiffe://a.example/api",
            "trust domain",
        ),
        (
            "bind ann to spiffe://a.example when sub = spiffe://a.example.org/api",
            "trust domain",
        ),
        (
            "bind ann to https://i.example when sub = 1 on a",
            "the end of the rule",
        ),
        ("admit ann on *", "one keyring"),
        (&credential("a").replace("00Z", "00+01:00"), "in UTC"),
        (&credential("a").replace("01-01T", "02-30T"), "in UTC"),
        (
            &revocation
                .to_uppercase()
                .replace("REVOKE CERTIFICATE", "revoke certificate"),
            "64 hexadecimal",
        ),
    ] {
        let error = line.parse::<Rule>().unwrap_err().to_string();
        assert!(error.contains(words), "{line}: {error}");
    }
    let mut cluster = Cluster::with_rules(&[&credential("a")]);
    assert_eq!(cluster.refuses("root", add(BINDING)), "ISSUER_NOT_FOUND");
    for same_id in [credential("b"), credential("b").replace("ann", "bob")] {
        assert_eq!(cluster.refuses("root", add(&same_id)), "CREDENTIAL_EXISTS");
    }
}

#[test]
fn a_login_on_old_rules_or_old_keys_is_not_recorded() {
    let revocation = Change::add_rule(Rule::revoking(&[5; 32]));
    for change in [
        remove(BINDING),
        remove(ISSUER),
        refresh("two"),
        revocation,
        add("deny ann all on *"),
    ] {
        let mut cluster = Cluster::with_issuer();
        cluster.must("root", add(&format!("{ISSUER} for another")));
        let login = cluster.login(BINDING);
        cluster.must("root", change);
        assert_eq!(
            cluster.write_by(("ann", LOGIN), login),
            Err(Refusal::Conflict)
        );
    }
    let mut cluster = Cluster::with_issuer();
    assert_eq!(
        cluster.write_by(("root", LOGIN), cluster.login(BINDING)),
        Err(Refusal::Conflict)
    );
}

#[test]
fn a_certificate_counts_only_with_its_login_and_no_new_rule_brings_it_back() {
    for line in [BINDING, ISSUER] {
        let mut cluster = Cluster::logged_in();
        assert!(cluster.records(cluster.uses(LOGIN)));
        assert!(!cluster.records(cluster.uses(Authentication::Login([6; 32]))));
        let now = cluster.state.time();
        assert_eq!(
            cluster.state.standing(&who("root"), &LOGIN, now),
            Standing::Ended(Ended::Login)
        );
        cluster.check_reload();
        cluster.must("root", remove(line));
        cluster.must("root", add(line));
        assert!(!cluster.records(cluster.uses(LOGIN)));
        assert_eq!(
            cluster
                .state
                .logins()
                .key_set("https://i.example")
                .is_some(),
            line == BINDING
        );
        cluster.check_reload();
    }
}

/// Neither a login nor the passing of time changes a revision.
#[test]
fn a_node_that_lags_is_wrong_in_neither_direction() {
    let mut cluster = Cluster::with_issuer();
    cluster.must("root", add(&credential("*")));
    let refusal = Some(UseRefusal::AuthenticationEnded);
    let refused = UseRecord {
        refusal,
        ..cluster.uses(LOGIN)
    };
    assert!(cluster.records(refused.clone()));
    cluster
        .write_by(("ann", LOGIN), cluster.login(BINDING))
        .unwrap();
    assert!(!cluster.records(refused));
    for (authentication, end) in [(CREDENTIAL, 60_000), (LOGIN, 1_000 + LOGIN_KEPT_MS)] {
        let record = cluster.uses(authentication);
        cluster.time = end - 1;
        assert!(cluster.records(record.clone()));
        cluster.time = end;
        assert!(!cluster.records(record));
    }
    // The next login clears the old ones away.
    cluster
        .write_by(
            ("ann", Authentication::Login([6; 32])),
            cluster.login(BINDING),
        )
        .unwrap();
    assert_eq!(
        cluster
            .rows()
            .keys()
            .filter(|(table, _)| *table == Table::Logins)
            .count(),
        3
    );
}

#[test]
fn a_credential_stays_in_its_scope_and_out_of_closed_keyrings() {
    for (scope, expected) in [
        ("*", [true; 3]),
        ("a", [true, true, false]),
        ("a/k", [true, false, false]),
    ] {
        let cluster = Cluster::with_rules(&["allow ann user on *", &credential(scope)]);
        assert_eq!(
            ["a/k", "a/l", "b/k"].map(|it| cluster.may(CREDENTIAL, Permission::Encrypt, it)),
            expected
        );
        assert!(!cluster.may(CREDENTIAL, Permission::RotateKey, "a/k"));
    }
    let mut cluster = Cluster::logged_in();
    for line in [
        "allow ann admin,user on a",
        &credential("*"),
        "close a",
        "admit bob on a",
        "admit ann on b",
    ] {
        cluster.must("root", add(line));
        cluster.must("root", add("allow root admin on a"));
    }
    let all = |cluster: &Cluster| {
        [Authentication::Certificate([1; 32]), LOGIN, CREDENTIAL]
            .map(|it| cluster.may(it, Permission::Encrypt, "a/k"))
    };
    assert_eq!(all(&cluster), [true, false, false]);
    cluster.must("ann", add("admit ann on a"));
    assert_eq!(all(&cluster), [true; 3]);
}

#[test]
fn a_restore_brings_back_no_key_that_the_issuer_has_withdrawn() {
    for (keys, expected) in [("one", Replayed::Needless), ("two", Replayed::ToRepeat)] {
        let mut old = Cluster::with_issuer();
        old.leaves();
        let mut new = old.state.clone();
        old.must("root", refresh(keys));
        let record = old.leaves().remove(0);
        assert_eq!(replay(&mut new, &record), expected);
        assert_eq!(
            new.logins().key_set("https://i.example").is_some(),
            keys == "one"
        );
    }
}

#[test]
fn a_login_does_not_last_longer_after_the_time_was_wrong() {
    let mut cluster = Cluster::with_issuer();
    cluster.tick_at(1 << 40);
    cluster
        .write_by(("ann", LOGIN), cluster.login(BINDING))
        .unwrap();
    cluster.time = 2_000;
    cluster.must("root", Change::CorrectTime);
    assert!(
        cluster
            .state
            .standing(&who("ann"), &LOGIN, TimeMs(2_000))
            .check()
            .is_err()
    );
}

#[test]
fn a_login_cannot_join_the_custodians() {
    let recipient = "age1ann".to_owned();
    let answer = Cluster::logged_in().write_by(("ann", LOGIN), Change::JoinCustody { recipient });
    assert!(matches!(answer, Err(Refusal::PermissionDenied(_))));
}

#[test]
fn a_write_that_failed_with_an_ended_login_can_be_repeated_after_a_new_login() {
    let mut cluster = Cluster::with_issuer();
    cluster.must("root", add("allow ann admin on a"));
    let write = |it: &mut Cluster| it.ask_by(1_000, ("ann", LOGIN), add("allow bob user on a"));
    assert_eq!(
        write(&mut cluster).unwrap_err().reason(),
        "AUTHENTICATION_ENDED"
    );
    cluster
        .write_by(("ann", LOGIN), cluster.login(BINDING))
        .unwrap();
    assert!(write(&mut cluster).is_ok());
}
