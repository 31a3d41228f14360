//! A temporary directory for the files of a run's people, and for its disks if they are real.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// On most machines these files are in memory. The runs test RocksDB, not the speed of a disk.
const IN_MEMORY: &str = "/dev/shm";
const PREFIX: &str = "conclave-simulate-";

/// A directory of this process, which is removed on drop.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    /// Makes a new directory, and removes the directories of processes that were killed.
    pub(crate) fn make() -> io::Result<Self> {
        let parent = match Path::new(IN_MEMORY) {
            memory if memory.is_dir() => memory.to_owned(),
            _ => std::env::temp_dir(),
        };
        for entry in fs::read_dir(&parent)?.flatten() {
            let name = entry.file_name();
            let process = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
            let process = process.and_then(|it| it.parse::<u32>().ok());
            if process.is_some_and(|it| !Path::new("/proc").join(it.to_string()).exists()) {
                // Another process may remove it at the same time, or it belongs to another user.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        // The path has the same length in each process. RocksDB writes paths to files, and the sizes of these files are
        // visible on the wire.
        let dir = parent.join(format!("{PREFIX}{:010}", std::process::id()));
        fs::create_dir(&dir)?;
        Ok(Self(dir))
    }

    /// Returns the directory for the people of one cluster.
    pub(crate) fn people(&self, cluster: &str) -> PathBuf {
        self.0.join(format!("people-{cluster}"))
    }

    /// Returns the directory for a part of the simulated store.
    pub(crate) fn store(&self, part: &str) -> PathBuf {
        self.0.join(format!("store-{part}"))
    }

    pub(crate) fn node(&self, id: u64) -> PathBuf {
        self.0.join(format!("node-{id}"))
    }
}

/// The first file below `dir` that contains these bytes. A file that disappears meanwhile counts as empty.
pub(crate) fn find(dir: &Path, needle: &[u8]) -> Option<String> {
    let mut entries: Vec<PathBuf> = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect();
    entries.sort();
    entries.into_iter().find_map(|path| {
        if path.is_dir() {
            return find(&path, needle);
        }
        let bytes = fs::read(&path).ok()?;
        let found = memchr::memmem::find(&bytes, needle).is_some();
        found.then(|| path.display().to_string())
    })
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next run removes what is left.
        let _ = fs::remove_dir_all(&self.0);
    }
}
