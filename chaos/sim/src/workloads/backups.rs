//! Reads a backup from a cluster, and erases from it what a later one calls destroyed.

use crate::invariants::destroyed_is_erased::Material;
use anyhow::{Result, ensure};
use conclave_backup::{Clocks, Destroyed, Listing, Pieces, Verified};
use conclave_client::{Client, v1};
use conclave_core::{Level, Revision};

/// `None` if the stream breaks.
pub(crate) async fn read_backup(
    client: &Client,
    destination: Option<v1::BackupDestination>,
) -> Option<Vec<v1::BackupPiece>> {
    let request = v1::TakeBackupRequest {
        destination,
        ..Default::default()
    };
    let (mut stream, mut pieces) = (client.take_backup(request).await.ok()?, Vec::new());
    while let Some(piece) = stream.next().await.ok()? {
        pieces.push(piece);
    }
    Some(pieces)
}

pub(crate) fn pieces(all: &[v1::BackupPiece]) -> Pieces {
    Box::new(Vec::from(all).into_iter().map(Ok))
}

/// `older` without all that `newest` calls destroyed. `None` if it has none of this, or is from before level 4.
pub(crate) fn erase(
    (older, read): (&[v1::BackupPiece], &Verified),
    newest: &Verified,
    materials: &[Material],
) -> Result<Option<Vec<v1::BackupPiece>>> {
    let destroyed = Destroyed::of(newest);
    let (cluster, machine) = (newest.state.time(), newest.state.time());
    let erasure = destroyed.due(
        (Clocks { cluster, machine }, 0),
        Revision(0),
        &Listing::default(),
    );
    let Some(erasure) = erasure.filter(|_| read.state.level() >= Level::FOURTH) else {
        return Ok(None);
    };
    let records = read.state.audit().size();
    if erasure.held_by(pieces(older), records)?.is_none() {
        return Ok(None);
    }
    let erased: Vec<_> = erasure.apply(pieces(older)).collect::<Result<_, _>>()?;
    for Material { key, version, blob } in materials {
        let found = newest.state.keys().by_id(*key);
        let found = found.and_then(|it| it.versions.get(*version));
        let is_destroyed = found.is_some_and(|it| it.state == conclave_core::KeyState::Destroyed);
        let mut rows = erased.iter().flat_map(|it| &it.rows);
        ensure!(
            !is_destroyed || !rows.any(|it| it.value.windows(blob.len()).any(|it| it == &blob[..])),
            "an erased backup has the material of version {version} of key {key}"
        );
    }
    Ok(Some(erased))
}
