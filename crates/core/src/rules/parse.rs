//! Reads rules from text.

use super::check::{RuleError, check};
use super::permission::{Permission, PermissionSet};
use super::rule::{Condition, Effect, Hours, Identity, Quota, Requirement, Rule};
use super::scope::{EVERY, Scope};
use super::words::{
    credential, days, fingerprint, is_hexadecimal, minutes, network, offset, rate, time, unquote,
    url,
};
use crate::limits::RULE_BYTES_MAX;
use crate::names::{KeyName, KeyringName, NameError, PrincipalName};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

impl FromStr for Rule {
    type Err = RuleError;

    fn from_str(line: &str) -> Result<Self, RuleError> {
        if line.len() > RULE_BYTES_MAX || line.chars().any(|it| it.is_control() && it != '\t') {
            return Err(RuleError::Length);
        }
        let mut words = Words(line);
        let rule = words.rule()?;
        words.take("the end of the rule", |it| it.is_empty().then_some(()))?;
        check(&rule)?;
        Ok(rule)
    }
}

impl FromStr for Scope {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        match text {
            EVERY => Ok(Self::All),
            key if key.contains('/') => KeyName::new(key).map(Self::Key),
            keyring => KeyringName::new(keyring).map(Self::Keyring),
        }
    }
}

impl FromStr for Permission {
    type Err = RuleError;

    fn from_str(name: &str) -> Result<Self, RuleError> {
        Self::in_rules()
            .find(|it| it.as_str() == name)
            .ok_or_else(|| unknown_act(name))
    }
}

fn unknown_act(name: &str) -> RuleError {
    RuleError::Permission(name.chars().take(32).collect())
}

/// The rest of a line.
#[derive(Clone, Copy)]
struct Words<'a>(&'a str);

impl<'a> Words<'a> {
    fn rule(&mut self) -> Result<Rule, RuleError> {
        let verbs = "allow deny limit require enrol close admit issuer bind credential revoke";
        let wanted =
            "allow, deny, limit, require, enrol, close, admit, issuer, bind, credential or revoke";
        let verb = self.take(wanted, |word| verbs.split(' ').find(|it| *it == word))?;
        let (principal, acts, effect) = match verb {
            "allow" => (self.subject()?, self.acts()?, Effect::Allow),
            "deny" => (self.subject()?, self.acts()?, Effect::Deny),
            "limit" => (self.subject()?, self.acts()?, Effect::Limit(self.quota()?)),
            "enrol" => (
                self.subject()?,
                PermissionSet::default(),
                self.take(
                    "a fingerprint as `ssh-keygen -l` prints it: `SHA256:…`",
                    fingerprint,
                )?,
            ),
            "require" => {
                let effect = Effect::Require(self.requirement()?);
                (None, self.acts()?, effect)
            }
            "admit" => (self.subject()?, PermissionSet::default(), Effect::Admit),
            "close" => {
                return Ok(Rule::bare(
                    Effect::Close,
                    Scope::Keyring(KeyringName::new(self.any("a keyring")?)?),
                ));
            }
            _ => return self.identity(verb),
        };
        self.keyword("`on`")?;
        let scope = self.any("a keyring, a key or `*`")?.parse()?;
        let mut rule = Rule {
            principal,
            acts,
            ..Rule::bare(effect, scope)
        };
        if self.skip("when") {
            let mut conditions = BTreeSet::new();
            self.list("and", |words| {
                conditions.insert(words.condition()?);
                Ok(())
            })?;
            rule.when = conditions.into_iter().collect();
        }
        Ok(rule)
    }

    fn identity(&mut self, verb: &str) -> Result<Rule, RuleError> {
        let url =
            |words: &mut Self| words.take("a URL that begins with `https://` or `spiffe://`", url);
        let principal = matches!(verb, "bind" | "credential")
            .then(|| Ok::<_, RuleError>(PrincipalName::new(self.any("a principal")?)?));
        let principal = principal.transpose()?;
        let identity = match verb {
            "issuer" => {
                let url = url(self)?;
                let audience = self.skip("for").then(|| self.text("an audience"));
                let audience = audience.transpose()?;
                Identity::Issuer { url, audience }
            }
            "bind" => {
                self.keyword("`to`")?;
                let (issuer, mut claims) = (url(self)?, BTreeMap::new());
                self.keyword("`when`")?;
                self.list("and", |words| {
                    let name = words.text("the name of a claim, such as `sub`")?;
                    words.keyword("`=`")?;
                    let value = words.text("a plain word, or a value in double quotes")?;
                    let earlier = claims.insert(name, value);
                    earlier.map_or(Ok(()), |_| Err(RuleError::Contradiction))
                })?;
                Identity::Binding { issuer, claims }
            }
            "credential" => {
                let id = self.take("the id of a credential: 32 hexadecimal digits", credential)?;
                self.keyword("`for`")?;
                let scope = self.any("a keyring, a key or `*`")?.parse()?;
                self.keyword("`until`")?;
                let until = self.take("a time in UTC, such as `2027-03-01T12:00:00Z`", time)?;
                Identity::Credential { id, scope, until }
            }
            _ => {
                self.keyword("`certificate`")?;
                let wanted = "the SHA-256 of the certificate's public key: 64 hexadecimal digits";
                let key = |it: &str| is_hexadecimal(it, 64).then(|| it.to_owned());
                Identity::Revoked(self.take(wanted, key)?)
            }
        };
        Ok(Rule::of_identity(principal, identity))
    }

