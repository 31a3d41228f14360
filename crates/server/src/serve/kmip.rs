//! The port for KMIP. Its callers have the same certificates as those of the API port. A connection carries one request at a time.

use crate::callers::{Asker, Party, Pool, Portion, give_way, parallel};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    DEADLINE_DEFAULT, DOOR_MEMORY_FACTOR, KMIP_IDLE_MAX, KMIP_ITEMS_AHEAD_MAX, MESSAGE_TIME_MAX,
    SMALL_ANSWER_BYTES_MAX,
};
use crate::services::{CryptoApi, KeyApi};
use crate::stopping::stopped;
use conclave_core::observations::LoginKind;
use conclave_door_kit::attempt::Attempt;
use conclave_door_kit::sieve::Sieve;
use conclave_door_kit::{Crypto, Keys};
use conclave_door_kmip as door;
use conclave_env::{Incoming, Io, Remote};
use conclave_proto::Presented;
use conclave_proto::v1::{ListDataKeysRequest, ListDataKeysResponse};
use conclave_tls::invitation_of;
use door::limits::REQUEST_BYTES_MAX;
use door::ttlv::{HEAD_BYTES, Ttlv, read_head};
use http::HeaderMap;
use std::sync::Arc;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};
use zeroize::Zeroizing;

struct Port {
    context: Arc<NodeContext>,
    crypto: CryptoApi,
    keys: KeyApi,
    items_ahead: Pool,
}

/// The node as the door sees it.
struct Connection {
    port: Arc<Port>,
    party: Party,
    remote: Remote,
}

/// Serves until the node stops, and then finishes the requests under way.
pub(crate) async fn kmip(
    context: Arc<NodeContext>,
    incoming: Incoming,
    stopping: watch::Receiver<bool>,
) {
    let port = Arc::new(Port {
        crypto: CryptoApi::new(context.clone()),
        keys: KeyApi(context.clone()),
        items_ahead: Pool::new(KMIP_ITEMS_AHEAD_MAX),
        context: context.clone(),
    });
    super::each_connection(context, incoming, stopping, |io, stopping| {
        port.clone().serve(io, stopping)
    })
    .await;
}

impl Port {
    async fn serve(self: Arc<Self>, mut io: Io, stopping: watch::Receiver<bool>) {
        let remote = io.remote().clone();
        let party = self.context.party_at(Some(&remote), &HeaderMap::new());
        let (Ok(party), None) = (party, invitation_of(&remote.identity)) else {
            return;
        };
        let connection = Connection {
            port: self,
            party,
            remote,
        };
        loop {
            let mut head = [0; HEAD_BYTES];
            // Errors are the caller's, and must not fill the node's log.
            tokio::select! {
                biased;
                () = stopped(stopping.clone()) => break,
                read = timeout(KMIP_IDLE_MAX, io.read_exact(&mut head)) => if !matches!(read, Ok(Ok(_))) {
                    break;
                },
            }
            if !matches!(connection.exchange(&mut io, head).await, Ok(true)) {
                break;
            }
        }
        drop(timeout(DEADLINE_DEFAULT, io.shutdown()).await);
    }
}

impl Connection {
    /// Reads the rest of a request, and answers it. Returns whether another request may follow.
    async fn exchange(&self, io: &mut Io, head: [u8; HEAD_BYTES]) -> io::Result<bool> {
        let (context, principal) = (&self.port.context, self.party.principal());
        let bytes = read_head(head).2.saturating_add(HEAD_BYTES);
        let [_open, mut memory] = match self.admit(head, bytes).await {
            Ok(shares) => shares,
            Err(error) => {
                context.note_login(LoginKind::KmipCertificate, &self.remote.address, &error);
                let goes_on = door::is_request(head) && bytes <= crate::limits::REQUEST_BYTES_MAX;
                if goes_on {
                    // A connection that closes with unread bytes can lose its answer.
                    let mut rest = (&mut *io).take((bytes - HEAD_BYTES) as u64);
                    timeout(MESSAGE_TIME_MAX, io::copy(&mut rest, &mut io::sink())).await??;
                }
                let goes_on = goes_on && error.code() != Code::Unauthenticated;
                return send(io, &self.refusal(error)).await.map(|()| goes_on);
            }
        };
        let mut message = Zeroizing::new(vec![0; bytes]);
        message[..HEAD_BYTES].copy_from_slice(&head);
        timeout(MESSAGE_TIME_MAX, io.read_exact(&mut message[HEAD_BYTES..])).await??;
        if let Err(error) = context.grow_memory(principal, &mut memory, bytes * DOOR_MEMORY_FACTOR)
        {
            return send(io, &self.refusal(error)).await.map(|()| true);
        }
        give_way(&context.reading, principal, bytes).await;
        let mut call = tonic::Request::new(());
        call.extensions_mut().insert(self.party.clone());
        let (answer, _memory) = door::answer(
            self,
            principal.as_str(),
            &Presented::split(call).0,
            &message,
        )
        .await;
        context.telemetry.counters.call("kmip", Code::Ok);
        send(io, &answer).await.map(|()| true)
    }

