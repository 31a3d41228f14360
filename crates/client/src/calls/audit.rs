//! The stream of `AuditService`.

use crate::client::Client;
use crate::error::{CallFailure, ClientError};
use crate::limits::limited;
use crate::retry::{Verdict, judge, pause};
use crate::v1;
use crate::v1::audit_service_client::AuditServiceClient;
use tonic::Streaming;

impl Client {
    /// Records from `start` on, and then each new record. Without `start`, only new records.
    ///
    /// # Errors
    /// [`ClientError::Call`] if `start` is missing and no node gives the end of the log in time.
    pub async fn audit_tail(&self, start: Option<u64>) -> Result<AuditTail, ClientError> {
        let next = match start {
            Some(start) => start,
            None => self.audit_root(v1::AuditRootRequest::default()).await?.size,
        };
        Ok(AuditTail {
            client: self.clone(),
            next,
            stream: None,
            failures: 0,
        })
    }
}

/// A stream of audit records. Each record comes once, in order and without gaps, even if nodes
/// fail.
pub struct AuditTail {
    client: Client,
    next: u64,
    stream: Option<Streaming<v1::AuditEntry>>,
    /// How many streams have broken since the last record.
    failures: u32,
}

impl AuditTail {
    /// The next record. Waits as long as a node answers. Cancel-safe.
    ///
    /// # Errors
    /// [`ClientError::Call`] if a node refuses, or no node answers within the client's deadline;
    /// [`ClientError::BadAnswer`] if the log has a gap.
    pub async fn next(&mut self) -> Result<v1::AuditEntry, ClientError> {
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(open(&self.client, self.next).await?),
            };
            match stream.message().await {
                Ok(Some(entry)) if entry.sequence == self.next => {
                    self.next += 1;
                    self.failures = 0;
                    return Ok(entry);
                }
                Ok(Some(_)) => {
                    return Err(ClientError::BadAnswer {
                        what: "the audit log has a gap",
                    });
                }
                Err(status) if judge(&status) == Verdict::Final => {
                    let address = self.client.endpoints().next().unwrap_or_default();
                    let failure = CallFailure::from_status(&status, address, self.failures + 1);
                    return Err(ClientError::Call(Box::new(failure)));
                }
                Ok(None) | Err(_) => self.broken().await,
            }
        }
    }

    /// The node stops or was lost: pauses, and asks the next node.
    async fn broken(&mut self) {
        self.stream = None;
        self.failures += 1;
        self.client.leave_current();
        let [jitter] = self.client.random();
        tokio::time::sleep(pause(self.failures, jitter)).await;
    }
}

async fn open(client: &Client, start: u64) -> Result<Streaming<v1::AuditEntry>, ClientError> {
    let prepare = || v1::TailAuditRequest {
        start,
        from_end: false,
    };
    let invoke = |channel, request: tonic::Request<_>| async move {
        // No deadline on the wire, because the stream lasts longer than the attempt.
        let request = tonic::Request::new(request.into_inner());
        limited!(AuditServiceClient<_>, channel).tail(request).await
    };
    client.attempts(prepare, invoke).await
}
