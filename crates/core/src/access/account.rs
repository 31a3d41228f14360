//! Passkeys and sessions of the console. A node verifies the browser's signature. `apply` checks that the passkey still counts, and
//! that its challenge was not used before (docs/adr/0045).

use crate::codec::Later;
use crate::descriptor::{About, Descriptor};
use crate::ids::TimeMs;
use crate::level::Feature;
use crate::limits::{
    CHALLENGE_AHEAD_MS, CHALLENGE_LIFE_MS, FINGERPRINT_BYTES_MAX, PASSKEY_PART_BYTES_MAX,
};
use crate::names::PrincipalName;
use crate::rules::{Permission, Scope};
use conclave_record::AuditOperation as Op;
use conclave_record::details::RevokedPasskeys;
use serde::{Deserialize, Serialize};

/// What the console knows about one principal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub(crate) invitation: Option<Invitation>,
    pub passkeys: Vec<Passkey>,
    /// The oldest first.
    pub(crate) sessions: Vec<Session>,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Invitation {
    /// The SHA-256 of the one-time code.
    pub(crate) code: [u8; 32],
    pub(crate) certificate: [u8; 32],
    pub(crate) until: TimeMs,
    pub(crate) later: Later<()>,
}

/// What a browser says about a new passkey.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicPasskey {
    /// The credential id of Web Authentication.
    pub id: Vec<u8>,
    /// `SubjectPublicKeyInfo` in DER.
    pub key: Vec<u8>,
    /// As in an `enrol` rule.
    pub fingerprint: String,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Passkey {
    pub public: PublicPasskey,
    /// The SHA-256 of the public key of the certificate that asked for the invitation, or for the last renewal.
    pub certificate: [u8; 32],
    /// The passkey signs in only before this time. So its owner must show a certificate now and then.
    pub until: TimeMs,
    pub added_at: TimeMs,
    /// The time of the newest challenge that has signed in. Only a later one counts.
    pub signed_in_at: Option<TimeMs>,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// The SHA-256 of the secret in the cookie.
    pub(crate) secret: [u8; 32],
    /// The fingerprint of the passkey that signed in.
    pub(crate) passkey: String,
    pub(crate) until: TimeMs,
    pub(crate) later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConsoleStep {
    /// Replaces the caller's one-time code. `code` is its SHA-256.
    Invite {
        code: [u8; 32],
    },
    /// The write's actor names the one-time code.
    AddPasskey(Box<PublicPasskey>),
    /// The write's actor names the new session.
    SignIn {
        passkey: String,
        challenge: TimeMs,
    },
    SignOut {
        everywhere: bool,
    },
    /// Lets one of the caller's passkeys work for another year.
    Renew {
        passkey: String,
    },
    /// Removes passkeys with their sessions.
    Revoke {
        principal: PrincipalName,
        /// `None` for all passkeys.
        passkey: Option<String>,
        /// The caller is this principal, and needs neither a rule nor an approval.
        is_own: bool,
    },
}

impl Account {
    /// Whether this is the SHA-256 of a one-time code that still works.
    pub fn is_invited(&self, code: &[u8; 32], now: TimeMs) -> bool {
        let invitation = self.invitation.as_ref();
        invitation.is_some_and(|it| it.code == *code && now < it.until)
    }

    /// The wanted passkey, if it can still sign in with a challenge of this time.
    pub fn taking(
        &self,
        is_wanted: impl Fn(&PublicPasskey) -> bool,
        challenge: TimeMs,
        now: TimeMs,
    ) -> Option<&Passkey> {
        let is_in_time = now.0 < challenge.0.saturating_add(CHALLENGE_LIFE_MS)
            && challenge.0 <= now.0.saturating_add(CHALLENGE_AHEAD_MS);
        self.passkeys.iter().find(|it| {
            is_in_time
                && now < it.until
                && is_wanted(&it.public)
                && it.signed_in_at < Some(challenge)
        })
    }

    /// How many sessions of this passkey have not ended.
    pub fn sessions_of(&self, passkey: &Passkey, now: TimeMs) -> usize {
        let is_open = |it: &&Session| it.passkey == passkey.public.fingerprint && now < it.until;
        self.sessions.iter().filter(is_open).count()
    }

    pub(crate) fn has_session(&self, secret: &[u8; 32], now: TimeMs) -> bool {
        let mut sessions = self.sessions.iter();
        sessions.any(|it| it.secret == *secret && now < it.until)
    }

    pub(crate) fn passkey_mut(&mut self, fingerprint: &str) -> Option<&mut Passkey> {
        self.passkeys
            .iter_mut()
            .find(|it| it.public.fingerprint == fingerprint)
    }

    /// Returns whether a passkey was removed.
    pub(crate) fn remove_passkeys(&mut self, goes: impl Fn(&Passkey) -> bool) -> bool {
        let gone: Vec<_> = self.passkeys.extract_if(.., |it| goes(it)).collect();
        let is_gone = |it: &Session| gone.iter().any(|of| of.public.fingerprint == it.passkey);
        self.sessions.retain(|it| !is_gone(it));
        !gone.is_empty()
    }
}

impl ConsoleStep {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let by = |operation, act| {
            Descriptor::new(operation, act, About::Scope(Scope::All)).needs(Feature::Console)
        };
        let of = |operation| by(operation, Permission::LogIn);
        match self {
            Self::Invite { .. } => of(Op::InvitePasskey),
            // A browser has no request id.
            Self::AddPasskey(it) => of(Op::AddPasskey)
                .not_remembered()
                .detail(format!("passkey {}", it.fingerprint)),
            Self::SignIn { passkey, .. } => of(Op::SignIn)
                .not_remembered()
                .detail(format!("passkey {passkey}")),
            Self::Renew { passkey } => of(Op::RenewPasskey).detail(format!("passkey {passkey}")),
            Self::SignOut { everywhere: false } => of(Op::SignOut),
            Self::SignOut { everywhere: true } => of(Op::SignOut).detail("everywhere".to_owned()),
            Self::Revoke {
                principal,
                passkey,
                is_own,
            } => {
                let act = if *is_own {
                    Permission::LogIn
                } else {
                    Permission::ManageAccess
                };
                by(Op::RevokePasskeys, act).detail(RevokedPasskeys {
                    principal: principal.to_string(),
                    fingerprint: passkey.clone(),
                })
            }
        }
    }

    /// Whether the caller has no name yet: the step itself checks the code or the passkey.
    pub(crate) fn is_by_stranger(&self) -> bool {
        matches!(self, Self::AddPasskey(_) | Self::SignIn { .. })
    }

    pub fn is_bounded(&self) -> bool {
        let is_fingerprint = |it: &str| {
            it.starts_with("SHA256:")
                && it.len() <= FINGERPRINT_BYTES_MAX
                && it.bytes().all(|it| it.is_ascii_graphic())
        };
        match self {
            Self::Invite { .. } | Self::SignOut { .. } => true,
            Self::AddPasskey(it) => {
                let is_part = |it: &[u8]| (1..=PASSKEY_PART_BYTES_MAX).contains(&it.len());
                is_part(&it.id) && is_part(&it.key) && is_fingerprint(&it.fingerprint)
            }
            Self::SignIn { passkey, .. } | Self::Renew { passkey } => is_fingerprint(passkey),
            Self::Revoke { passkey, .. } => passkey.as_deref().is_none_or(is_fingerprint),
        }
    }
}
