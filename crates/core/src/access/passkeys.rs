//! The accounts of the console: one-time codes, passkeys and sessions (docs/adr/0045).

use super::Access;
use super::account::{Account, ConsoleStep, Invitation, Passkey, PublicPasskey, Session};
use super::logins::{Logins, Row};
use crate::codec::{self, Later};
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::limits::{
    ACCOUNTS_MAX, INVITATION_LIFE_MS, PASSKEY_LIFE_MS, PASSKEYS_MAX, SESSION_LIFE_MS, SESSIONS_MAX,
};
use crate::names::PrincipalName;
use crate::refusal::{LimitedThing, LoginRefusal, Refusal};
use crate::rows::Table;
use crate::rules::{Actor, Authentication};
use crate::shared::Shared;
use std::collections::BTreeMap;

/// The passkeys that a principal has lost. A thief may have begun or approved proposals with them.
pub(crate) struct LostPasskeys {
    pub(crate) principal: PrincipalName,
    pub(crate) fingerprints: Vec<String>,
}

impl Logins {
    pub fn accounts(&self) -> &BTreeMap<PrincipalName, Account> {
        &self.accounts
    }

    /// A wrong code or a used challenge is a conflict, and leaves no record: strangers could fill the log.
        #[rustfmt::skip]
    pub(crate) fn step_console(
        &mut self, shared: &mut Shared, access: &Access,
        entry: Entry,
        actor: &Actor,
        step: &ConsoleStep,
    ) -> Result<Option<LostPasskeys>, Refusal> {
        use Authentication::{Certificate, Console, Credential, Forwarded, HomeCertificate, Login};
        use ConsoleStep::{AddPasskey, Invite, Renew, Revoke, SignIn, SignOut};
        let Actor::Principal(name, proof) = actor else {
            return Err(Refusal::Conflict);
        };
        let (mut account, now) = (
            self.accounts().get(name).cloned().unwrap_or_default(),
            entry.time,
        );
        match (step, proof) {
            (Revoke { principal, passkey, is_own: false }, _) => return self.revoke_passkeys(shared, principal, passkey.as_deref()).map(Some),
            // An admin on `*` can give a login or a credential to any name.
            (_, Login(_) | Credential(_) | HomeCertificate(_) | Forwarded { .. }) | (Invite { .. } | Renew { .. }, Console(_)) => return Err(LoginRefusal::NoCertificate.into()),
            (Revoke { principal, passkey, .. }, _) if principal == name => return self.revoke_passkeys(shared, name, passkey.as_deref()).map(Some),
            (SignOut { everywhere }, _) => account.sessions.retain(|it| !everywhere && *proof != Console(it.secret)),
            (Invite { code }, Certificate(certificate)) => {
                self.make_room_for_account(shared, name, now)?;
                let (until, later) = (now.plus(INVITATION_LIFE_MS), Later::default());
                account.invitation = Some(Invitation { code: *code, certificate: *certificate, until, later });
            }
            (Renew { passkey }, Certificate(certificate)) => {
                let it = account.passkey_mut(passkey).ok_or_else(|| LoginRefusal::NoPasskey(name.clone()))?;
                (it.certificate, it.until) = (*certificate, now.plus(PASSKEY_LIFE_MS));
            }
            (AddPasskey(public), Console(code)) if !access.is_shut_out(name) => add_passkey(&mut account, code, public, now)?,
            (SignIn { passkey, challenge }, Console(secret)) if !access.is_shut_out(name) => {
                sign_in(&mut account, (passkey, *challenge), *secret, now).ok_or(Refusal::Conflict)?;
            }
            (AddPasskey(_) | SignIn { .. } | Revoke { .. }, _) => return Err(Refusal::Conflict),
        }
        self.put_account(shared, name, account);
        Ok(None)
    }

    pub(crate) fn revoke_passkeys(
        &mut self,
        shared: &mut Shared,
        name: &PrincipalName,
        passkey: Option<&str>,
    ) -> Result<LostPasskeys, Refusal> {
        let account = self.without_passkeys(name, passkey)?;
        Ok(self.take_passkeys_away(shared, name, account))
    }

    /// The account as it would be after a revocation. A thief may also have the one-time code, so it ends, too.
    pub(crate) fn without_passkeys(
        &self,
        name: &PrincipalName,
        passkey: Option<&str>,
    ) -> Result<Account, Refusal> {
        let missing = || Refusal::from(LoginRefusal::NoPasskey(name.clone()));
        let mut account = self.accounts().get(name).ok_or_else(missing)?.clone();
        let is_found = account
            .remove_passkeys(|it| passkey.is_none_or(|wanted| wanted == it.public.fingerprint));
        account.invitation = None;
        if is_found || passkey.is_none() {
            Ok(account)
        } else {
            Err(missing())
        }
    }

