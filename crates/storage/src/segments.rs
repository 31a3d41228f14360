//! Segments: plain files beside the tables of a database.

use super::error::io_error;
use super::files::sync_dir;
use conclave_env::store::{SegmentWrite, StoreError};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const DIR: &str = "segments";

pub(crate) struct Segment<'a> {
    database: &'a Path,
    path: PathBuf,
}

impl<'a> Segment<'a> {
    pub(crate) fn of(database: &'a Path, number: u64) -> Self {
        Self {
            database,
            path: database.join(format!("{DIR}/{number:010}")),
        }
    }

    pub(crate) fn write(&self, offset: u64, data: &[u8]) -> Result<(), StoreError> {
        self.run(|| self.open()?.write_all_at(data, offset))
    }

    /// All writes are for this segment.
    pub(crate) fn write_durably(&self, writes: &[SegmentWrite]) -> Result<(), StoreError> {
        self.run(|| {
            let file = self.open()?;
            // A crash may have left a file whose name is not durable yet, but then its first write comes again.
            let is_new = file.metadata()?.len() == 0 || writes.iter().any(|it| it.offset == 0);
            for write in writes {
                file.write_all_at(&write.data, write.offset)?;
            }
            file.sync_data()?;
            if is_new { self.sync_name() } else { Ok(()) }
        })
    }

    fn open(&self) -> io::Result<File> {
        fs::create_dir_all(self.database.join(DIR))?;
        let mut options = File::options();
        (options.write(true).create(true).truncate(false)).open(&self.path)
    }

    fn sync_name(&self) -> io::Result<()> {
        sync_dir(&self.database.join(DIR))?;
        sync_dir(self.database)
    }

    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.run(|| {
            match File::open(&self.path) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
                opened => opened?.sync_all()?,
            }
            self.sync_name()
        })
    }

    pub(crate) fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>, StoreError> {
        self.run(|| {
            let mut file = match File::open(&self.path) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
                opened => opened?,
            };
            let mut data = Vec::with_capacity(len);
            file.seek(SeekFrom::Start(offset))?;
            file.take(len as u64).read_to_end(&mut data)?;
            Ok(data)
        })
    }

    pub(crate) fn remove(&self) -> Result<(), StoreError> {
        self.run(|| fs::remove_file(&self.path))
    }

    pub(crate) fn numbers(database: &Path) -> Result<Vec<u64>, StoreError> {
        let dir = database.join(DIR);
        let names = match fs::read_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened.and_then(|all| all.map(|it| Ok(it?.file_name())).collect()),
        };
        let names: Vec<_> = names.map_err(|error| io_error(&dir, &error))?;
        let number = |name: &OsString| name.to_str().filter(|it| it.len() == 10)?.parse().ok();
        Ok(names.iter().filter_map(number).collect())
    }

    fn run<T>(&self, work: impl FnOnce() -> io::Result<T>) -> Result<T, StoreError> {
        work().map_err(|error| io_error(&self.path, &error))
    }
}
