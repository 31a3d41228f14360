//! Writes output to standard output or to a file. The file appears only when it is complete.

use crate::base64_io::Base64Writer;
use crate::error::CliError;
use crate::files;
use crate::limits::WRITE_BYTES;
use crate::output;
use std::fs;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, BufWriter};

pub(crate) struct Destination {
    writer: Pin<Box<dyn AsyncWrite + Send>>,
    /// The path for messages.
    path: PathBuf,
    pending: Option<PendingFile>,
}

impl Destination {
    /// Opens `out`, or standard output. A terminal accepts only text.
    pub(crate) fn open(out: Option<&Path>, base64: bool) -> Result<Self, CliError> {
        let Some(target) = out else {
            if output::is_terminal() && !base64 {
                return Err(CliError::Terminal);
            }
            let path = PathBuf::from("standard output");
            return Ok(Self {
                writer: buffered(tokio::io::stdout(), base64),
                path,
                pending: None,
            });
        };
        let special = fs::metadata(target).is_ok_and(|metadata| !metadata.is_file());
        let (file, pending) = if special {
            let opened = fs::OpenOptions::new().write(true).open(target);
            (opened.map_err(CliError::file("write", target))?, None)
        } else {
            let (file, pending) = PendingFile::create(target)?;
            (file, Some(pending))
        };
        let writer = buffered(tokio::fs::File::from_std(file), base64);
        Ok(Self {
            writer,
            path: target.to_owned(),
            pending,
        })
    }

    pub(crate) fn writer(&mut self) -> &mut (impl AsyncWrite + use<>) {
        &mut self.writer
    }

    /// Writes the whole output at once.
    pub(crate) async fn put(mut self, bytes: &[u8]) -> Result<(), CliError> {
        match self.writer.write_all(bytes).await {
            Ok(()) => self.finish().await,
            Err(error) if self.pending.is_none() => Err(CliError::stdout(error)),
            Err(error) => Err(CliError::file("write", &self.path)(error)),
        }
    }

    /// Call this after the last byte: the file then appears.
    pub(crate) async fn finish(mut self) -> Result<(), CliError> {
        // Flushed first, because shutting down standard output loses unflushed bytes.
        let flushed = self.writer.flush().await;
        let ended = match flushed {
            Ok(()) => self.writer.shutdown().await,
            Err(error) => Err(error),
        };
        match self.pending {
            Some(pending) => {
                ended.map_err(CliError::file("write", &self.path))?;
                drop(self.writer);
                pending.publish()
            }
            None => ended.map_err(CliError::stdout),
        }
    }
}

fn buffered(
    writer: impl AsyncWrite + Send + 'static,
    base64: bool,
) -> Pin<Box<dyn AsyncWrite + Send>> {
    let writer = BufWriter::with_capacity(WRITE_BYTES, writer);
    if base64 {
        Box::pin(Base64Writer::new(Box::pin(writer)))
    } else {
        Box::pin(writer)
    }
}

/// A temporary file next to the final path. Removed unless it is published.
pub(crate) struct PendingFile {
    temporary: PathBuf,
    target: PathBuf,
    published: bool,
}

impl PendingFile {
    pub(crate) fn create(target: &Path) -> Result<(fs::File, Self), CliError> {
        // Follows a symbolic link, so that the link stays.
        let target = fs::canonicalize(target).unwrap_or_else(|_| target.to_owned());
        let mut name = std::ffi::OsString::from(".");
        name.push(target.file_name().unwrap_or_default());
        name.push(format!(".{}.part", std::process::id()));
        let temporary = target.with_file_name(name);
        let mut created = files::create_new(&temporary);
        if let Err(CliError::File { path, .. }) = &mut created {
            path.clone_from(&target);
        }
        Ok((
            created?,
            Self {
                temporary,
                target,
                published: false,
            },
        ))
    }

    /// Syncs the file to the disk, and renames it to its final path.
    pub(crate) fn publish(mut self) -> Result<(), CliError> {
        fs::File::open(&self.temporary)
            .and_then(|file| file.sync_all())
            .and_then(|()| fs::rename(&self.temporary, &self.target))
            .map_err(CliError::file("write", &self.target))?;
        self.published = true;
        Ok(())
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        if !self.published {
            // If this fails too, the file stays. Its name shows that it is temporary.
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect()
    }

    #[tokio::test]
    async fn a_file_appears_only_when_it_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("out");
        fs::write(&target, "old").unwrap();
        let mut destination = Destination::open(Some(&target), false).unwrap();
        destination.writer().write_all(b"new").await.unwrap();
        destination.writer().flush().await.unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"old");
        drop(destination);
        assert_eq!(names(dir.path()), ["out"]);
        let mut destination = Destination::open(Some(&target), true).unwrap();
        destination.writer().write_all(b"new").await.unwrap();
        destination.finish().await.unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"bmV3\n");
        assert_eq!(names(dir.path()), ["out"]);
    }

    #[tokio::test]
    async fn a_device_is_written_to_not_replaced() {
        let null = Path::new("/dev/null");
        let mut destination = Destination::open(Some(null), false).unwrap();
        destination.writer().write_all(b"x").await.unwrap();
        destination.finish().await.unwrap();
        assert!(!fs::metadata(null).unwrap().is_file());
    }
}
