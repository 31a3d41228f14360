//! The disk of a simulated machine, with power failures, damage and errors.

use super::beneath::{Opening, Real, Underside, all_rows};
use super::disk::Disk;
use super::entropy::MemEntropy;
use super::handle::{Handle, path_of};
use super::store::MemStore;
use conclave_env::Entropy;
use conclave_env::power::Beneath;
use conclave_env::store::{Batch, Database, Space, Storage, Store, StoreError, Tables};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The disk of a simulated machine. Clones are the same disk: keep a clone outside the node, to use the disk after the
/// node has ended.
#[derive(Clone)]
pub struct MemStorage {
    machine: Arc<Machine>,
}

pub(crate) struct Machine {
    pub(crate) state: Mutex<State>,
    pub(crate) underside: Option<Underside>,
}

#[derive(Default)]
pub(crate) struct State {
    /// Counts power failures. Handles from before a power failure give errors.
    pub(crate) life: u64,
    pub(crate) failing: Option<StoreError>,
    condemned: Option<String>,
    space: Option<Space>,
    /// `None`: a sync takes no time.
    pub(crate) sync_delay: Option<Duration>,
    pub(crate) disks: BTreeMap<&'static str, Disk>,
    cut: Option<Cut>,
    /// Whether the power failed at a cut that the test has not handled yet.
    has_cut: bool,
    journal: Option<Vec<Written>>,
    installs: u64,
    received_bytes: u64,
    resumes: u64,
}

/// The point where the power will fail. With this, the power can fail between two writes without an `await` in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// Before the n-th batch or sync from now, counted from 1.
    Change(u64),
    BeforeCheckpoint,
    /// The next checkpoint is complete, but nobody knows this yet.
    AfterCheckpoint,
    BeforeInstall,
    /// The next checkpoint is installed, but nobody knows this yet.
    AfterInstall,
}

#[derive(Clone, Debug)]
pub struct Written {
    pub database: &'static str,
    pub batch: Batch,
}

impl State {
    /// The power fails here if the test asked for it.
    pub(crate) fn reach(&mut self, point: Cut) {
        match (&mut self.cut, point) {
            (Some(Cut::Change(left)), Cut::Change(_)) if *left > 1 => *left -= 1,
            (Some(Cut::Change(_)), Cut::Change(_)) => self.cut_now(),
            (Some(cut), point) if *cut == point => self.cut_now(),
            _ => {}
        }
    }

    fn cut_now(&mut self) {
        self.cut = None;
        self.has_cut = true;
        self.life += 1;
    }

    pub(crate) fn note(&mut self, database: &'static str, batch: &Batch) {
        if let Some(journal) = &mut self.journal {
            let batch = batch.clone();
            journal.push(Written { database, batch });
        }
    }

    /// Counts a checkpoint that begins to arrive. `held` is the number of its bytes that are already here.
    pub(crate) fn note_arrival(&mut self, held: u64) {
        self.resumes += u64::from(held > 0);
    }

    pub(crate) fn note_received(&mut self, bytes: usize) {
        self.received_bytes += u64::try_from(bytes).expect("a length fits 64 bits");
    }

    pub(crate) fn note_install(&mut self) {
        self.installs += 1;
    }
}

impl Default for MemStorage {
    fn default() -> Self {
        Self::new()
    }
}

impl MemStorage {
    /// An empty disk, on which a sync takes no time.
    pub fn new() -> Self {
        Self::build(None, None)
    }

    /// An empty disk on which a sync takes `delay`. Writes during a sync wait for the next one. A checkpoint takes its
    /// image at once, and is complete after twenty times `delay`. Tasks on the caller's runtime do both.
    pub fn with_sync_delay(delay: Duration) -> Self {
        Self::build(Some(delay), None)
    }

    /// Like [`MemStorage::with_sync_delay`], on top of an empty real disk. Every operation runs on both disks, the results are
    /// compared, and the caller gets the real disk's answer. After a power failure, the real disk is cut before it is opened again.
    pub fn over(beneath: Arc<dyn Beneath>, delay: Duration) -> Self {
        Self::build(Some(delay), Some(Underside::new(beneath)))
    }

