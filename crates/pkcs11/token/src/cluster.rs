//! [`Cluster`]: the client, for callers that block.

use crate::error::{Error, Result};
use crate::fork;
use crate::limits::{KEYS_LISTED_MAX, KEYS_PER_PAGE};
use conclave_client::{Client, ClientConfig, ClientError, v1};
use cryptoki_sys as ck;
use std::sync::mpsc;
use tokio::runtime::{Builder, Runtime};

type CallResult<T> = std::result::Result<T, ClientError>;

pub(crate) struct Cluster {
    client: Client,
    runtime: Runtime,
}

impl Cluster {
    /// Reads the environment, and calls no node yet.
    pub(crate) fn connect(on_thread_start: fn()) -> Result<Self> {
        fork::check_files()?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("conclave")
            .on_thread_start(on_thread_start)
            .enable_all()
            .build()
            .map_err(|error| {
                let problem = format!("the module cannot start its thread: {error}");
                Error::explained(ck::CKR_FUNCTION_FAILED, problem)
            })?;
        let connect = async {
            let first = Client::connect(ClientConfig::from_environment()?)?;
            let others = ClientConfig::regions_from_environment()?.into_iter();
            let others: CallResult<Vec<_>> = others.map(Client::connect).collect();
            Ok(first.with_regions(others?))
        };
        let client = run(&runtime, connect)?;
        Ok(Self { client, runtime })
    }

    pub(crate) fn call<T, F>(&self, call: impl FnOnce(Client) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = CallResult<T>> + Send + 'static,
    {
        run(&self.runtime, call(self.client.clone()))
    }

    pub(crate) fn key(&self, name: &str) -> Result<v1::Key> {
        let request = v1::GetKeyRequest {
            name: name.to_owned(),
            ..Default::default()
        };
        self.call(async move |client: Client| client.get_key(request).await)
    }

    pub(crate) fn relabel(&self, request: v1::UpdateKeyLabelsRequest) -> Result<()> {
        self.call(async move |client: Client| client.update_key_labels(request).await.map(drop))
    }

    /// The keys that the caller may see. `remedy` says what to do if there are too many.
    pub(crate) fn keys(&self, prefix: &str, remedy: &str) -> Result<Vec<v1::Key>> {
        let (mut keys, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = v1::ListKeysRequest {
                prefix: prefix.to_owned(),
                page_size: KEYS_PER_PAGE,
                page_token,
                ..Default::default()
            };
            let page = self.call(async move |client: Client| client.list_keys(request).await)?;
            keys.extend(page.keys);
            page_token = page.next_page_token;
            if keys.len() > KEYS_LISTED_MAX {
                let problem = format!("the module lists at most {KEYS_LISTED_MAX} keys: {remedy}");
                return Err(Error::explained(ck::CKR_DEVICE_MEMORY, problem));
            }
            if page_token.is_empty() {
                return Ok(keys);
            }
        }
    }
}

/// Only the module's one thread runs the client. So no thread ever waits for a lock of the client (see [`fork::Mutex`]). And a caller needs
/// no thread-local variables, which are gone in an exit handler.
fn run<T: Send + 'static>(
    runtime: &Runtime,
    call: impl Future<Output = CallResult<T>> + Send + 'static,
) -> Result<T> {
    let (answer, answered) = mpsc::sync_channel(1);
    // In a box, because the caller's stack may be small.
    let call = Box::pin(call);
    runtime.spawn(async move { answer.send(call.await) });
    Ok(answered
        .recv()
        .map_err(|_| Error::Code(ck::CKR_GENERAL_ERROR))??)
}
