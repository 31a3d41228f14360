//! Who is logged in, and the keys of issuers. A certificate from a login counts only while its row is here. So the key that signs
//! these certificates opens nothing by itself (docs/adr/0032).

use super::Access;
use super::account::Account;
use super::login_step::{KeySet, LoginStep};
use super::token_step::LoginFields;
use super::verified::Verified;
use crate::audit::Replayed;
use crate::codec::{self, Later};
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::level::Feature;
use crate::limits::{ISSUERS_MAX, LOGIN_KEPT_MS, LOGINS_MAX, TICK_WORK_MAX};
use crate::names::PrincipalName;
use crate::refusal::{LimitedThing, LoginRefusal, Refusal};
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use crate::rules::{Actor, Authentication, Ended, Identity, Rule, Standing};
use crate::shared::Shared;
use conclave_record::details::IssuerKeys;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The SHA-256 of a public key, and the name in its certificate. Anybody can log in with the public key of somebody else, so the
/// key alone does not name a login.
pub(super) type Holder = ([u8; 32], PrincipalName);

/// The digest of a `bind` rule, or of the proof that a token was issued for.
pub(super) type Binding = [u8; 16];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logins {
    authority: Option<[u8; 32]>,
    pub(super) key_sets: BTreeMap<String, KeySet>,
    pub(super) by_holder: BTreeMap<Holder, Login>,
    by_end: BTreeSet<(TimeMs, Holder)>,
    counts: BTreeMap<Binding, usize>,
    pub(super) accounts: BTreeMap<PrincipalName, Account>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Login {
    pub(super) binding: Binding,
    pub(super) until: TimeMs,
    pub(super) later: Later<LoginFields>,
}

/// The name of a row in [`Table::Logins`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Row {
    Authority,
    KeySet(String),
    Login(Holder),
    Account(PrincipalName),
}

impl Logins {
    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        match row.encoded_name()? {
            Row::Authority => self.authority = Some(row.only_field()?),
            Row::KeySet(issuer) => drop(self.key_sets.insert(issuer, row.value()?)),
            Row::Login(holder) => self.insert(holder, row.value()?),
            Row::Account(name) => drop(self.accounts.insert(name, row.value()?)),
        }
        Ok(())
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        let authority = self.authority.iter();
        let authority = authority.map(|it| (Row::Authority, codec::encode(&(it, Later(())))));
        let key_sets = self.key_sets.iter();
        let key_sets = key_sets.map(|(url, it)| (Row::KeySet(url.clone()), codec::encode(it)));
        let logins = self.by_holder.iter();
        let logins = logins.map(|(who, it)| (Row::Login(who.clone()), codec::encode(it)));
        let accounts = self.accounts.iter();
        let accounts = accounts.map(|(name, it)| (Row::Account(name.clone()), codec::encode(it)));
        let rows = authority.chain(key_sets).chain(logins).chain(accounts);
        let rows = rows.map(|(name, value)| (codec::encode(&name), value));
        for (name, value) in rows.collect::<BTreeMap<_, _>>() {
            sink.add_bytes(Table::Logins, &name, &value);
        }
    }

    fn insert(&mut self, holder: Holder, login: Login) {
        self.remove(&holder);
        let count = self.counts.entry(login.binding).or_default();
        *count = count.saturating_add(1);
        self.by_end.insert((login.until, holder.clone()));
        self.by_holder.insert(holder, login);
    }

    fn remove(&mut self, holder: &Holder) {
        let Some(login) = self.by_holder.remove(holder) else {
            return;
        };
        self.by_end.remove(&(login.until, holder.clone()));
        if let Some(count @ 2..) = self.counts.remove(&login.binding) {
            self.counts.insert(login.binding, count.saturating_sub(1));
        }
    }
}

