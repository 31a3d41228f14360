//! Who syncs a journal: a thread, or the caller. The watermark follows on another thread, so that no answer waits for it.

use super::super::Work;
use super::super::syncer::Syncer;
use super::shared::Shared;
use crate::limits::{QUICK_SYNC, WATERMARK_LAG};
use conclave_env::store::{Done, StoreError};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::sleep;
use std::time::Instant;

pub(super) struct Syncing {
    /// `None`: the caller does all the work itself.
    thread: Option<Syncer>,
    flusher: Arc<Flusher>,
}

struct Flusher {
    /// With whether it has been asked since it last looked.
    watermark: Option<(Syncer, Arc<AtomicBool>)>,
    shared: Arc<Shared>,
    count: AtomicU64,
    /// Of the records at the last sync that was counted.
    end: AtomicU64,
    is_quick: AtomicBool,
}

impl Syncing {
    pub(super) fn start(name: &str, shared: &Arc<Shared>, work: Work) -> io::Result<Self> {
        let has_threads = work == Work::Threads;
        let watermark = has_threads.then(|| watermark_thread(Arc::clone(shared)));
        let flusher = Arc::new(Flusher {
            watermark: watermark.transpose()?,
            shared: Arc::clone(shared),
            count: AtomicU64::default(),
            end: AtomicU64::default(),
            is_quick: AtomicBool::default(),
        });
        let of_thread = Arc::clone(&flusher);
        let thread = has_threads.then(|| Syncer::start(name, move || of_thread.flush()));
        Ok(Self {
            thread: thread.transpose()?,
            flusher,
        })
    }

    pub(super) fn sync(&self, done: Done) {
        match &self.thread {
            Some(thread) => thread.wait(&self.flusher.shared.folder.dir, done),
            None => done(self.flusher.flush()),
        }
    }

    pub(super) fn sync_in_place(&self, done: Done) {
        if self.flusher.is_quick.load(Relaxed) {
            done(self.flusher.flush());
        } else {
            self.sync(done);
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.flusher.count.load(Relaxed)
    }
}

fn watermark_thread(shared: Arc<Shared>) -> io::Result<(Syncer, Arc<AtomicBool>)> {
    let is_asked = Arc::new(AtomicBool::new(false));
    let of_thread = Arc::clone(&is_asked);
    let follow = move || {
        sleep(WATERMARK_LAG);
        of_thread.swap(false, AcqRel);
        shared.advance_watermark()
    };
    Ok((Syncer::start("watermark", follow)?, is_asked))
}

impl Flusher {
    fn flush(&self) -> Result<(), StoreError> {
        let Some((thread, is_asked)) = &self.watermark else {
            self.shared.flush()?;
            self.count.fetch_add(1, Relaxed);
            return Ok(());
        };
        let begun = Instant::now();
        let end = self.shared.sync()?;
        if self.end.fetch_max(end, Relaxed) < end {
            self.is_quick.store(begun.elapsed() < QUICK_SYNC, Relaxed);
            self.count.fetch_add(1, Relaxed);
            if !is_asked.swap(true, AcqRel) {
                // A failure is remembered, and the next write reports it.
                thread.wait(&self.shared.folder.dir, Box::new(drop));
            }
        }
        Ok(())
    }
}
