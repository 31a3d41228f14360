//! Lets a test run without other tests' clusters beside it. This is for `cargo test`, which gives each test a thread of one process.
//! nextest gives each test a process, so `.config/nextest.toml` must name the same tests.

use super::binaries::binary;
use anyhow::Result;
use std::cell::OnceCell;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

static MACHINE: RwLock<()> = RwLock::new(());

thread_local! {
    // The end of the test's thread releases these.
    static SHARED: OnceCell<RwLockReadGuard<'static, ()>> = const { OnceCell::new() };
    static ALONE: OnceCell<RwLockWriteGuard<'static, ()>> = const { OnceCell::new() };
}

/// Waits until the other tests with clusters have ended, and lets none begin until this test ends. For tests that use all cores, or
/// judge elections and times. Panics if this test has started a cluster already.
pub fn run_alone() {
    let has_cluster = SHARED.with(|guard| guard.get().is_some());
    assert!(!has_cluster, "call run_alone before the first cluster");
    ALONE.with(|guard| {
        guard.get_or_init(|| MACHINE.write().unwrap_or_else(PoisonError::into_inner));
    });
}

/// Waits for the build, and for a test that runs alone. A new cluster does this first, so that no deadline runs meanwhile.
pub(crate) fn admit_cluster() -> Result<()> {
    binary("conclaved")?;
    if ALONE.with(|guard| guard.get().is_none()) {
        SHARED.with(|guard| {
            guard.get_or_init(|| MACHINE.read().unwrap_or_else(PoisonError::into_inner));
        });
    }
    Ok(())
}