    fn text(&mut self, wanted: &'static str) -> Result<String, RuleError> {
        self.take(wanted, |it| unquote(it).filter(|it| !it.is_empty()))
    }

    fn subject(&mut self) -> Result<Option<PrincipalName>, RuleError> {
        let name = self.any("a principal or `*`")?;
        Ok((name != EVERY)
            .then(|| PrincipalName::new(name))
            .transpose()?)
    }

    fn acts(&mut self) -> Result<PermissionSet, RuleError> {
        let mut acts = PermissionSet::default();
        self.list(",", |words| {
            let name = words.any("an act or a role")?;
            acts = acts.with(name).ok_or_else(|| unknown_act(name))?;
            Ok(())
        })?;
        Ok(acts)
    }

    fn quota(&mut self) -> Result<Quota, RuleError> {
        let mut quota = Quota::default();
        self.list(",", |words| {
            words.take(
                "a rate above 0, such as `200/s` or `200/s, 50000/day`",
                |it| rate(it, &mut quota),
            )
        })?;
        Ok(quota)
    }

    fn requirement(&mut self) -> Result<Requirement, RuleError> {
        let (mut threshold, mut approvers) = (1, BTreeSet::new());
        if !self.skip("touch") {
            threshold = self.take("a number or `touch`", |it| it.parse().ok())?;
            self.keyword("`of`")?;
            self.list(",", |words| {
                approvers.insert(PrincipalName::new(words.any("an approver")?)?);
                Ok(())
            })?;
        }
        let or_custodians = self.skip("or");
        if or_custodians {
            self.keyword("`custodians`")?;
        }
        self.keyword("`for`")?;
        Ok(Requirement {
            threshold,
            approvers,
            or_custodians,
        })
    }

    fn condition(&mut self) -> Result<Condition, RuleError> {
        if self.skip("source") {
            self.keyword("`in`")?;
            return self.take(
                "the first address of a network and its prefix, such as `10.20.0.0/16`",
                network,
            );
        }
        if self.skip("hours") {
            let days = self.take("days, such as `mon-fri` or `sat`", days)?;
            let minutes = self.take("hours, such as `08:00-18:00`", minutes)?;
            let has_offset = self.0.trim_start().starts_with(['+', '-']);
            let offset_minutes = if has_offset {
                self.take("an offset from UTC, such as `+01:00`", offset)?
            } else {
                0
            };
            return Ok(Condition::Hours(Hours {
                days,
                minutes,
                offset_minutes,
            }));
        }
        let (kind, name) =
            self.take("`context.NAME`, `label.NAME`, `source` or `hours`", |it| {
                let (kind, name) = it
                    .split_once('.')
                    .filter(|(kind, _)| ["context", "label"].contains(kind))?;
                Some((kind, unquote(name).filter(|it| !it.is_empty())?))
            })?;
        self.keyword("`=`")?;
        let value = self.take("a plain word, or a value in double quotes", unquote)?;
        Ok(if kind == "label" {
            Condition::Label { name, value }
        } else {
            Condition::Context { name, value }
        })
    }

    fn list(
        &mut self,
        between: &str,
        mut item: impl FnMut(&mut Self) -> Result<(), RuleError>,
    ) -> Result<(), RuleError> {
        item(self)?;
        while self.skip(between) {
            item(self)?;
        }
        Ok(())
    }

    fn keyword(&mut self, quoted: &'static str) -> Result<(), RuleError> {
        self.take(quoted, |it| (it == quoted.trim_matches('`')).then_some(()))
    }

    fn skip(&mut self, word: &str) -> bool {
        let mut rest = *self;
        let is_next = rest.word() == word;
        if is_next {
            *self = rest;
        }
        is_next
    }

    fn any(&mut self, wanted: &'static str) -> Result<&'a str, RuleError> {
        self.take(wanted, |it| (!it.is_empty()).then_some(it))
    }

    fn take<T>(
        &mut self,
        wanted: &'static str,
        read: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<T, RuleError> {
        let word = self.word();
        read(word).ok_or_else(|| {
            let found = if word.is_empty() {
                "the end of the line".to_owned()
            } else {
                format!("{word:?}")
            };
            RuleError::Expected { wanted, found }
        })
    }

    /// Outside quotes, `,` and `=` are words of their own.
    fn word(&mut self) -> &'a str {
        let (text, mut is_quoted) = (self.0.trim_ascii_start(), false);
        let end = text.find(|it| {
            is_quoted ^= it == '"';
            !is_quoted && " \t,=".contains(it)
        });
        let (word, rest) = text.split_at(end.map_or(text.len(), |it| it.max(1)));
        self.0 = rest;
        word
    }
}
