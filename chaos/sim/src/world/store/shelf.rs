//! [`Shelf`]: copies the bytes of the store into real folders, where the code of a real restore reads them.

use super::volume::RECORDS;
use super::{BACKUP, Volume, hostility::FOREIGN_TAG};
use anyhow::{Context as _, Result};
use conclave_backup::{Identity, Pieces, Replay, Selection, Source, Trust, Verified, Wanted};
use conclave_core::{Custody, State};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

pub(crate) struct Shelf {
    /// Has the current files.
    current: PathBuf,
    /// Their indexes among the volume's objects.
    copied: BTreeMap<String, usize>,
    /// Has all files that any backup has ever needed beside it.
    companions: PathBuf,
    /// How many of the volume's objects were considered for it.
    considered: usize,
}

/// What a restore makes of the repository.
pub(crate) struct Restored {
    /// Only these shares unseal it.
    pub(crate) custody: Custody,
    pub(crate) replay: Replay,
    pub(crate) file: String,
}

impl Shelf {
    pub(crate) fn new(root: &std::path::Path) -> Self {
        let [current, companions] = ["current", "companions"].map(|name| root.join(name));
        for folder in [&current, &companions] {
            fs::create_dir_all(folder).expect("this process made the parent");
        }
        Self {
            current,
            copied: BTreeMap::new(),
            companions,
            considered: 0,
        }
    }

    /// Chooses, verifies and replays as `conclave backup restore` does, perhaps with `--until`. Of `cluster`, it takes only the verifier
    /// keys and the time.
    pub(crate) fn restore(
        &mut self,
        volume: &Volume,
        (cluster, identity): (&State, Identity),
        until: Option<u64>,
    ) -> Result<Restored> {
        self.copy_current(volume)?;
        let location = self.current.to_string_lossy();
        let wanted = Wanted {
            location: Some(&location),
            identity,
            until,
            ..Wanted::default()
        };
        let selection = Selection::find(&wanted, trust_in(cluster)?)?;
        let source = selection.backup.context("a location was wanted")?;
        let verified = Verified::backup(source.pieces(), &selection.trust, &mut |_| Ok(()))?;
        let custody = verified.state.custody().cloned();
        let mut replay = Replay::new(verified, selection.trust, cluster.time());
        if let Some(record) = until {
            replay.stop_changes_at(record)?;
        }
        let file = source.place().replace(&*location, "");
        replay.read_later(Vec::new(), &[source], &mut |_| Ok(()))?;
        Ok(Restored {
            custody: custody.context("a backup has custody")?,
            replay,
            file,
        })
    }

    /// Reads any bytes as a backup of this cluster, whatever their name is, and whether or not the files beside them are still there.
    pub(crate) fn read(
        &mut self,
        volume: &Volume,
        (cluster, identity): (&State, Identity),
        bytes: &[u8],
    ) -> Result<Pieces> {
        let objects = volume.objects();
        for object in &objects[self.considered..] {
            if ![BACKUP, RECORDS]
                .iter()
                .any(|end| object.name.ends_with(end))
            {
                fs::write(self.companions.join(&object.name), &object.bytes)?;
            }
        }
        self.considered = objects.len();
        let mut names = objects.iter().map(|object| &object.name);
        let name = names.find(|name| name.ends_with(BACKUP) && !name.starts_with(FOREIGN_TAG));
        let path = self.companions.join(name.context("no backup was stored")?);
        fs::write(&path, bytes)?;
        Ok(Source::find(&path.to_string_lossy(), identity, &trust_in(cluster)?)?.pieces())
    }

    fn copy_current(&mut self, volume: &Volume) -> Result<()> {
        let mut gone = std::mem::take(&mut self.copied);
        for (index, file) in volume.files() {
            if gone.remove(&file.name) != Some(index) {
                fs::write(self.current.join(&file.name), &file.bytes)?;
            }
            self.copied.insert(file.name.clone(), index);
        }
        for name in gone.keys() {
            fs::remove_file(self.current.join(name))?;
        }
        Ok(())
    }
}

fn trust_in(cluster: &State) -> Result<Trust> {
    let keys = cluster.custodians().audit_keys();
    Ok(Trust::new(&keys.context("there was no ceremony")?)?)
}
