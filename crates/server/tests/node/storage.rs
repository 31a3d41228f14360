//! What a node makes of data that was changed or damaged on its disk.

use crate::world::{World, assert_refused, eventually};
use conclave_core::Table;
use conclave_env::{Batch, Database, Storage as _, Store};
use conclave_proto::v1 as wire;
use std::ops::Bound::Unbounded;
use std::sync::Arc;
use tonic::Code;

impl World {
    /// The node must be stopped.
    pub(crate) fn open_state(&self) -> Arc<dyn Store> {
        let (name, tables) = ("state", Table::NAMES);
        self.storage.open(Database { name, tables }).unwrap()
    }

    /// Changes the state on the disk. The node must be stopped.
    pub(crate) fn change_state(&self, change: impl FnOnce(&mut Batch)) {
        let (state, mut batch) = (self.open_state(), Batch::new());
        change(&mut batch);
        state.write(batch).unwrap();
        state.sync(Box::new(|synced| synced.unwrap()));
    }

    /// The table, the key and the value of the first row of a stopped node that contains these bytes.
    pub(crate) fn row_with(&self, part: &[u8]) -> (&'static str, Vec<u8>, Vec<u8>) {
        let state = self.open_state();
        let mut rows = ["versions", "imports", "keys", "aliases", "custody"]
            .into_iter()
            .flat_map(|table| {
                let rows = state.scan(table, Unbounded, Unbounded, 100).unwrap();
                rows.into_iter().map(move |(key, row)| (table, key, row))
            });
        rows.find(|(.., row)| row.windows(part.len()).any(|it| it == part))
            .unwrap()
    }

    /// Writes `new` over the start of `old` in the storage of a stopped node.
    pub(crate) fn overwrite(&self, old: &[u8], new: &[u8]) {
        let (table, key, mut row) = self.row_with(old);
        let at = row.windows(old.len()).position(|it| it == old).unwrap();
        row[at..][..new.len()].copy_from_slice(new);
        self.change_state(|batch| batch.put(table, key, row));
    }
}

/// Exchanges the wrapped material of two keys' first versions in the node's storage.
fn swap_versions(world: &World, one: &str, other: &str) {
    let all = |table| world.storage.rows("state", table);
    let id = |name: &str| {
        let of = |row: &(Vec<u8>, Vec<u8>)| row.1.windows(name.len()).any(|w| w == name.as_bytes());
        all("keys").into_iter().find(of).unwrap().0
    };
    let version = |id: &[u8]| {
        all("versions")
            .into_iter()
            .find(|row| row.0.starts_with(id))
            .unwrap()
    };
    let (one, other) = (version(&id(one)), version(&id(other)));
    world.change_state(|batch| {
        batch.put("versions", one.0, other.1);
        batch.put("versions", other.0, one.1);
    });
}

#[tokio::test]
async fn swapped_material_is_tampering_and_never_a_wrong_plaintext() {
    for protection in [wire::Protection::Software, wire::Protection::Hsm] {
        let mut world = World::unsealed().await;
        world.create("demo/x", protection).await;
        world.create("demo/y", protection).await;
        let blob = world.encrypt("app", "demo/x", b"canary").await.unwrap();
        world.stop().await;
        swap_versions(&world, "demo/x", "demo/y");
        world.run_unsealed().await;
        let refused = world.decrypt("app", &blob).await;
        assert_refused(refused, Code::DataLoss, "MATERIAL_TAMPERED");
    }
}

/// The damaged data may be something that this node acknowledged. So the node stays out even if the disk takes writes.
#[tokio::test]
async fn a_node_with_a_damaged_disk_stays_out() {
    let world = World::unsealed().await;
    let is_record = |row: String| row.starts_with("state/audit,");
    assert!((0..1_000).any(|seed| world.storage.damage(seed).is_some_and(is_record)));
    let request = wire::ListAuditRequest {
        page_size: 1_000,
        ..wire::ListAuditRequest::default()
    };
    world.audit("admin").list(request).await.unwrap_err();
    let other = Database {
        name: "other",
        tables: &[],
    };
    eventually("no database is opened any more", async || {
        let error = world.storage.open(other).err();
        error.is_some_and(|error| error.to_string().contains("the checksum differs"))
    })
    .await;
}
