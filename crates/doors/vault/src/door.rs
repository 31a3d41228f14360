//! The door as the node sees it.

use crate::announcement::{complete, use_after_read};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::limits::SETTINGS_BODY_BYTES_MAX;
use crate::route::{self, Action, Route};
use crate::{logins, reply, system};
use conclave_door_kit::attempt;
use conclave_door_kit::optimistic::OptimisticRead;
use conclave_door_kit::tokens::Tokens;
use conclave_door_kit::transit::Transit;
use conclave_door_kit::{Answer, Crypto, Keys, Proof, Visit, WebDoor, WithoutWaiting};
use http::request::Parts;
use std::time::SystemTime;
use tonic::Status;
use zeroize::Zeroizing;

pub struct Door {
    crypto: Box<Crypto>,
    transit: Box<dyn Transit>,
    keys: Box<Keys>,
    tokens: Box<dyn Tokens>,
}

/// Marks the door's calls. For them, the node takes plaintexts and messages of up to [`crate::limits::INPUT_BYTES_MAX`] bytes: unlike
/// our own clients, Vault's clients do not switch to a data key or a digest for long inputs.
#[derive(Clone, Copy)]
pub struct LongInputs;

impl Door {
    pub fn new(
        crypto: Box<Crypto>,
        transit: Box<dyn Transit>,
        keys: Box<Keys>,
        tokens: Box<dyn Tokens>,
    ) -> Self {
        Self {
            crypto,
            transit,
            keys,
            tokens,
        }
    }

    async fn serve(&self, visit: &Visit) -> Result<Answer> {
        let begin = || Exchange::begin(&*self.crypto, &*self.transit, &*self.keys, visit);
        let (mount, key, action) = match Route::parse(&visit.head)? {
            Route::Public(public) => return system::tell(public, visit),
            Route::LogIn => return logins::log_in(&*self.tokens, visit).await,
            Route::Token(action) => return begin()?.token(&*self.tokens, action).await,
            Route::ListMounts => return begin()?.list_mounts().await,
            Route::Mount { mount, action } => return begin()?.mount(&mount, action).await,
            Route::Secret { name } => return begin()?.read_secret(name).await,
            Route::ListKeys { mount } => return begin()?.list_keys(&mount).await,
            Route::WrappingKey { mount } => return begin()?.wrapping_key(&mount).await,
            Route::Random { mount, rest } => return begin()?.random(&mount, &rest).await,
            Route::Hash { mount, hash } => return begin()?.hash(&mount, hash),
            Route::Key { mount, key, action } => (mount, key, action),
        };
        let (mut exchange, name) = (begin()?, conclave_proto::vault::key_name(&mount, key));
        exchange.name_in_path = key;
        if let Some(operation) = use_after_read(action, &exchange.params) {
            exchange.announce(operation, &name);
        }
        match action {
            Action::Create => exchange.create_key(&name).await,
            Action::Read => exchange.read_key(&name).await,
            Action::Delete => exchange.delete_key(&name).await,
            Action::Rotate => exchange.rotate_key(&name).await,
            Action::Configure => exchange.configure_key(&name).await,
            Action::Trim => exchange.trim_key(&name).await,
            Action::Csr => exchange.csr(&name).await,
            Action::Import => exchange.import_key(&name).await,
            Action::ImportVersion => exchange.import_version(&name).await,
            Action::ExportPublic { version } => exchange.export_public_keys(&name, version).await,
            Action::Encrypt => exchange.encrypt(&name).await,
            Action::Decrypt => exchange.decrypt(&name).await,
            Action::Rewrap => exchange.rewrap(&name).await,
            Action::DataKey { with_plaintext } => exchange.data_key(&name, with_plaintext).await,
            Action::Hmac { hash } => exchange.hmac(&name, hash).await,
            Action::Sign { hash } => exchange.sign(&name, hash).await,
            Action::Verify { hash } => exchange.verify(&name, hash).await,
        }
    }
}

#[tonic::async_trait]
impl WebDoor for Door {
    fn takes(&self, head: &Parts) -> bool {
        head.uri.path().starts_with(route::PREFIX)
    }

    fn proof(&self, head: &Parts, _now: SystemTime) -> Result<Proof, Box<Answer>> {
        proof(head).map_err(|error| Box::new(reply::failure(&error)))
    }

    fn body_bytes_max(&self, head: &Parts) -> usize {
        Route::parse(head).map_or(SETTINGS_BODY_BYTES_MAX, |it| it.body_bytes_max())
    }

    async fn answer(&self, mut visit: Visit) -> Answer {
        visit.caller.attach(LongInputs);
        let route = Route::parse(&visit.head);
        let is_use = matches!(&route, Ok(Route::Key { action, .. }) if action.reads_before_use());
        if route.is_ok_and(|it| it.uses_or_creates()) {
            visit.caller.attach(WithoutWaiting);
        }
        let read = is_use.then(|| OptimisticRead::begin(&mut visit.caller));
        loop {
            let answer = self.serve(&visit).await;
            if read.as_ref().is_none_or(OptimisticRead::end) {
                return answer.unwrap_or_else(|error| {
                    attempt::amend(&visit.caller, |coming| {
                        complete(coming, &visit.body, &error);
                    });
                    reply::failure(&error)
                });
            }
        }
    }

    fn refuse(&self, status: &Status, _request_id: [u8; 16]) -> Answer {
        reply::failure(&status.into())
    }
}

fn proof(head: &Parts) -> Result<Proof> {
    match Route::parse(head) {
        Ok(Route::Public(_)) => return Ok(Proof::Needless),
        Ok(Route::LogIn) => return Ok(Proof::Stranger),
        Ok(_) => {}
        // Strangers hear only what holds for every request.
        Err(_) => drop(route::admit(head)?),
    }
    let token = route::token(head).ok_or(DoorError::Denied)?;
    Ok(Proof::Token(Zeroizing::new(token.to_owned())))
}
