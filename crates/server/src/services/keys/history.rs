//! A key's history: the audit records about the key, without its uses.

use super::KeyApi;
use crate::callers::Caller;
use crate::error::{PageTokenError, ServiceError};
use crate::limits::{ARCHIVED_EVENTS_PER_PAGE, ERASURES_EXAMINED_MAX};
use crate::services::page::Page;
use crate::services::{convert, page_token};
use crate::time::timestamp;
use conclave_core::audit::history::erasures_of;
use conclave_core::{AuditSequence, Denial, Key, KeyId, KeyName, Keys, NodeId, Revision, TimeMs};
use conclave_proto::store::v1::AuditRecord;
use conclave_proto::v1 as wire;
use conclave_raft::Replica;
use prost::Message as _;
use std::collections::BTreeSet;

/// What the node must know about a key to read its history.
struct Told {
    key: KeyId,
    name: KeyName,
    /// The revisions at which the key or its versions were destroyed.
    destroyed: Vec<Revision>,
    /// The first record of a destruction.
    since: Option<AuditSequence>,
}

impl Told {
    fn of(key: &Key) -> Self {
        let versions = key.versions.iter().map(|(_, version)| &version.destruction);
        let all = versions.chain([&key.info.destruction]).flatten();
        let done: Vec<_> = all.filter_map(|it| it.done).collect();
        Self {
            key: key.info.id,
            name: key.info.name.clone(),
            destroyed: done.iter().map(|it| it.revision).collect(),
            since: done.iter().map(|it| it.record).min(),
        }
    }

    /// The records of nodes that erased the key or a version.
    fn erasures(&self, replica: &Replica) -> Result<Vec<AuditSequence>, ServiceError> {
        let Some(since) = self.since else {
            return Ok(Vec::new());
        };
        let all = replica.erasures(since, ERASURES_EXAMINED_MAX)?;
        let ours = erasures_of(&self.destroyed, all);
        Ok(ours.map(|erasure| erasure.record).collect())
    }

    /// One page, and the first record of the next page if there is one.
    fn page(
        &self,
        replica: &Replica,
        from: AuditSequence,
        size: usize,
    ) -> Result<(Page<wire::KeyEvent>, Option<AuditSequence>), ServiceError> {
        let records = replica.key_history(self.key, from, size.saturating_add(1))?;
        let mut records: BTreeSet<_> = records.into_iter().collect();
        let erasures = self.erasures(replica)?.into_iter();
        records.extend(erasures.filter(|record| *record >= from));
        let mut page = Page::of(size);
        for record in records {
            if page.is_full() {
                return Ok((page, Some(record)));
            }
            page.push(event(replica, record)?);
        }
        Ok((page, None))
    }
}

impl KeyApi {
    pub(super) async fn get_key_history(
        &self,
        caller: &Caller,
        asked: wire::GetKeyHistoryRequest,
    ) -> Result<wire::GetKeyHistoryResponse, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        let size = convert::page_size(asked.page_size)?;
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.read(caller, consistency).await?;
        let told = replica.with_key(&name, |state, key| {
            caller.may_read(state, &name, key)?;
            let missing = || ServiceError::from(Denial::KeyNotFound(name.clone()));
            key.map(Told::of).ok_or_else(missing)
        })??;
        let list = Keys::history_digest(told.key);
        let from = page_token::read(list, &asked.page_token)?;
        let from = from.as_deref().map(place).transpose()?.unwrap_or_default();
        let first = replica.key_history(told.key, from, 1)?.pop();
        let is_archived = first.is_some_and(|it| it.0 < replica.archived_records());
        let size = if is_archived {
            size.min(ARCHIVED_EVENTS_PER_PAGE)
        } else {
            size
        };
        let page = || told.page(&replica, from, size);
        let (page, next) = self
            .0
            .log_readers
            .run(
                &caller.asker(),
                (&replica, first.map_or(from.0, |it| it.0)),
                page,
            )
            .await?;
        let next = next.map(|record| page_token::write(list, &record.0.to_be_bytes()));
        Ok(wire::GetKeyHistoryResponse {
            name: told.name.to_string(),
            events: page.entries,
            next_page_token: next.unwrap_or_default(),
        })
    }
}

/// The record with which a page begins.
fn place(bytes: &[u8]) -> Result<AuditSequence, PageTokenError> {
    let number = bytes.try_into().map_err(|_| PageTokenError::Malformed)?;
    Ok(AuditSequence(u64::from_be_bytes(number)))
}

/// A record without the caller's credential, which only readers of the audit log may see.
fn event(replica: &Replica, record: AuditSequence) -> Result<wire::KeyEvent, ServiceError> {
    let damaged = || ServiceError::Storage {
        fault: format!("record {record} of the audit log is missing or damaged"),
    };
    let leaf = replica.audit_records(record, 1)?.pop();
    let (found, leaf) = leaf.ok_or_else(damaged)?;
    let it = AuditRecord::decode(leaf.as_slice()).map_err(|_| damaged())?;
    if found != record {
        return Err(damaged());
    }
    Ok(wire::KeyEvent {
        record: record.0,
        at: Some(timestamp(TimeMs(it.time_ms))),
        node_id: NodeId(it.node_id).0,
        principal: it.principal,
        operation: it.operation,
        key: it.key,
        version: it.version,
        detail: it.detail,
        alias: it.alias,
        created_key: it.created_key,
    })
}
