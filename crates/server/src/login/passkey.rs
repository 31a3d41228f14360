//! Turns a passkey's signature into a session of the console (docs/adr/0045). A sealed node can do this, too: custodians need the
//! console most when nodes are sealed.

use crate::context::NodeContext;
use crate::error::{LoginProblem, ServiceError};
use crate::limits::LOGIN_DEADLINE;
use conclave_core::access::{ConsoleStep, PublicPasskey};
use conclave_core::observations::LoginKind;
use conclave_core::{
    Actor, Authentication, Change, Later, PrincipalName, Refusal, Signature, State, TimeMs, sha256,
};
use conclave_crypto::Secret;
use conclave_crypto::approval::{fingerprint, is_passkey, verify};
use conclave_raft::Replica;
use std::sync::Arc;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The flags of `authenticatorData` for a user who is present and verified, and their place.
const PRESENT_AND_VERIFIED: u8 = 0b101;
const FLAGS_AT: usize = 32;
/// One text for all reasons, so that a stranger does not learn who has an account.
const WRONG_CODE: ServiceError = ServiceError::NoProof(
    "the code is wrong, was used, or is older than ten minutes: get a new one with `conclave console enrol`",
);
const WRONG_PASSKEY: ServiceError = ServiceError::NoProof(
    "this passkey did not sign you in: try again. If it fails again, look for it with `conclave console passkeys`. \
     It may be revoked, or may need `conclave console renew`",
);

pub(crate) struct Passkeys {
    context: Arc<NodeContext>,
    host: String,
    domain: String,
    /// Makes the challenges of this process unpredictable, so it need not store them.
    secret: Secret<32>,
}

/// Splits a one-time code or a cookie into its principal and the proof of its secret.
pub(crate) fn read_secret(text: &str) -> Option<(PrincipalName, [u8; 32])> {
    let (name, secret) = text.split_once(':')?;
    Some((PrincipalName::new(name).ok()?, sha256(secret.as_bytes())))
}

impl Passkeys {
    pub(crate) fn new(context: Arc<NodeContext>, host: String, domain: String) -> Self {
        let secret = Secret::from_fn(|it| context.env.entropy.fill(it));
        Self {
            context,
            host,
            domain,
            secret,
        }
    }

    pub(crate) fn note_failure(&self, source: &str, error: &ServiceError) {
        self.context.note_login(LoginKind::Passkey, source, error);
    }

    /// Returns the principal of a code that still works, and the hash of its secret.
    pub(crate) async fn invited(
        &self,
        code: &str,
    ) -> Result<(PrincipalName, [u8; 32]), ServiceError> {
        let (name, hash) = read_secret(code).ok_or(WRONG_CODE)?;
        let replica = self.caught_up().await?;
        let now = self.now(&replica);
        let is_invited = |state: &State| {
            state
                .logins()
                .accounts()
                .get(&name)
                .is_some_and(|it| it.is_invited(&hash, now))
        };
        replica
            .with_state(is_invited)
            .then_some((name, hash))
            .ok_or(WRONG_CODE)
    }

    pub(crate) async fn add(
        &self,
        source: &str,
        code: &str,
        id: Vec<u8>,
        key: Vec<u8>,
    ) -> Result<(), ServiceError> {
        let (is_key, fingerprint) = (is_passkey(&key), fingerprint(&key));
        let step = ConsoleStep::AddPasskey(
            PublicPasskey {
                id,
                key,
                fingerprint,
                later: Later::default(),
            }
            .into(),
        );
        if !is_key || !step.is_bounded() {
            return Err(ServiceError::invalid(
                "passkey",
                "must be of P-256 or Ed25519, with an id of at most 512 bytes: use another device",
            ));
        }
        self.write(self.invited(code).await?, source, step, WRONG_CODE)
            .await
    }

    pub(crate) fn challenge(&self) -> Result<(TimeMs, [u8; 32]), ServiceError> {
        let now = self.now(&self.context.replica.get()?);
        Ok((now, sha256(self.statement(now).as_bytes())))
    }

    /// Returns the value for the cookie. `signature` lacks the public key.
    pub(crate) async fn sign_in(
        &self,
        source: &str,
        (name, id): (&str, &[u8]),
        challenge: TimeMs,
        mut signature: Signature,
    ) -> Result<Zeroizing<String>, ServiceError> {
        let name = PrincipalName::new(name).map_err(|_| WRONG_PASSKEY)?;
        let replica = self.caught_up().await?;
        let now = self.now(&replica);
        // `apply` checks this again. But a signature that is sent twice must not get into the log.
        let find = |state: &State| {
            Some(
                state
                    .logins()
                    .accounts()
                    .get(&name)?
                    .taking(|it| it.id == id, challenge, now)?
                    .public
                    .key
                    .clone(),
            )
        };
        signature.passkey = replica.with_state(find).ok_or(WRONG_PASSKEY)?;
        let data = &signature.authenticator_data;
        let is_verified = data.starts_with(&sha256(self.domain.as_bytes()))
            && data
                .get(FLAGS_AT)
                .is_some_and(|it| it & PRESENT_AND_VERIFIED == PRESENT_AND_VERIFIED);
        // Otherwise another node could pass our challenge on to its own visitors.
        let signed = verify(&signature, &self.statement(challenge))
            .filter(|it| is_verified && it.page.as_ref() == Some(&self.host));
        let passkey = signed.ok_or(WRONG_PASSKEY)?.fingerprint;

        let random = Zeroizing::new(hex::encode(
            Secret::<32>::from_fn(|it| self.context.env.entropy.fill(it)).expose(),
        ));
        let cookie = Zeroizing::new([name.as_str(), ":", &random, ":", &passkey].concat());
        let session = read_secret(&cookie).ok_or(WRONG_PASSKEY)?;
        self.write(
            session,
            source,
            ConsoleStep::SignIn { passkey, challenge },
            WRONG_PASSKEY,
        )
        .await?;
        Ok(cookie)
    }

    /// A challenge is the hash of this text, as for an approval. No statement of a proposal begins like it.
    fn statement(&self, time: TimeMs) -> Zeroizing<String> {
        let secret = Zeroizing::new(hex::encode(self.secret.expose()));
        Zeroizing::new(["Conclave sign-in\n", &time.to_string(), "\n", &secret].concat())
    }

    /// The time that `apply` would see.
    fn now(&self, replica: &Replica) -> TimeMs {
        replica
            .time()
            .unwrap_or_else(|| self.context.env.clock.now())
            .max(replica.with_state(State::time))
    }

    async fn caught_up(&self) -> Result<Replica, ServiceError> {
        let replica = self.context.replica.get()?;
        self.context
            .catch_up(&replica, Instant::now() + LOGIN_DEADLINE)
            .await?;
        Ok(replica)
    }

    /// The caller has found an account, so the cluster has the level for this step.
    async fn write(
        &self,
        (name, secret): (PrincipalName, [u8; 32]),
        source: &str,
        step: ConsoleStep,
        refusal: ServiceError,
    ) -> Result<(), ServiceError> {
        if self
            .context
            .replica
            .get()?
            .with_state(|state| state.access().is_shut_out(&name))
        {
            return Err(LoginProblem::ShutOut(name).into());
        }
        let who = Actor::Principal(name, Authentication::Console(secret));
        match self
            .context
            .write_as(
                who,
                source,
                Change::Console(step),
                Instant::now() + LOGIN_DEADLINE,
            )
            .await
        {
            Err(ServiceError::Refused(Refusal::Conflict)) => Err(refusal),
            written => written.map(drop),
        }
    }
}