    fn build(sync_delay: Option<Duration>, underside: Option<Underside>) -> Self {
        let state = State {
            sync_delay,
            ..State::default()
        };
        Self {
            machine: Arc::new(Machine {
                state: Mutex::new(state),
                underside,
            }),
        }
    }

    /// Sets the delay from the next sync on. Panics if the disk was made without a delay.
    pub fn set_sync_delay(&self, delay: Duration) {
        let mut state = self.machine.state.lock();
        assert!(state.sync_delay.is_some(), "made without a delay");
        state.sync_delay = Some(delay);
    }

    /// Kills the process that has the databases open, but not the machine. No write is lost, and no other write becomes
    /// durable. Earlier handles give errors from now on.
    pub fn kill(&self) {
        let mut state = self.machine.state.lock();
        state.life += 1;
        state.cut = None;
        state.has_cut = false;
        for disk in state.disks.values_mut() {
            disk.is_open = false;
        }
    }

    /// The power fails. In each database, a prefix of the batches without a sync survives; `seed` decides how many. A
    /// batch never survives in part. Earlier handles give errors from now on. Returns how many batches were lost.
    pub fn crash(&self, seed: u64) -> u64 {
        let draw = MemEntropy::new(seed);
        let mut state = self.machine.state.lock();
        state.life += 1;
        state.cut = None;
        state.has_cut = false;
        let mut lost = 0;
        for (name, disk) in &mut state.disks {
            let mut bytes = [0; 8];
            draw.fill(&mut bytes);
            let drawn = u64::from_be_bytes(bytes);
            let unsynced = disk.unsynced();
            let kept = drawn % (unsynced + 1);
            lost += unsynced - kept;
            disk.crash(kept);
            if let Some(underside) = &self.machine.underside {
                underside.crash(name, kept, drawn / (unsynced + 1));
            }
        }
        lost
    }

    /// From now on every write and sync fails with this error; `None` ends this. A handle that has seen the error goes
    /// on failing until the database is opened again, as with a real database.
    pub fn fail_writes(&self, error: Option<StoreError>) {
        self.machine.state.lock().failing = error;
    }

    /// What the disk says of its room from now on. Writes do not change it.
    pub fn set_space(&self, space: Space) {
        self.machine.state.lock().space = Some(space);
    }

    /// The power will fail at this point: later changes do not happen, and every handle gives errors. The test then
    /// sees [`MemStorage::has_cut`], and must call [`MemStorage::crash`].
    pub fn cut_at(&self, cut: Cut) {
        self.machine.state.lock().cut = Some(cut);
    }

    /// Cancels a [`Cut`] that has not happened yet.
    pub fn disarm(&self) {
        self.machine.state.lock().cut = None;
    }

    /// Whether the power failed at a [`Cut`].
    pub fn has_cut(&self) -> bool {
        self.machine.state.lock().has_cut
    }

    /// Damages one random row, drawn with `seed`. Reading it is an error until it is written again. Returns the row's
    /// name; `None` if there is no row.
    pub fn damage(&self, seed: u64) -> Option<String> {
        let draw = MemEntropy::new(seed);
        let mut number = || {
            let mut bytes = [0; 8];
            draw.fill(&mut bytes);
            u64::from_be_bytes(bytes)
        };
        let mut state = self.machine.state.lock();
        let count = u64::try_from(state.disks.len()).ok().filter(|it| *it > 0)?;
        let skip = usize::try_from(number() % count).ok()?;
        let (name, disk) = state.disks.iter_mut().nth(skip)?;
        disk.damage(&mut number).map(|row| format!("{name}/{row}"))
    }

    /// From now on, keeps every written batch for [`MemStorage::take_journal`].
    pub fn keep_journal(&self) {
        self.machine.state.lock().journal = Some(Vec::new());
    }

    /// The batches since the last call, in order.
    pub fn take_journal(&self) -> Vec<Written> {
        let mut state = self.machine.state.lock();
        state.journal.as_mut().map_or_default(std::mem::take)
    }

    pub fn installs(&self) -> u64 {
        self.machine.state.lock().installs
    }

    /// How many bytes of checkpoints were ever received from other nodes.
    pub fn received_bytes(&self) -> u64 {
        self.machine.state.lock().received_bytes
    }

    /// How often a transfer of a checkpoint began when some of its bytes were already here.
    pub fn resumes(&self) -> u64 {
        self.machine.state.lock().resumes
    }

