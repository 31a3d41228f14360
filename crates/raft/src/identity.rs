//! The node and cluster that own a data directory. They are written once and checked at every start. Two nodes with one id, or a
//! node with another node's log, would break Raft's promises, and nobody would notice.

use crate::codec;
use crate::error::RaftError;
use crate::log::LOG;
use conclave_core::{ClusterId, NodeId};
use conclave_env::{Batch, Storage, StoreError, Tables};
use serde::{Deserialize, Serialize};
use std::ops::Bound::Unbounded;
use std::sync::Arc;
use tokio::sync::oneshot;

const IDENTITY_ROW: &[u8] = b"identity";

/// The owner of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// Writes the node's identity into an empty data directory. Refuses a directory that has an owner, even if the owner is the same
/// node.
pub async fn format(
    storage: &dyn Storage,
    cluster: ClusterId,
    node: NodeId,
) -> Result<(), RaftError> {
    let store = storage.open_journal(LOG)?;
    if let Some(Identity { cluster, node }) = read(&*store)? {
        let location = storage.location();
        return Err(RaftError::AlreadyFormatted {
            location,
            node,
            cluster,
        });
    }
    // Never takes over a log that has no identity.
    if !store
        .scan(crate::log::ENTRIES, Unbounded, Unbounded, 1)?
        .is_empty()
    {
        return Err(corrupt("there is a log, but nothing says whose").into());
    }
    let mut batch = Batch::new();
    batch.put(
        crate::log::META,
        IDENTITY_ROW,
        codec::encode(&Identity { cluster, node }),
    );
    store.write(batch)?;
    sync(&store).await?;
    Ok(())
}

/// Returns `None` if the data directory is not formatted. Opens the log's database, which must not be open already.
pub fn identity(storage: &dyn Storage) -> Result<Option<Identity>, RaftError> {
    let store = storage.open_journal(LOG)?;
    Ok(read(&*store)?)
}

/// Refuses a data directory that is not formatted or belongs to another node.
pub(crate) fn check(
    found: Option<Identity>,
    wanted: Identity,
    location: String,
) -> Result<(), RaftError> {
    match found {
        None => Err(RaftError::NotFormatted { location }),
        Some(found) if found == wanted => Ok(()),
        Some(Identity { cluster, node }) => Err(RaftError::Foreign {
            location,
            node,
            cluster,
            wanted_node: wanted.node,
            wanted_cluster: wanted.cluster,
        }),
    }
}

pub(crate) fn read(store: &dyn Tables) -> Result<Option<Identity>, StoreError> {
    let row = store.read(crate::log::META, IDENTITY_ROW)?;
    row.map(|bytes| codec::decode(&bytes).map_err(|e| corrupt(&format!("identity: {e}"))))
        .transpose()
}

fn corrupt(detail: &str) -> StoreError {
    StoreError::Corrupt {
        path: LOG.name.to_owned(),
        detail: detail.to_owned(),
    }
}

async fn sync(store: &Arc<dyn Tables>) -> Result<(), StoreError> {
    let (done, synced) = oneshot::channel();
    store.sync(Box::new(move |result| drop(done.send(result))));
    synced
        .await
        .unwrap_or_else(|_| Err(corrupt("the store dropped a sync")))
}
