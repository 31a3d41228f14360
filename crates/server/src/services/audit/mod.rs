//! `AuditService`: the audit log as it is on this node.

mod entries;
mod proofs;

use super::convert;
use super::page::Page;
use crate::admission::Certified;
use crate::callers::{Asker, Caller};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{DEADLINE_DEFAULT, RECORDS_EXAMINED_PER_PAGE, TAIL_POLL};
use crate::services::frames::frames;
use conclave_core::limits::FORGOTTEN_RECORDS_MAX;
use conclave_core::refusal::Malformation;
use conclave_core::{AuditSequence, Change, Permission, Refusal, Target};
use conclave_keystore::LogToSign;
use conclave_proto::v1 as wire;
use conclave_raft::Replica;
pub(super) use proofs::prove_in;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

const RECORDS_AT_ONCE: u64 = 100;
/// Records that a stream reads ahead of its caller.
const TAIL_AHEAD: usize = 100;

pub(crate) struct AuditApi(pub(crate) Arc<NodeContext>);

fn check(replica: &Replica, caller: &Caller) -> Result<(), ServiceError> {
    replica.with_state(|state| caller.may(state, Permission::ReadAudit, Target::CLUSTER))
}

type Reader = fn(&Replica, AuditSequence, usize) -> Result<Vec<wire::AuditEntry>, ServiceError>;

/// Some records from `start` on, but before `end`.
fn read(
    replica: &Replica,
    reader: Reader,
    start: u64,
    end: u64,
) -> Result<Vec<wire::AuditEntry>, ServiceError> {
    let count = end.saturating_sub(start).min(RECORDS_AT_ONCE);
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    reader(replica, AuditSequence(start), count)
}

/// Records from `start` on, and the start of the next page.
fn oldest(
    replica: &Replica,
    reader: Reader,
    start: u64,
    size: usize,
) -> Result<(Page<wire::AuditEntry>, u64), ServiceError> {
    let (mut page, mut next) = (Page::of(size), start);
    while !page.is_full() {
        let found = read(replica, reader, next, u64::MAX)?;
        if found.is_empty() {
            break;
        }
        for entry in found {
            if !page.is_full() {
                next = entry.sequence.saturating_add(1);
                page.push(entry);
            }
        }
    }
    Ok((page, next))
}

/// Like [`oldest`], for the auditor of a keyring.
fn oldest_about(
    replica: &Replica,
    keyring: &str,
    start: u64,
    size: usize,
) -> Result<(Page<wire::AuditEntry>, u64), ServiceError> {
    let (mut page, mut next, mut examined) = (Page::of(size), start, 0);
    while examined < RECORDS_EXAMINED_PER_PAGE {
        let found = replica.audit_records_about(keyring, AuditSequence(next))?;
        let entries = entries::of_leaves(replica, found.leaves)?.into_iter();
        for entry in entries.filter_map(|entry| part_of(keyring, entry)) {
            let after = entry.sequence.saturating_add(1);
            page.push(entry);
            if page.is_full() {
                return Ok((page, after));
            }
        }
        (next, examined) = (found.next.0, examined + found.examined);
        if found.examined == 0 {
            break;
        }
    }
    Ok((page, next))
}

/// The record as the auditor of a keyring sees it. A record about two keyrings comes without its personal data, because one of
/// its contexts belongs to the other keyring.
fn part_of(keyring: &str, mut entry: wire::AuditEntry) -> Option<wire::AuditEntry> {
    let record = entry.record.as_ref()?;
    let is_ours = |name: &str| name.split('/').next() == Some(keyring);
    // A refused alias can name a key of another keyring.
    let first = [&record.key, &record.alias, &record.keyring]
        .into_iter()
        .find(|it| !it.is_empty())?;
    let second = &record.destination_key;
    if !is_ours(first) || !(second.is_empty() || is_ours(second)) {
        // Otherwise a tenant could name a foreign key in a call, and read in its refusal whether the key exists.
        if !record.reason.is_empty() || !(is_ours(first) || is_ours(second)) {
            return None;
        }
        (entry.personal, entry.personal_data) = (Vec::new(), None);
    }
    Some(entry)
}

/// The last records before `end`.
fn newest(
    replica: &Replica,
    reader: Reader,
    end: u64,
    size: usize,
) -> Result<Page<wire::AuditEntry>, ServiceError> {
    let (mut page, mut end) = (Page::of(size), end);
    while !page.is_full() && end > 0 {
        let start = end.saturating_sub(RECORDS_AT_ONCE);
        for entry in read(replica, reader, start, end)?.into_iter().rev() {
            if !page.is_full() {
                page.push(entry);
            }
        }
        end = start;
    }
    page.entries.reverse();
    Ok(page)
}

/// Sends records as they come, until the caller hangs up or may no longer see them, or the node stops.
async fn tail(
    context: Arc<NodeContext>,
    caller: Caller,
    certified: Certified,
    mut next: u64,
    entries: mpsc::Sender<Result<wire::AuditEntry, Status>>,
) {
    loop {
        let found = async {
            let replica = context.replica.get()?;
            certified.check()?;
            check(&replica, &caller)?;
            if replica.with_state(|state| state.audit().size()) <= next {
                return Ok(Vec::new());
            }
            let asker = Asker {
                deadline: Instant::now() + DEADLINE_DEFAULT,
                ..caller.asker()
            };
            context
                .log_readers
                .run(&asker, (&replica, next), || {
                    read(&replica, entries::read, next, u64::MAX)
                })
                .await
        };
        let found = match found.await {
            Ok(found) => found,
            Err(error) => {
                drop(entries.send(Err(error.into())).await);
                return;
            }
        };
        let idle = found.is_empty();
        for entry in found {
            next = entry.sequence.saturating_add(1);
            if entries.send(Ok(entry)).await.is_err() {
                return;
            }
        }
        if idle {
            tokio::select! {
                biased;
                () = entries.closed() => return,
                () = tokio::time::sleep(TAIL_POLL) => {}
            }
        }
    }
}