impl Logins {
    /// What a caller's proof is worth at this time.
    pub(crate) fn standing<'a>(
        &self,
        access: &'a Access,
        principal: &PrincipalName,
        authentication: &Authentication,
        time: TimeMs,
    ) -> Standing<'a> {
        match authentication {
            Authentication::Certificate(key) | Authentication::Login(key)
                if access.is_revoked(key) =>
            {
                Standing::Ended(Ended::Certificate)
            }
            Authentication::HomeCertificate(key) | Authentication::Login(key)
                if self.is_of_home(access, principal, authentication)
                    && access.of_home().is_some_and(|it| it.is_revoked(key)) =>
            {
                Standing::Ended(Ended::Certificate)
            }
            Authentication::HomeCertificate(key)
                if access.is_revoked(key) || !access.knows_home() =>
            {
                Standing::Ended(Ended::Certificate)
            }
            Authentication::Certificate(_) | Authentication::HomeCertificate(_) => {
                Standing::Certified
            }
            Authentication::Login(key) => self.standing_of_login(access, principal, key, time),
            Authentication::Credential(id) => match access.credential(principal, *id) {
                Some((scope, until)) if time < until => Standing::Credential(scope),
                Some(_) | None => Standing::Ended(Ended::Credential),
            },
            Authentication::Forwarded { proof, .. } => {
                self.standing_of_vouched(access, principal, *proof, time)
            }
            Authentication::Console(secret) => match self.accounts().get(principal) {
                Some(account) if account.has_session(secret, time) => Standing::Certified,
                Some(_) | None => Standing::Ended(Ended::Session),
            },
        }
    }

    /// Whether this is a region, and the proof comes from home's authority or from home's rules.
    pub(crate) fn is_of_home(
        &self,
        access: &Access,
        principal: &PrincipalName,
        authentication: &Authentication,
    ) -> bool {
        match authentication {
            _ if access.of_home().is_none() => false,
            Authentication::HomeCertificate(_) => true,
            Authentication::Credential(id) => access.is_credential_of_home(*id),
            Authentication::Login(key) => {
                let login = self.by_holder.get(&(*key, principal.clone()));
                login.is_some_and(|it| it.later.is_of_home)
            }
            Authentication::Certificate(_)
            | Authentication::Console(_)
            | Authentication::Forwarded { .. } => false,
        }
    }

    /// The Ed25519 key that verifies the certificates of logins. `None` before the first login.
    pub fn authority(&self) -> Option<[u8; 32]> {
        self.authority
    }

    pub fn key_set(&self, issuer: &str) -> Option<&KeySet> {
        self.key_sets.get(issuer)
    }

    /// Whether the cluster has exactly these keys of the issuer.
    pub(crate) fn has_keys(&self, issuer: &str, text: &str) -> bool {
        self.key_set(issuer).is_some_and(|set| set.text == text)
    }

    pub(crate) fn step_login(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        entry: Entry,
        actor: &Actor,
        step: &LoginStep,
    ) -> Result<(), Refusal> {
        match step {
            LoginStep::Refresh { issuer, keys } => {
                self.refresh(shared, access, entry, issuer, keys)?;
            }
            LoginStep::LogIn {
                binding,
                audience,
                keys,
                authority,
            } => {
                let verified = Verified {
                    binding: binding.clone(),
                    audience: audience.clone(),
                    keys: *keys,
                };
                let (holder, is_of_home) = self.check_verified(access, actor, &verified)?;
                let login = Login {
                    binding: codec::digest(binding),
                    until: entry.time.plus(LOGIN_KEPT_MS),
                    later: LoginFields::new(None, is_of_home),
                };
                self.log_in(shared, entry, holder, login)?;
                if self.authority.replace(*authority) != Some(*authority) {
                    save_row(shared, &Row::Authority, &(authority, Later(())));
                }
            }
            LoginStep::Token(step) => self.step_token(shared, access, entry, actor, step)?,
        }
        Ok(())
    }

    /// Checks that the rules and keys which the node has used are still in force. Also returns whether they are home's.
    pub(super) fn check_verified(
        &self,
        access: &Access,
        actor: &Actor,
        it: &Verified,
    ) -> Result<(Holder, bool), Refusal> {
        let Actor::Principal(principal, Authentication::Login(key)) = actor else {
            return Err(Refusal::Conflict);
        };
        let (url, _) = it.binding.binding().ok_or(Refusal::Conflict)?;
        let has_keys = |side: &&Access| {
            self.key_set(&side.key_set_name(url))
                .is_some_and(|set| set.revision == it.keys)
        };
        let home = access.of_home().filter(has_keys);
        let access = home.unwrap_or(access);
        let is_current = it.binding.principal.as_ref() == Some(principal)
            && access.contains(&it.binding)
            && access
                .audiences(url)
                .any(|known| known == it.audience.as_deref())
            && has_keys(&access)
            && !access.is_revoked(key)
            && !access.is_shut_out(principal);
        is_current
            .then(|| ((*key, principal.clone()), home.is_some()))
            .ok_or(Refusal::Conflict)
    }

    /// Ends the logins that depended on removed rules, and forgets the keys of issuers that are gone. Returns the
    /// principals of the ended bindings and credentials.
    pub(crate) fn end_logins_of(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        removed: &BTreeSet<Rule>,
    ) -> BTreeSet<PrincipalName> {
        let mut ended = BTreeSet::new();
        for rule in removed {
            if let Some(Identity::Issuer { url, .. }) = rule.identity() {
                ended.extend(access.bindings(url).cloned());
                if !access.has_issuer(url) {
                    self.forget_key_set(shared, &access.key_set_name(url));
                }
            } else if rule.binding().is_some() {
                ended.insert(rule.clone());
            }
        }
        // A token ends with its credential, but a proposal outlives the token.
        let has_tokens = |it: &&Rule| {
            shared.has(Feature::VaultTokens)
                && matches!((&it.principal, it.identity()), (Some(name), Some(Identity::Credential { id, .. })) if access.credential(name, *id).is_none())
        };
        let names = ended
            .iter()
            .chain(removed.iter().filter(has_tokens))
            .filter_map(|it| it.principal.clone())
            .collect();
        let ended: BTreeSet<_> = ended.iter().map(codec::digest).collect();
        if ended.iter().any(|it| self.counts.contains_key(it)) {
            self.end_logins(shared, |it| ended.contains(&it.binding));
        }
        names
    }

    pub(crate) fn end_all(&mut self, shared: &mut Shared, now: TimeMs) {
        self.end_logins(shared, |_| true);
        self.end_all_sessions(shared, now);
    }

    /// The record of a refresh does not have the keys. If they differ from the backup's, the issuer may have withdrawn a stolen key.
    pub(crate) fn refresh_again(&mut self, shared: &mut Shared, keys: &IssuerKeys) -> Replayed {
        let known = self.key_set(&keys.issuer);
        if known.is_some_and(|it| keys.sha256 == conclave_types::sha256(it.text.as_bytes())) {
            return Replayed::Needless;
        }
        self.forget_key_set(shared, &keys.issuer);
        Replayed::ToRepeat
    }

    fn refresh(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        entry: Entry,
        issuer: &str,
        keys: &str,
    ) -> Result<(), Refusal> {
        if !access.has_issuer(issuer) {
            return Err(LoginRefusal::NoIssuer(issuer.to_owned()).into());
        }
        self.put_key_set(shared, entry, issuer, keys)
    }

    pub(super) fn put_key_set(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        issuer: &str,
        keys: &str,
    ) -> Result<(), Refusal> {
        if self.key_set(issuer).is_none() && self.key_sets.len() >= ISSUERS_MAX {
            return Err(Refusal::limit(LimitedThing::Issuers, ISSUERS_MAX));
        }

        let key_set = KeySet {
            text: keys.to_owned(),
            revision: entry.revision,
            refreshed_at: entry.time,
            later: Later::default(),
        };
        save_row(shared, &Row::KeySet(issuer.to_owned()), &key_set);
        self.key_sets.insert(issuer.to_owned(), key_set);
        Ok(())
    }

    /// A binding never has more logins than there is room left for the others.
    pub(super) fn log_in(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        holder: Holder,
        login: Login,
    ) -> Result<(), Refusal> {
        let old = self.by_end.iter().take(TICK_WORK_MAX);
        let old = old.take_while(|(until, _)| *until <= entry.time);
        for holder in old.map(|(_, it)| it.clone()).collect::<Vec<_>>() {
            self.end_login(shared, holder);
        }
        let free = LOGINS_MAX.saturating_sub(self.by_holder.len());
        if self.counts.get(&login.binding).copied().unwrap_or(0) >= free {
            return Err(Refusal::limit(LimitedThing::Logins, free));
        }
        self.put(shared, holder, login);
        Ok(())
    }

    pub(super) fn put(&mut self, shared: &mut Shared, holder: Holder, login: Login) {
        save_row(shared, &Row::Login(holder.clone()), &login);
        self.insert(holder, login);
    }

    pub(super) fn end_logins(&mut self, shared: &mut Shared, ends: impl Fn(&Login) -> bool) {
        let ended = self.by_holder.iter().filter(|(_, it)| ends(it));
        for holder in ended.map(|(it, _)| it.clone()).collect::<Vec<_>>() {
            self.end_login(shared, holder);
        }
    }

    pub(super) fn end_login(&mut self, shared: &mut Shared, holder: Holder) {
        self.remove(&holder);
        shared
            .rows
            .remove(Table::Logins, codec::encode(&Row::Login(holder)));
    }

    pub(super) fn forget_key_set(&mut self, shared: &mut Shared, issuer: &str) {
        if let Some((issuer, _)) = self.key_sets.remove_entry(issuer) {
            shared
                .rows
                .remove(Table::Logins, codec::encode(&Row::KeySet(issuer)));
        }
    }
}

pub(super) fn save_row<T: Serialize>(shared: &mut Shared, name: &Row, value: &T) {
    shared.rows.save(Table::Logins, codec::encode(name), value);
}
