//! [`Process`]: the store as one process of a backup job sees it.

use super::hostility::{Fate, Mount};
use super::{State, Store, Write, Writer};
use crate::plan::StoreKind;
use conclave_backup::storage::{File, Hidden, Lock, Put, Site, Storage, unnamed_draft};
use parking_lot::MutexGuard;
use std::fs;
use std::io::{self, Cursor, ErrorKind, Read, Seek as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::NamedTempFile;
use tokio::sync::Notify;

pub(crate) struct Process {
    store: Store,
    machine: String,
    writer: Writer,
    number: u64,
    /// Calls are synchronous, so nothing can stop the code in the middle of one. But no call has an effect from now on.
    is_dead: AtomicBool,
    death: Notify,
}

impl Process {
    pub(crate) fn start(store: &Store, machine: &str, writer: Writer) -> Self {
        let mut state = store.lock();
        state.serial += 1;
        Self {
            store: store.clone(),
            machine: machine.to_owned(),
            writer,
            number: state.serial,
            is_dead: AtomicBool::new(false),
            death: Notify::new(),
        }
    }

    /// Ends the process as SIGKILL does, which leaves its drafts in a folder. The caller then drops the job's future.
    pub(crate) fn kill(&self) {
        self.die(&mut self.store.lock());
    }

    /// Returns when the process has died in one of its calls.
    pub(crate) async fn died(&self) {
        self.death.notified().await;
    }

    fn die(&self, state: &mut State) {
        let own = state.drafts.iter().filter(|(_, own)| **own == self.number);
        for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            state.drafts.remove(&name);
            if let Ok(bytes) = fs::read(state.scratch.join(&name)) {
                state.volume.put(&name, bytes.into());
                state.events.push(("draft left behind", name));
            }
        }
        self.is_dead.store(true, Ordering::Relaxed);
        self.death.notify_one();
    }

    /// Begins a call. Anything may have happened since the last one.
    fn call(&self) -> io::Result<(MutexGuard<'_, State>, Mount)> {
        if self.is_dead.load(Ordering::Relaxed) {
            return Err(io::Error::other("the process is dead"));
        }
        let mut state = self.store.lock();
        let mount = state.with_hostility(super::Hostility::before_call);
        match mount.transpose()?.unwrap_or_default() {
            Mount::Missing => Err(ErrorKind::NotFound.into()),
            mount @ (Mount::Present | Mount::EmptyFolder) => Ok((state, mount)),
        }
    }

    fn write(&self, state: &mut State, write: Write) -> io::Result<()> {
        let fate = state.with_hostility(|hostility, state| hostility.fate_of(&write, state));
        let timeout = Err(ErrorKind::TimedOut.into());
        match fate.unwrap_or(Fate::Done) {
            Fate::Done => state.apply(&write),
            Fate::Refused => Err(ErrorKind::PermissionDenied.into()),
            Fate::Unanswered => state.apply(&write).and(timeout),
            Fate::Late => {
                state.with_hostility(|hostility, state| hostility.delay(write, state));
                timeout
            }
            Fate::KilledBefore => {
                if let Some(bytes) = write
                    .bytes
                    .filter(|_| state.volume.kind != StoreKind::Folder)
                {
                    state.volume.begin_upload(&write.name, bytes);
                }
                self.die(state);
                timeout
            }
            Fate::KilledAfter => {
                drop(state.apply(&write));
                state.drafts.retain(|_, own| *own != self.number);
                self.die(state);
                timeout
            }
        }
    }
}

impl Storage for Process {
    fn create(&self) -> io::Result<()> {
        self.call().map(drop)
    }

    fn site(&self) -> io::Result<Site> {
        let (state, mount) = self.call()?;
        if state.volume.kind != StoreKind::Folder {
            let endpoint = String::new();
            return Ok(Site::Bucket { endpoint });
        }
        Ok(Site::Folder {
            machine: self.machine.clone(),
            path: state.location.clone(),
            inode: format!("{mount:?}"),
            is_local: mount == Mount::EmptyFolder,
        })
    }