    /// The row as it would be after a power failure.
    pub fn durable_row(&self, database: &str, table: &str, key: &[u8]) -> Option<Vec<u8>> {
        let state = self.machine.state.lock();
        state.disks.get(database)?.durable_row(table, key)
    }

    /// How many bytes of a segment would survive a power failure.
    pub fn durable_segment_bytes(&self, database: &str, number: u64) -> usize {
        let state = self.machine.state.lock();
        let segment = state
            .disks
            .get(database)
            .and_then(|it| it.segments.get(&number));
        segment.map_or(0, |it| it.durable.len())
    }

    /// All rows of a table that a reader sees, durable or not.
    pub fn rows(&self, database: &str, table: &str) -> Vec<conclave_env::store::Row> {
        let state = self.machine.state.lock();
        let disk = state.disks.get(database);
        disk.map_or_default(|disk| disk.rows(table))
    }

    /// Searches the names and values of all rows, and all checkpoints, for these bytes. Also finds data that is not durable.
    /// Returns the place.
    pub fn find(&self, needle: &[u8]) -> Option<String> {
        let state = self.machine.state.lock();
        let mut disks = state.disks.iter();
        let found =
            disks.find_map(|(name, disk)| disk.find(needle).map(|place| format!("{name}/{place}")));
        found.or_else(|| self.machine.underside.as_ref()?.find(needle))
    }

    /// The first difference between the real disk, if there is one, and this disk.
    pub fn difference(&self) -> Option<String> {
        self.machine.underside.as_ref()?.difference()
    }

    /// Opens the database on the real disk, and checks that it has the same rows.
    fn open_beneath(
        underside: &Underside,
        disk: &mut Disk,
        database: Database,
        opening: Opening,
    ) -> Result<Real, StoreError> {
        let store = underside.open(database, opening)?;
        // On the real disk, opening a database makes all its rows durable.
        disk.sync_through(disk.written);
        let rows = underside.passes(all_rows(store.tables(), database))?;
        for (table, rows) in rows {
            if rows != disk.rows(table) {
                return Err(underside.differs(&format!(
                    "{}/{table} is opened with {} rows, and {} survived, or other ones",
                    database.name,
                    rows.len(),
                    disk.rows(table).len()
                )));
            }
        }
        Ok(store)
    }

    fn open_as(&self, database: Database, opening: Opening) -> Result<Arc<MemStore>, StoreError> {
        let mut state = self.machine.state.lock();
        if let Some(error) = &state.failing {
            return Err(error.clone());
        }
        if let Some(damage) = &state.condemned {
            return Err(StoreError::Corrupt {
                path: self.location(),
                detail: damage.clone(),
            });
        }
        let life = state.life;
        let disk = state.disks.entry(database.name).or_default();
        if disk.is_open {
            return Err(StoreError::InUse {
                path: path_of(database),
            });
        }
        disk.make_tables(database);
        let beneath = match &self.machine.underside {
            Some(underside) => Some(Self::open_beneath(underside, disk, database, opening)?),
            None => None,
        };
        disk.is_open = true;
        let handle = Handle::new(Arc::clone(&self.machine), life, database, beneath);
        Ok(Arc::new(MemStore::new(handle)))
    }
}

impl Storage for MemStorage {
    fn open(&self, database: Database) -> Result<Arc<dyn Store>, StoreError> {
        Ok(self.open_as(database, |real, it| real.open(it).map(Real::Store))?)
    }

    fn open_journal(&self, database: Database) -> Result<Arc<dyn Tables>, StoreError> {
        Ok(self.open_as(database, |real, it| {
            real.open_journal(it).map(Real::Journal)
        })?)
    }

    fn condemn(&self, damage: &str) -> Result<(), StoreError> {
        self.probe()?;
        self.machine.state.lock().condemned = Some(damage.to_owned());
        Ok(())
    }

    fn probe(&self) -> Result<(), StoreError> {
        self.machine
            .state
            .lock()
            .failing
            .clone()
            .map_or(Ok(()), Err)
    }

    fn location(&self) -> String {
        "memory".to_owned()
    }

    fn space(&self) -> Option<Space> {
        self.machine.state.lock().space
    }
}
