//! A token never has more than its source: no more rights, and no longer life.

use crate::incidents::approvals::suspend;
use crate::incidents::cluster::{Cluster, HOUR};
use crate::incidents::logins::{CREDENTIAL, credential};
use crate::incidents::rules::{add, remove};
use conclave_core::access::{LoginStep, TokenStep, TokenTerms};
use conclave_core::refusal::LoginRefusal;
use conclave_core::{Authentication, Change, Permission, Refusal};

pub(crate) const CERTIFICATE: Authentication = Authentication::Certificate([1; 32]);

impl Cluster {
    pub(crate) fn step(&mut self, proof: Authentication, step: TokenStep) -> Result<(), Refusal> {
        self.write_by(("ann", proof), Change::Login(LoginStep::Token(step)))
            .map(drop)
    }

    /// Asks for the longest terms.
    pub(crate) fn issue(
        &mut self,
        source: Authentication,
        id: u8,
    ) -> Result<Authentication, Refusal> {
        let terms = TokenTerms {
            ttl_ms: u64::MAX,
            age_max_ms: u64::MAX,
            is_renewable: true,
        };
        let id = [id; 32];
        self.step(
            source,
            TokenStep::Issue {
                id,
                terms,
                verified: None,
            },
        )?;
        Ok(Authentication::Login(id))
    }

    pub(crate) fn renew(&mut self, token: Authentication) -> Result<(), Refusal> {
        self.step(token, TokenStep::Renew { ttl_ms: u64::MAX })
    }

    pub(crate) fn accepts(&self, token: Authentication) -> bool {
        self.may(token, Permission::Encrypt, "a/k")
    }
}

#[test]
fn a_token_has_the_scope_and_the_end_of_its_credential() {
    let mut it = Cluster::with_rules(&["allow ann user on *", &credential("a")]);
    let token = it.issue(CREDENTIAL, 2).unwrap();
    let child = it.issue(token, 3).unwrap();
    assert!(it.accepts(child) && !it.may(child, Permission::Encrypt, "b/k"));
    it.check_reload();
    let mut revoked = it.clone();
    revoked.must("root", remove(&credential("a")));
    it.renew(child).unwrap();
    it.tick_at(60_000);
    for mut ended in [it, revoked] {
        assert!(!ended.accepts(token) && !ended.accepts(child));
        assert!(ended.renew(child).is_err() && ended.issue(token, 4).is_err());
    }
}

#[test]
fn neither_renewals_nor_children_keep_a_token_for_more_than_a_day() {
    let mut it = Cluster::with_rules(&["allow ann user on *"]);
    let token = it.issue(CERTIFICATE, 2).unwrap();
    let forgotten = it.issue(token, 3).unwrap();
    for half_hours in 1..=48 {
        it.tick_at(half_hours * HOUR / 2);
        it.renew(token).unwrap();
        assert_eq!(it.accepts(forgotten), half_hours <= 2);
    }
    let late = it.issue(token, 4).unwrap();
    it.tick_at(24 * HOUR + 2_000);
    assert!(!it.accepts(token) && !it.accepts(late));
}

#[test]
fn a_revocation_ends_all_generations_and_there_are_few() {
    let mut it = Cluster::with_rules(&["allow ann user on *"]);
    let mut line = vec![CERTIFICATE];
    for id in 2..6 {
        line.push(it.issue(line[line.len() - 1], id).unwrap());
    }
    assert!(it.accepts(line[4]) && it.issue(line[4], 9).is_err());
    it.step(line[2], TokenStep::Revoke).unwrap();
    let accepted: Vec<_> = line.iter().map(|token| it.accepts(*token)).collect();
    assert_eq!(accepted, [true, true, false, false, false]);
    it.check_reload();
}

/// Its proposal would outlive it, and then the revocation of its source.
#[test]
fn a_token_cannot_ask_for_approvals() {
    let mut it = Cluster::guarded();
    it.pass(add("allow ann admin on a"));
    let token = it.issue(CERTIFICATE, 2).unwrap();
    let unadmitted = it.write_by(("ann", token), suspend());
    assert!(
        matches!(unadmitted, Err(Refusal::PermissionDenied(_))),
        "a token is no certificate"
    );
    it.pass(add("admit ann on a"));
    let refusal = it.write_by(("ann", token), suspend());
    assert_eq!(refusal, Err(LoginRefusal::NoProposal.into()));
}