    /// The request counts against the caller's open calls and memory until its answer is sent.
    async fn admit(
        &self,
        head: [u8; HEAD_BYTES],
        bytes: usize,
    ) -> Result<[Portion; 2], ServiceError> {
        let (context, principal) = (&self.port.context, self.party.principal());
        if !door::is_request(head) {
            return Err(ServiceError::invalid(
                "request",
                "this port speaks only KMIP in TTLV, not HTTP, JSON or XML",
            ));
        }
        if context.env.clock.now() > self.remote.certified_until {
            return Err(ServiceError::CertificateEnded {
                at: self.remote.certified_until,
            });
        }
        context.recognise(&self.party).await?;
        if bytes > REQUEST_BYTES_MAX {
            return Err(ServiceError::BodyTooLong {
                bytes_max: REQUEST_BYTES_MAX,
            });
        }
        let open = context.open_call(principal)?;
        if bytes > SMALL_ANSWER_BYTES_MAX {
            context.check_role(principal).await?;
        }
        // Only its buffer counts until it has arrived.
        Ok([open, context.memory(principal, bytes)?])
    }

    fn asker(&self) -> Asker {
        Asker {
            principal: Some(self.party.principal().clone()),
            deadline: Instant::now() + DEADLINE_DEFAULT,
        }
    }

    fn refusal(&self, error: ServiceError) -> Ttlv {
        self.port
            .context
            .telemetry
            .counters
            .call("kmip", error.code());
        door::refuse(error.into(), door::Node::now(self))
    }
}

async fn send(io: &mut Io, answer: &Ttlv) -> io::Result<()> {
    let send = async {
        io.write_all(answer.bytes()).await?;
        io.flush().await
    };
    timeout(MESSAGE_TIME_MAX, send).await?
}

#[tonic::async_trait]
impl door::Node for Connection {
    fn crypto(&self) -> &Crypto {
        &self.port.crypto
    }

    fn keys(&self) -> &Keys {
        &self.port.keys
    }

    fn now(&self) -> i64 {
        i64::try_from(self.port.context.env.clock.now().0 / 1_000).unwrap_or(i64::MAX)
    }

    fn fill(&self, bytes: &mut [u8]) {
        self.port.context.env.entropy.fill(bytes);
    }

    fn is_stopping(&self) -> bool {
        *self.port.context.stopping.borrow()
    }

    fn hold(&self, bytes: usize) -> Result<door::Memory, Status> {
        Ok(Box::new(
            self.port.context.memory(self.party.principal(), bytes)?,
        ))
    }

    fn place_ahead(&self, keyring: &str) -> Option<door::Memory> {
        let (replica, principal) = (
            self.port.context.replica.get().ok()?,
            self.party.principal(),
        );
        if replica.with_state(|state| state.access().has_limits(principal, keyring)) {
            return None;
        }
        Some(Box::new(self.port.items_ahead.take(principal, 1)?))
    }

    async fn sift_data_keys(
        &self,
        request: tonic::Request<ListDataKeysRequest>,
        sieve: &mut Sieve<'_>,
    ) -> Result<ListDataKeysResponse, Status> {
        Ok(self.port.keys.sift_data_keys(request, sieve).await?)
    }

    async fn end_failed_attempt(&self, attempt: &Attempt) -> Result<(), Status> {
        Ok(self
            .port
            .context
            .end_failed_attempt(&self.party, attempt)
            .await?)
    }

    async fn run_slow(&self, work: door::Work<'_>) -> Result<(), Status> {
        let _turn = parallel::turn_at_primes(&self.asker())
            .await
            .map_err(ServiceError::from)?;
        parallel::block_in_place(work);
        Ok(())
    }

    async fn run_quick(&self, work: door::Work<'_>) -> Result<(), Status> {
        Ok(parallel::long(&self.asker(), work).await?)
    }
}
