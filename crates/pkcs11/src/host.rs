//! The module is a guest in another program's process.

use conclave_token::{Error, Result};
use cryptoki_sys::{CK_RV, CKR_GENERAL_ERROR, CKR_OK};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr;
use std::sync::atomic::{AtomicU64, Ordering};

/// Runs a function of the module. A panic must not unwind into C.
pub(crate) fn guard(function: impl FnOnce() -> Result<()>) -> CK_RV {
    let run = || match function() {
        Ok(()) => CKR_OK,
        Err(Error::Code(code)) => code,
        Err(error) => {
            explain(&error);
            error.code()
        }
    };
    catch_unwind(AssertUnwindSafe(run)).unwrap_or(CKR_GENERAL_ERROR)
}

/// PKCS#11 has no place for a text. This takes no lock, because the child of a fork could find it taken.
fn explain(error: &Error) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let line = format!("conclave: {error}\n");
    // SAFETY: with a null pointer, this function only returns a number.
    let minute = unsafe { libc::time(ptr::null_mut()) } / 60;
    // A busy server would write the same line for each of its connections.
    let said = BuildHasherDefault::<DefaultHasher>::new().hash_one((&line, minute));
    if LAST.swap(said, Ordering::Relaxed) == said {
        return;
    }
    let mut output = libc::pollfd {
        fd: libc::STDERR_FILENO,
        events: libc::POLLOUT,
        revents: 0,
    };
    // SAFETY: there is one `pollfd`. The pointer and the length are those of `line`.
    unsafe {
        // A full pipe would stop the program, and a broken pipe would kill it.
        if libc::poll(&raw mut output, 1, 0) == 1 && output.revents == libc::POLLOUT {
            libc::write(output.fd, line.as_ptr().cast(), line.len());
        }
    }
}

/// The program's signal handlers must run on its own threads. And a write to a broken connection must not kill it by SIGPIPE.
pub(crate) fn block_signals() {
    let mut all = MaybeUninit::uninit();
    // SAFETY: `sigfillset` fills the set before `pthread_sigmask` reads it.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_BLOCK, all.as_ptr(), ptr::null_mut());
    }
}

/// Whether the program has more rights than the user who chose its environment, as `sudo` has.
pub(crate) fn is_privileged() -> bool {
    // SAFETY: this function only returns a number.
    #[cfg(target_os = "linux")]
    let is_privileged = unsafe { libc::getauxval(libc::AT_SECURE) };
    // SAFETY: this function only returns a number.
    #[cfg(not(target_os = "linux"))]
    let is_privileged = unsafe { libc::issetugid() };
    is_privileged != 0
}
