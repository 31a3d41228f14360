//! Disks that tests can make fail. The process needs the right to mount.

use anyhow::{Context as _, Result, ensure};
use rustix::fs::FallocateFlags;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const MOUNT_OPTIONS: &str = "loop,errors=remount-ro";
const REFILL_INTERVAL: Duration = Duration::from_millis(10);

/// Writes until nothing more fits.
fn take_all(file: &mut File) {
    for size in [1 << 20, 1 << 12, 1] {
        while file.write_all(&vec![0; size]).is_ok() {}
    }
}

/// Whether this process may mount. If not, prints that `test` is skipped.
pub fn can_mount(test: &str) -> bool {
    let tried = tempfile::tempdir()
        .map_err(anyhow::Error::from)
        .and_then(|dir| MemoryDisk::mount(dir.path(), 1 << 20).map(drop));
    if let Err(error) = &tried {
        eprintln!("SKIPPED: {test}: file systems cannot be mounted here ({error})");
    }
    tried.is_ok()
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let ran = Command::new(program)
        .args(arguments)
        .output()
        .context(program.to_owned())?;
    let said = String::from_utf8_lossy(&ran.stderr);
    ensure!(ran.status.success(), "{program} {arguments:?}: {said}");
    Ok(())
}

fn utf8(path: &Path) -> Result<&str> {
    path.to_str().context("test paths are UTF-8")
}

/// A small file system in memory.
pub struct MemoryDisk {
    path: PathBuf,
    filler: Option<JoinHandle<()>>,
}

impl MemoryDisk {
    /// Creates the directory `path` and mounts a disk there.
    pub fn mount(path: &Path, size_bytes: u64) -> Result<Self> {
        fs::create_dir_all(path)?;
        run(
            "mount",
            &[
                "-t",
                "tmpfs",
                "-o",
                &format!("size={size_bytes}"),
                "tmpfs",
                utf8(path)?,
            ],
        )?;
        Ok(Self {
            path: path.to_owned(),
            filler: None,
        })
    }

    pub fn resize(&self, size_bytes: u64) -> Result<()> {
        run(
            "mount",
            &[
                "-o",
                &format!("remount,size={size_bytes}"),
                utf8(&self.path)?,
            ],
        )
    }

    /// Fills the disk to the last byte, and again whenever there is room, until [`MemoryDisk::make_room`].
    ///
    /// Filling it once is not enough: a database that closes gives back the room that it had reserved.
    pub fn fill(&mut self) -> Result<()> {
        let mut file = File::create(self.filling())?;
        take_all(&mut file);
        self.filler = Some(tokio::spawn(async move {
            loop {
                take_all(&mut file);
                sleep(REFILL_INTERVAL).await;
            }
        }));
        Ok(())
    }

    /// Takes all room but this much, until [`MemoryDisk::make_room`].
    pub fn leave(&self, free_bytes: u64) -> Result<()> {
        let disk = rustix::fs::statvfs(&self.path)?;
        let length = (disk.f_bavail * disk.f_frsize).saturating_sub(free_bytes);
        Ok(rustix::fs::fallocate(
            File::create(self.filling())?,
            FallocateFlags::empty(),
            0,
            length,
        )?)
    }

    pub async fn make_room(&mut self) -> Result<()> {
        if let Some(filler) = self.filler.take() {
            filler.abort();
            // The file is closed, and the room free, only when the task has ended.
            drop(filler.await);
        }
        Ok(fs::remove_file(self.filling())?)
    }

    fn filling(&self) -> PathBuf {
        self.path.join("filling")
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        if let Some(filler) = self.filler.take() {
            filler.abort();
        }
        // Files that are still open go away with the process that opened them.
        if let Ok(path) = utf8(&self.path) {
            drop(run("umount", &["--lazy", path]));
        }
    }
}

/// A file system on a loop device. It can become read-only while files are open.
pub struct LoopDisk {
    path: PathBuf,
}

impl LoopDisk {
    /// Creates the directory `path` and mounts an ext4 file system there. Its image lies beside `path`, and is used
    /// again if it exists.
    pub fn mount(path: &Path, size_mib: u64) -> Result<Self> {
        let image = path.with_extension("image");
        if !image.exists() {
            fs::create_dir_all(path)?;
            File::create(&image)?.set_len(size_mib << 20)?;
            run("mkfs.ext4", &["-q", "-E", "nodiscard", utf8(&image)?])?;
        }
        run("mount", &["-o", MOUNT_OPTIONS, utf8(&image)?, utf8(path)?])?;
        Ok(Self {
            path: path.to_owned(),
        })
    }

    /// Drops all writes that were not synced, and lets ext4 recover as after a power failure. No file may be open. Returns whether a
    /// write that was made just before, and not synced, is really lost.
    pub fn lose_power(&self) -> Result<bool> {
        let (path, image) = (utf8(&self.path)?, self.path.with_extension("image"));
        let canary = self.path.join("unsynced");
        fs::write(&canary, "x")?;
        self.fail()?;
        run("umount", &[path])?;
        run("mount", &["-o", MOUNT_OPTIONS, utf8(&image)?, path])?;
        let is_lost = !canary.try_exists()? || fs::read(&canary)?.is_empty();
        // A mount namespace that began meanwhile keeps the aborted file system alive.
        fs::write(&canary, "").with_context(|| {
            format!("{path} has not recovered: has another program made a mount namespace?")
        })?;
        fs::remove_file(canary)?;
        Ok(is_lost)
    }

    /// Makes the file system read-only at once, as the kernel does when a disk reports errors.
    pub fn fail(&self) -> Result<()> {
        let path = utf8(&self.path)?;
        // The command itself may fail because the file system is read-only now. That is intended.
        drop(run("mount", &["-o", "remount,abort", path]));
        let probe = File::create(self.path.join("probe"));
        ensure!(probe.is_err(), "{path} can still be written");
        Ok(())
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        if let Ok(path) = utf8(&self.path) {
            drop(run("umount", &["--lazy", path]));
        }
    }
}
