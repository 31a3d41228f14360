//! What the module needs so that the child of a fork can initialize it again.

use crate::error::{Error, Result};
use cryptoki_sys::{self as ck, CK_ULONG};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{MutexGuard, OnceLock, PoisonError};

/// Not the lock of `parking_lot`. All those locks share one table of waiting threads, and in a child, the table points to threads that are gone.
#[derive(Default)]
pub(crate) struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The count goes on after a fork and after `C_Finalize`. So an old handle never leads to another key.
pub(crate) fn new_handle() -> CK_ULONG {
    static NEXT: AtomicUsize = AtomicUsize::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed) as CK_ULONG
}

/// Fails if the program has closed all its files since the module's first start, as daemons do. Tokio opens one socket for the whole life of
/// the process. It would now read from whatever has that socket's number.
pub(crate) fn check_files() -> Result<()> {
    static WITNESS: OnceLock<io::Result<(File, u64)>> = OnceLock::new();
    let witness = WITNESS.get_or_init(|| {
        let file = File::from(OwnedFd::from(UnixDatagram::unbound()?));
        file.metadata().map(|it| (file, it.ino()))
    });
    let problem = match witness {
        Ok((file, inode)) if file.metadata().is_ok_and(|it| it.ino() == *inode) => return Ok(()),
        Ok(_) => "the program has closed the module's files: it must close its files before its first C_Initialize".to_owned(),
        Err(error) => format!("the module cannot open a socket: {error}"),
    };
    Err(Error::explained(ck::CKR_FUNCTION_FAILED, problem))
}
