//! The model's logins, credentials and revoked certificates, as docs/security/authentication.md explains them.

use super::{Model, Reason};
use crate::named::keyring_of;
use conclave_core::AuditRecord;
use prost_types::Timestamp;
use std::collections::BTreeMap;

/// The only issuer of simulated runs.
pub const ISSUER: &str = "https://issuer.example";
/// A principal for whom nobody ever has a good token.
pub const THIEF: &str = "thief";
const ENDED: Reason = "AUTHENTICATION_ENDED";
const LOGIN_MS: u64 = 65 * 60_000;

const TOKEN_AGE_MS: u64 = 24 * 3_600_000;
const GENERATIONS: usize = 4;

#[derive(Clone, Debug)]
pub(super) struct Login {
    /// Empty if a token has another source.
    binding: String,
    /// The kind and the id of the proof that a token was issued for.
    source: Option<(String, String)>,
    until_ms: u64,
    last_ms: u64,
    generation: usize,
}

/// The number in `for at most N ms`.
fn asked_ms(record: &AuditRecord) -> Result<u64, Reason> {
    let number = record
        .detail
        .split_once("for at most ")
        .and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
    number.ok_or("UNREADABLE")
}

fn holder(record: &AuditRecord) -> (String, String) {
    (record.principal.clone(), hex::encode(&record.credential_id))
}

impl Model {
    /// The scope of a proof that still counts. `None` for a certificate.
    fn scope_of(&self, record: &AuditRecord, kind: &str, id: &str) -> Result<Option<&str>, Reason> {
        let principal = &record.principal;
        if self.has(&format!("revoke certificate {id}")) {
            return Err(ENDED);
        }
        match kind {
            "login" => {
                let login = self.logins.get(&(principal.clone(), id.to_owned()));
                match &login
                    .filter(|it| record.time_ms < it.until_ms)
                    .ok_or(ENDED)?
                    .source
                {
                    Some((kind, id)) => self.scope_of(record, kind, id),
                    None => Ok(Some("*")),
                }
            }
            "credential" => {
                let start = format!("credential {principal} {id} for ");
                let rest = self.rules.0.iter().find_map(|it| it.strip_prefix(&start));
                let lasts = |until: &str| {
                    until.parse().is_ok_and(|it: Timestamp| {
                        (record.time_ms / 1_000).cast_signed() < it.seconds
                    })
                };
                let found = rest
                    .and_then(|it| it.split_once(" until "))
                    .filter(|(_, until)| lasts(until));
                found.map(|(scope, _)| Some(scope)).ok_or(ENDED)
            }
            _ => Ok(None),
        }
    }

    fn own_scope(&self, record: &AuditRecord) -> Result<Option<&str>, Reason> {
        self.scope_of(
            record,
            &record.authentication,
            &hex::encode(&record.credential_id),
        )
    }

    /// Whether the caller's proof still counts, and reaches the key.
    pub(super) fn check_proof(&self, record: &AuditRecord, key: &str) -> Result<(), Reason> {
        let (principal, Some(scope)) = (&record.principal, self.own_scope(record)?) else {
            return Ok(());
        };
        let keyring = keyring_of(key);
        let is_let_in = !self.has(&format!("close {keyring}"))
            || self.has(&format!("admit {principal} on {keyring}"));
        let reaches = ["*", keyring, key].contains(&scope);
        (reaches && is_let_in)
            .then_some(())
            .ok_or("PERMISSION_DENIED")
    }

    pub(super) fn log_in(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        let token = record
            .detail
            .strip_prefix("token ")
            .and_then(|it| it.split(' ').next());
        let mut login = Login {
            binding: record
                .detail
                .split('`')
                .nth(1)
                .unwrap_or_default()
                .to_owned(),
            source: None,
            until_ms: record.time_ms
                + if token.is_some() {
                    asked_ms(record)?
                } else {
                    LOGIN_MS
                },
            last_ms: record.time_ms + TOKEN_AGE_MS,
            generation: 1,
        };
        if login.binding.is_empty() {
            self.own_scope(record)?;
            if let Some(parent) = self.logins.get(&holder(record)) {
                (login.last_ms, login.generation) = (parent.last_ms, parent.generation + 1);
            }
            login.source = Some((record.authentication.clone(), holder(record).1));
        } else if !(self.has(&login.binding)
            && login
                .binding
                .starts_with(&format!("bind {} ", record.principal))
            && self.has_issuer_keys
            && record.principal != THIEF)
        {
            return Err("NO_LOGIN");
        }
        if login.generation > GENERATIONS {
            return Err("LIMIT_REACHED");
        }
        self.logins.insert(
            token.map_or_else(
                || holder(record),
                |it| (record.principal.clone(), it.to_owned()),
            ),
            login,
        );
        Ok(())
    }

    pub(super) fn renew_token(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        self.own_scope(record)?;
        let login = self.logins.get_mut(&holder(record)).ok_or("NO_LOGIN")?;
        login.until_ms = login.last_ms.min(record.time_ms + asked_ms(record)?);
        Ok(())
    }

    pub(super) fn revoke_token(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        self.own_scope(record)?;
        self.logins
            .remove(&holder(record))
            .map(drop)
            .ok_or("NO_LOGIN")
    }

    pub(super) fn refresh(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        self.may(record, "refresh", "*")?;
        self.check_issuer()?;
        self.has_issuer_keys = true;
        Ok(())
    }

    pub(super) fn check_issuer(&self) -> Result<(), Reason> {
        self.has(&format!("issuer {ISSUER}"))
            .then_some(())
            .ok_or("ISSUER_NOT_FOUND")
    }

    /// After the service key was replaced, all logins end. A node may end or shorten credentials, and change no other rule.
    pub(super) fn end_credentials(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        self.logins.clear();
        let parts = |line: &str| {
            let (start, until) = line.strip_prefix("credential ")?.split_once(" until ")?;
            Some((start.to_owned(), until.to_owned()))
        };
        let removed = record.removed_rules.iter().map(|it| parts(it));
        let removed: BTreeMap<_, _> = removed.collect::<Option<_>>().ok_or("PERMISSION_DENIED")?;
        for line in &record.removed_rules {
            self.rules.0.take(line).ok_or("RULE_NOT_FOUND")?;
        }
        for line in &record.added_rules {
            let is_shorter = |(start, until): (String, String)| {
                removed.get(&start).is_some_and(|old| until < *old)
            };
            if !parts(line).is_some_and(is_shorter) {
                return Err("PERMISSION_DENIED");
            }
            self.rules.0.insert(line.clone());
        }
        Ok(())
    }

    /// After a rule was removed.
    pub(super) fn end_logins(&mut self, line: &str) {
        let is_issuer = line.starts_with("issuer ");
        self.has_issuer_keys &= !is_issuer;
        self.logins
            .retain(|_, it| it.binding.is_empty() || (!is_issuer && it.binding != line));
    }

    fn has(&self, line: &str) -> bool {
        self.rules.0.contains(line)
    }
}