    /// Removes what revoked certificates have asked for. It does not come back when somebody removes the revocation.
    pub(crate) fn end_passkeys_of_the_revoked(
        &mut self,
        shared: &mut Shared,
        access: &Access,
    ) -> Vec<LostPasskeys> {
        let is_revoked = |certificate: &[u8; 32]| access.is_revoked(certificate);
        let changed = self.accounts().iter().filter_map(|(name, account)| {
            let mut certificates = account.passkeys.iter().map(|it| &it.certificate);
            if !certificates.any(is_revoked)
                && !account
                    .invitation
                    .as_ref()
                    .is_some_and(|it| is_revoked(&it.certificate))
            {
                return None;
            }
            let mut account = account.clone();
            account.remove_passkeys(|it| is_revoked(&it.certificate));
            account.invitation = None;
            Some((name.clone(), account))
        });
        let changed: Vec<_> = changed.collect();
        changed
            .into_iter()
            .map(|(name, account)| self.take_passkeys_away(shared, &name, account))
            .collect()
    }

    /// After a restore, or after recorded time was set back. The passkeys stay, because `enrol` rules may name them.
    pub(super) fn end_all_sessions(&mut self, shared: &mut Shared, now: TimeMs) {
        for (name, mut account) in self.accounts().clone() {
            (account.invitation, account.sessions) = (None, Vec::new());
            for passkey in &mut account.passkeys {
                passkey.until = passkey.until.min(now.plus(PASSKEY_LIFE_MS));
                passkey.signed_in_at = passkey.signed_in_at.min(Some(now));
            }
            self.put_account(shared, &name, account);
        }
    }

    fn take_passkeys_away(
        &mut self,
        shared: &mut Shared,
        name: &PrincipalName,
        account: Account,
    ) -> LostPasskeys {
        let before = self
            .accounts()
            .get(name)
            .into_iter()
            .flat_map(|it| &it.passkeys);
        let fingerprints = before
            .filter(|it| !account.passkeys.contains(it))
            .map(|it| it.public.fingerprint.clone())
            .collect();
        self.put_account(shared, name, account);
        LostPasskeys {
            principal: name.clone(),
            fingerprints,
        }
    }

    fn make_room_for_account(
        &mut self,
        shared: &mut Shared,
        name: &PrincipalName,
        now: TimeMs,
    ) -> Result<(), Refusal> {
        if self.accounts().len() < ACCOUNTS_MAX || self.accounts().contains_key(name) {
            return Ok(());
        }
        let is_unused = |it: &Account| {
            it.passkeys.is_empty() && it.invitation.as_ref().is_none_or(|it| it.until <= now)
        };
        let unused = self.accounts().iter().find(|(_, it)| is_unused(it));
        let (unused, _) =
            unused.ok_or_else(|| Refusal::limit(LimitedThing::Accounts, ACCOUNTS_MAX))?;
        self.put_account(shared, &unused.clone(), Account::default());
        Ok(())
    }

    /// Removes an account that holds nothing.
    fn put_account(&mut self, shared: &mut Shared, name: &PrincipalName, account: Account) {
        let row = codec::encode(&Row::Account(name.clone()));
        if !account.passkeys.is_empty() || account.invitation.is_some() {
            shared.rows.save(Table::Logins, row, &account);
            self.accounts.insert(name.clone(), account);
        } else if self.accounts.remove(name).is_some() {
            shared.rows.remove(Table::Logins, row);
        }
    }
}

fn add_passkey(
    account: &mut Account,
    code: &[u8; 32],
    public: &PublicPasskey,
    now: TimeMs,
) -> Result<(), Refusal> {
    let is_known =
        |it: &Passkey| it.public.id == public.id || it.public.fingerprint == public.fingerprint;
    if !account.is_invited(code, now) || account.passkeys.iter().any(is_known) {
        return Err(Refusal::Conflict);
    }
    if account.passkeys.len() >= PASSKEYS_MAX {
        return Err(Refusal::limit(LimitedThing::Passkeys, PASSKEYS_MAX));
    }
    let invitation = account.invitation.take().ok_or(Refusal::Conflict)?;
    account.passkeys.push(Passkey {
        public: public.clone(),
        certificate: invitation.certificate,
        until: now.plus(PASSKEY_LIFE_MS),
        added_at: now,
        signed_in_at: None,
        later: Later::default(),
    });
    Ok(())
}

fn sign_in(
    account: &mut Account,
    (fingerprint, challenge): (&str, TimeMs),
    secret: [u8; 32],
    now: TimeMs,
) -> Option<()> {
    account.taking(|it| it.fingerprint == fingerprint, challenge, now)?;
    account.passkey_mut(fingerprint)?.signed_in_at = Some(challenge);
    account.sessions.retain(|it| now < it.until);
    if account.sessions.len() >= SESSIONS_MAX {
        account.sessions.remove(0);
    }
    account.sessions.push(Session {
        secret,
        passkey: fingerprint.to_owned(),
        until: now.plus(SESSION_LIFE_MS),
        later: Later::default(),
    });
    Some(())
}