    fn list(&self) -> io::Result<Vec<File>> {
        let (mut state, mount) = self.call()?;
        if mount == Mount::EmptyFolder {
            return Ok(Vec::new());
        }
        let (mut files, scratch) = (state.volume.list(), state.scratch.clone());
        let modified = state.volume.now.1;
        // A job deletes the draft that it drops.
        state.drafts.retain(|name, _| {
            let bytes = fs::metadata(scratch.join(name)).map(|draft| draft.len());
            let listed = bytes.map(|bytes| File {
                name: name.clone(),
                etag: format!("{name}-{bytes}"),
                bytes,
                modified,
            });
            listed.map(|draft| files.push(draft)).is_ok()
        });
        // The order is not part of the contract.
        files.reverse();
        Ok(files)
    }

    fn list_hidden(&self, prefix: &str) -> io::Result<Vec<Hidden>> {
        let (mut state, _) = self.call()?;
        state
            .with_hostility(|hostility, _| hostility.check_versions_are_listed())
            .transpose()?;
        let hidden = state.volume.hidden();
        let hidden = hidden.filter(|hidden| hidden.name().starts_with(prefix));
        Ok(hidden.cloned().collect())
    }

    fn get(&self, name: &str, version: Option<&str>) -> io::Result<(Box<dyn Read>, String)> {
        let (mut state, mount) = self.call()?;
        let found = state.volume.get(name, version);
        let found = found.filter(|_| mount == Mount::Present);
        let (bytes, etag) = found.ok_or(ErrorKind::NotFound)?;
        let breaks = state.with_hostility(|hostility, state| hostility.breaks_read(name, state));
        if breaks.transpose()? == Some(true) {
            let half = bytes.len() as u64 / 2;
            return Ok((Box::new(Cursor::new(bytes).take(half).chain(Reset)), etag));
        }
        Ok((Box::new(Cursor::new(bytes)), etag))
    }

    fn draft(&self, prefix: &str) -> io::Result<NamedTempFile> {
        let (mut state, _) = self.call()?;
        if state.volume.kind != StoreKind::Folder {
            return unnamed_draft();
        }
        state.serial += 1;
        let name = format!("{prefix}{:06}", state.serial);
        state.drafts.insert(name.clone(), self.number);
        let mut builder = tempfile::Builder::new();
        builder.prefix(&name).rand_bytes(0);
        builder.tempfile_in(&state.scratch)
    }

    fn put(&self, name: &str, mut draft: NamedTempFile, mode: Put<'_>) -> io::Result<()> {
        let (mut state, mount) = self.call()?;
        if state.volume.kind == StoreKind::Folder {
            let own = draft.path().file_name().unwrap_or_default();
            if !state.drafts.contains_key(&*own.to_string_lossy()) {
                return Err(ErrorKind::NotFound.into());
            }
        }
        if mount == Mount::EmptyFolder {
            // A draft that is older than the loss of the mount is on another file system. A restored cluster knows no repository yet.
            if self.writer == Writer::Cluster
                && !state.is_disturbed_within(super::hostility::DRAFT_AGE_MAX)
            {
                state.trespass = Some(format!("a job has written {name} below the mount point"));
            }
            return Err(ErrorKind::CrossesDevices.into());
        }
        let mut bytes = Vec::new();
        draft.rewind()?;
        draft.read_to_end(&mut bytes)?;
        let write = Write {
            name: name.to_owned(),
            bytes: Some(Arc::from(bytes)),
            replaces: match mode {
                Put::New => None,
                Put::Replace(etag) => Some(etag.to_owned()),
            },
            writer: self.writer,
            is_late: false,
        };
        self.write(&mut state, write)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let (mut state, mount) = self.call()?;
        if mount == Mount::EmptyFolder || state.drafts.remove(name).is_some() {
            return Ok(());
        }
        let write = Write {
            name: name.to_owned(),
            bytes: None,
            replaces: None,
            writer: self.writer,
            is_late: false,
        };
        self.write(&mut state, write)
    }

    fn delete_hidden(&self, hidden: &Hidden) -> io::Result<Option<Lock>> {
        let (mut state, _) = self.call()?;
        let lock = state.with_hostility(|hostility, state| hostility.lock_of(hidden, state));
        let lock = lock.transpose()?.flatten();
        if lock.is_none() {
            state.volume.delete_hidden(hidden);
            let name = hidden.name().to_owned();
            state.events.push(match hidden {
                Hidden::Version { .. } => ("hidden version deleted", name),
                Hidden::Upload { .. } => ("unfinished upload aborted", name),
            });
        }
        Ok(lock)
    }
}

/// The end of a download whose connection breaks.
struct Reset;

impl Read for Reset {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::ConnectionReset.into())
    }
}
