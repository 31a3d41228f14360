//! Keeps a client logged in. Only a call starts a login, so an idle client sends nothing.

use super::proof::Login;
use crate::channel::Networks;
use crate::client::config::ClientConfig;
use crate::error::ClientError;
use crate::limits::{LOGIN_AGAIN_PAUSE, LOGINS_APART};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::Code;

type Attempt = Shared<BoxFuture<'static, Result<(), Arc<ClientError>>>>;

pub(crate) struct Renewal {
    login: Login,
    /// Its network has no certificate.
    config: ClientConfig,
    networks: Arc<Networks>,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    /// When to log in again, and when the certificate ends. `None` before the first login.
    times: Option<(Instant, Instant)>,
    began: Option<Instant>,
    /// All callers share the login that is under way.
    attempt: Option<Attempt>,
}

impl Renewal {
    pub(crate) fn new(login: Login, config: ClientConfig, networks: Arc<Networks>) -> Arc<Self> {
        let held = Mutex::default();
        Arc::new(Self {
            login,
            config,
            networks,
            held,
        })
    }

    /// Waits for a login only if the certificate has ended. Returns the round of the certificate.
    pub(crate) async fn ensure(self: &Arc<Self>, end: Instant) -> Result<u64, ClientError> {
        let attempt = {
            let (mut held, now) = (self.held.lock(), Instant::now());
            match held.times {
                Some((renew, ends)) if now < ends => {
                    if now >= renew {
                        held.times = Some((now + LOGIN_AGAIN_PAUSE, ends));
                        drop(self.start(&mut held));
                    }
                    return Ok(self.networks.round());
                }
                Some(_) | None => self.start(&mut held),
            }
        };
        wait(attempt, end).await.map(|()| self.networks.round())
    }

    /// Gets a new certificate after the cluster has refused one. Does nothing if the certificate was replaced since `round`.
    pub(crate) async fn replace(
        self: &Arc<Self>,
        round: u64,
        refusal: Code,
        end: Instant,
    ) -> Result<(), ClientError> {
        let attempt = {
            let mut held = self.held.lock();
            if self.networks.round() != round {
                return Ok(());
            }
            if refusal == Code::Unauthenticated {
                // Later calls need not try this certificate.
                held.times = None;
            }
            self.start(&mut held)
        };
        wait(attempt, end).await
    }

    fn start(self: &Arc<Self>, held: &mut Held) -> Attempt {
        if let Some(attempt) = &held.attempt {
            return attempt.clone();
        }
        let now = Instant::now();
        let begins = held.began.map_or(now, |it| now.max(it + LOGINS_APART));
        held.began = Some(begins);
        let this = self.clone();
        // A separate task, so that the login goes on if its first caller gives up. It ends at the client's deadline.
        let task = tokio::spawn(async move {
            sleep_until(begins).await;
            // The program's own function for tokens may panic. The next call must still try again.
            let login = AssertUnwindSafe(this.log_in()).catch_unwind();
            let done = timeout(this.config.deadline + LOGINS_APART, login).await;
            this.held.lock().attempt = None;
            let problem = "the function that makes the token has panicked".to_owned();
            done.map_err(|_| late())?
                .unwrap_or(Err(ClientError::Proof { problem }))
        });
        let done = task.map(|it| it.unwrap_or_else(|_| Err(late())).map_err(Arc::new));
        held.attempt.insert(done.boxed().shared()).clone()
    }

    async fn log_in(&self) -> Result<(), ClientError> {
        let (config, asked) = (&self.config, Instant::now());
        let done = self.login.ask(config).await?;
        let network = done.network(&*config.network)?;
        let mut held = self.held.lock();
        // A call takes some time, so the last hundredth of a certificate's life is not used.
        held.times = Some((asked + done.lifetime / 2, asked + done.lifetime / 100 * 99));
        self.networks.replace(network);
        Ok(())
    }
}

async fn wait(attempt: Attempt, end: Instant) -> Result<(), ClientError> {
    // A login that fails at its own deadline says more than `late`.
    let done = timeout_at(end + LOGINS_APART, attempt).await;
    done.unwrap_or_else(|_| Err(late().into()))
        .map_err(ClientError::Login)
}

fn late() -> ClientError {
    ClientError::Proof {
        problem: "the login did not finish within the deadline".to_owned(),
    }
}

#[cfg(test)]
mod tests;
