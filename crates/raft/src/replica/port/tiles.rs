//! Fetches the tiles of the audit log that this node lacks: before it installs a snapshot, and when a segment is damaged. Each
//! tile is checked against its root, so any node can send it.

use super::PeerApi;
use crate::limits::{SCRUB_EVERY, SCRUB_PAUSE, SNAPSHOT_SILENCE_MAX, TILE_PIECE_BYTES};
use crate::machine::Tile;
use crate::peers::quote;
use crate::replica::Core;
use bytes::Bytes;
use conclave_core::NodeId;
use conclave_env::StoreError;
use conclave_env::blocking::{block_in_place, run_blocking};
use conclave_proto::peer::v1::{TilesReply, TilesRequest};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// A node, and the address of its peer port.
pub(super) type Source = (NodeId, String);

impl PeerApi {
    pub(super) fn send_tiles(
        &self,
        caller: NodeId,
        asked: &TilesRequest,
    ) -> BoxStream<'static, Result<TilesReply, Status>> {
        let api = self.clone();
        let tiles = stream::iter(asked.first..=asked.last).map(move |index| {
            api.check_not_removed(caller)?;
            let bytes = block_in_place(|| api.0.machine.tile_bytes(index))
                .map_err(|error| failed(&error))?;
            let bytes = Bytes::from(
                bytes.ok_or_else(|| Status::not_found(format!("tile {index} is not here yet")))?,
            );
            let pieces = bytes.chunks(TILE_PIECE_BYTES).map(|it| {
                Ok(TilesReply {
                    data: bytes.slice_ref(it),
                })
            });
            Ok::<_, Status>(stream::iter(pieces.collect::<Vec<_>>()))
        });
        tiles.try_flatten().boxed()
    }
}

impl Core {
    /// Makes sure that consecutive tiles of one segment are durably on this disk. Returns whether one was missing.
    pub(super) async fn complete(
        &self,
        tiles: &[Tile],
        sources: &[Source],
        arrived: &(dyn Fn(&Tile) + Sync),
    ) -> Result<bool, Status> {
        let (slot, all) = (Arc::clone(self.machine.slot()), tiles.to_vec());
        let are_here = run_blocking(move || {
            all.iter()
                .map(|it| it.read(&slot).is_some())
                .collect::<Vec<_>>()
        });
        let mut missing = Vec::new();
        for (tile, is_here) in tiles.iter().zip(are_here.await) {
            if is_here {
                arrived(tile);
            } else {
                missing.push(*tile);
            }
        }
        let mut rest = missing.as_slice();
        while let Some(first) = rest.first() {
            let (before, mut why) = (rest.len(), "there is no other node".to_owned());
            let mut code = Code::NotFound;
            for source in sources {
                match self.fetch(source, &mut rest, arrived).await {
                    Ok(()) => break,
                    Err(status) => {
                        why = format!("node {}: {}", source.0, quote(status.message()));
                        // The tile may be archived by now. This code makes the leader offer its newest snapshot.
                        if status.code() == Code::Aborted {
                            code = Code::Aborted;
                        }
                    }
                }
            }
            if rest.len() == before {
                return Err(Status::new(
                    code,
                    format!("no node sent tile {} of the audit log ({why})", first.index),
                ));
            }
        }
        if let Some(number) = tiles.first().map(Tile::segment) {
            block_in_place(|| self.machine.slot().with(|store| store.sync_segment(number)))
                .map_err(|error| failed(&error))?;
        }
        Ok(!missing.is_empty())
    }

    /// Fetches the first tiles of `rest` that are consecutive, and takes each one from `rest`.
    async fn fetch(
        &self,
        (node, address): &Source,
        rest: &mut &[Tile],
        arrived: &(dyn Fn(&Tile) + Sync),
    ) -> Result<(), Status> {
        let Some(tiles) = rest.chunk_by(|a, b| a.index + 1 == b.index).next() else {
            return Ok(());
        };
        let request = TilesRequest {
            cluster_id: self.config.cluster.as_bytes().to_vec().into(),
            target: node.0,
            first: tiles[0].index,
            last: tiles[tiles.len() - 1].index,
        };
        let silent = |_| Status::deadline_exceeded("it does not answer");
        let (mut client, _line) = self.dialer.client_apart(*node, address);
        let mut pieces = timeout(SNAPSHOT_SILENCE_MAX, client.tiles(request))
            .await
            .map_err(silent)??
            .into_inner();
        for tile in tiles {
            let mut bytes = Vec::new();
            while bytes.len() < tile.bytes {
                let piece = timeout(SNAPSHOT_SILENCE_MAX, pieces.message())
                    .await
                    .map_err(silent)??
                    .unwrap_or_default();
                bytes.extend_from_slice(&piece.data);
                if piece.data.len() < TILE_PIECE_BYTES {
                    break;
                }
            }
            if !block_in_place(|| tile.write(self.machine.slot(), &bytes))
                .map_err(|error| failed(&error))?
            {
                return Err(Status::data_loss("it sent other records"));
            }
            arrived(tile);
            *rest = &rest[1..];
        }
        Ok(())
    }

    async fn mend(&self, segment: u64) -> Result<bool, Status> {
        let tiles = self
            .machine
            .tiles_of_segment(segment)
            .map_err(|error| failed(&error))?;
        let whole = AtomicUsize::new(0);
        let count = |_: &Tile| {
            whole.fetch_add(1, Ordering::Relaxed);
        };
        let mended = self.complete(&tiles, &self.roster.others(), &count).await;
        // The node may have dropped the segment meanwhile.
        let archived = self
            .machine
            .with_state(|state| state.archived().agreed().archived);
        let segment = tiles.first().map(Tile::segment);
        let mut unmended = self.unmended.lock();
        unmended.take_if(|number| *number < archived || Some(*number) == segment);
        if segment.is_some_and(|number| number < archived) {
            return Ok(false);
        }
        if whole.into_inner() < tiles.len() {
            *unmended = segment;
        }
        mended
    }
}

/// Checks one segment after the other, and mends them. A segment in which a reader has found damage comes first.
pub(crate) fn scrub(core: &Arc<Core>) -> impl Future<Output = ()> + use<> {
    // Begins at a random segment, so that a node that restarts often checks all segments, too.
    let (mut damaged, mut next, core) = (
        core.machine.damaged_segment(),
        core.config.seed,
        Arc::downgrade(core),
    );
    async move {
        let mut pause = SCRUB_PAUSE;
        loop {
            sleep(SCRUB_PAUSE).await;
            next = match timeout(pause, damaged.changed()).await {
                Ok(_) => *damaged.borrow_and_update(),
                Err(_) => next.wrapping_add(1),
            };
            let Some(core) = core.upgrade() else { return };
            pause = SCRUB_EVERY;
            let unmended = *core.unmended.lock();
            if let Some(segment) = unmended.filter(|number| *number != next) {
                drop(core.mend(segment).await);
            }
            match core.mend(next).await {
                Ok(false) => {}
                Ok(true) => {
                    tracing::warn!(
                        "a segment of the audit log was damaged, and is mended: check this node's disk"
                    );
                    pause = SCRUB_PAUSE;
                }
                Err(status) => tracing::error!(
                    why = status.message(),
                    "a segment of the audit log cannot be checked or mended"
                ),
            }
        }
    }
}

fn failed(error: &StoreError) -> Status {
    Status::aborted(error.to_string())
}