conclave_proto::for_each_call!(audit, frames for AuditApi.0 by NodeContext::admit {
    type TailStream = ReceiverStream<Result<wire::AuditEntry, Status>>;

    async fn tail(
        &self,
        request: Request<wire::TailAuditRequest>,
    ) -> Result<Response<Self::TailStream>, Status> {
        let caller = self.0.admit(&request)?;
        let certified = Certified::of(&request);
        let asked = request.into_inner();
        let replica = self
            .reader(&caller, wire::ReadConsistency::Linearizable)
            .await?;
        let size = replica.with_state(|state| state.audit().size());
        let start = if asked.from_end { size } else { asked.start };
        let (entries, stream) = mpsc::channel(TAIL_AHEAD);
        tokio::spawn(tail(self.0.clone(), caller, certified, start, entries));
        Ok(Response::new(ReceiverStream::new(stream)))
    }
});

impl AuditApi {
    async fn list(
        &self,
        caller: &Caller,
        asked: wire::ListAuditRequest,
    ) -> Result<wire::ListAuditResponse, ServiceError> {
        let limit = convert::page_size(asked.page_size)?;
        let keyring = convert::optional_keyring(&asked.keyring)?.unwrap_or("*");
        for (field, is_set) in [("newest", asked.newest), ("only_leaves", asked.only_leaves)] {
            if is_set && keyring != "*" {
                let rule = "cannot be used with `keyring`: leave it out, and give `start`";
                return Err(ServiceError::invalid(field, rule));
            }
        }
        let reader = if asked.only_leaves {
            entries::read_leaves
        } else {
            entries::read
        };
        let replica = self
            .0
            .read(caller, convert::consistency(asked.consistency)?)
            .await?;
        check(&replica, caller).or_else(|_| {
            replica.with_state(|state| {
                caller.may(state, Permission::ReadAudit, Target::keyring(keyring))
            })
        })?;
        let size = replica.with_state(|state| state.audit().size());
        let page = || {
            if asked.newest {
                newest(&replica, reader, size, limit).map(|page| (page, size))
            } else if keyring == "*" {
                oldest(&replica, reader, asked.start, limit)
            } else {
                oldest_about(&replica, keyring, asked.start, limit)
            }
        };
        let first = if asked.newest {
            size.saturating_sub(limit as u64 + RECORDS_AT_ONCE)
        } else {
            asked.start
        };
        let (page, next) = self
            .0
            .log_readers
            .run(&caller.asker(), (&replica, first), page)
            .await?;
        Ok(wire::ListAuditResponse {
            entries: page.entries,
            size,
            next,
        })
    }

    async fn prove_records(
        &self,
        caller: &Caller,
        asked: wire::ProveRecordsRequest,
    ) -> Result<wire::RecordProofs, ServiceError> {
        let records = proofs::records(&asked.sequences)?;
        let replica = self
            .reader(caller, convert::consistency(asked.consistency)?)
            .await?;
        let signer = self.0.signer(&replica, caller.deadline).await?;
        let proofs = || proofs::prove(&signer, &replica, &records);
        let first = records.iter().min().map_or(0, |it| it.0);
        let proofs = self
            .0
            .log_readers
            .run(&caller.asker(), (&replica, first), proofs)
            .await?;
        Ok(proofs)
    }

    async fn forget_personal_data(
        &self,
        caller: &Caller,
        asked: wire::ForgetPersonalDataRequest,
    ) -> Result<wire::ForgetPersonalDataResponse, ServiceError> {
        let sequences = asked.sequences;
        // `apply` checks this, too. But a refusal for a missing role would take the whole list into the log.
        if sequences.len() > FORGOTTEN_RECORDS_MAX {
            let refusal = Refusal::Malformed(Malformation::ForgottenRecords);
            return Err(ServiceError::from(refusal));
        }
        let records = sequences.into_iter().map(AuditSequence).collect();
        let change = Change::ForgetPersonalData { records };
        self.0.write(caller, change).await?;
        let wait_ms = (self.0.replica.get()?).with_state(|state| state.periods().cluster_ms);
        Ok(wire::ForgetPersonalDataResponse { wait_ms })
    }

    async fn root(
        &self,
        caller: &Caller,
        asked: wire::AuditRootRequest,
    ) -> Result<wire::AuditRoot, ServiceError> {
        let replica = self
            .reader(caller, convert::consistency(asked.consistency)?)
            .await?;
        let log = replica.with_state(LogToSign::of);
        let (size, root) = (log.tree.size(), log.tree.root());
        let signer = self.0.signer(&replica, caller.deadline).await;
        let notes = signer.and_then(|it| Ok((it.succession(&log)?, it.checkpoint(size, &root))));
        let (succession, checkpoint) = notes.unwrap_or((log.succession, String::new()));
        Ok(wire::AuditRoot {
            size,
            root_hash: root.to_vec(),
            applied_index: replica.status().applied,
            checkpoint,
            verifier_key: log.verifier_key,
            succession,
        })
    }

    async fn reader(
        &self,
        caller: &Caller,
        consistency: wire::ReadConsistency,
    ) -> Result<Replica, ServiceError> {
        let replica = self.0.read(caller, consistency).await?;
        check(&replica, caller)?;
        Ok(replica)
    }
}
