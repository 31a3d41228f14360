//! Writes output to standard output, to a device or to a file. The file appears only when it is complete.

use crate::base64_io::Base64Writer;
use crate::error::CliError;
use crate::limits::WRITE_BYTES;
use crate::output::Output;
use crate::{files, stdout};
use conclave_admin::destination::{Opened, is_stdout, open};
use conclave_admin::draft::{Content, Draft};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, BufWriter};

pub(crate) struct Destination {
    writer: Pin<Box<dyn AsyncWrite + Send>>,
    /// The path for messages.
    path: PathBuf,
    draft: Option<Draft>,
}

impl Destination {
    /// Opens `out`, or standard output, for a result that is no secret. A terminal accepts only text.
    pub(crate) fn public(
        out: Option<&Path>,
        base64: bool,
        output: Output,
    ) -> Result<Self, CliError> {
        Self::new(out, Content::Public, base64, output)
    }

    /// Like [`Self::public`], for bytes that other users must not read.
    pub(crate) fn secret(out: Option<&Path>, output: Output) -> Result<Self, CliError> {
        Self::new(out, Content::Secret, false, output)
    }

    fn new(
        out: Option<&Path>,
        content: Content,
        base64: bool,
        output: Output,
    ) -> Result<Self, CliError> {
        if out.is_none() && stdout::is_terminal() && !base64 {
            return Err(CliError::Terminal);
        }
        let path = out.unwrap_or(Path::new(files::STANDARD_STREAM));
        let Opened { file, draft } = open(path, content, &output)?;
        let shown = Some(path).filter(|it| !is_stdout(it));
        Ok(Self {
            writer: buffered(tokio::fs::File::from_std(file), base64),
            path: shown.unwrap_or(Path::new("standard output")).to_owned(),
            draft,
        })
    }

    pub(crate) fn writer(&mut self) -> &mut (impl AsyncWrite + use<>) {
        &mut self.writer
    }

    /// Writes the whole output at once.
    pub(crate) async fn put(mut self, bytes: &[u8]) -> Result<(), CliError> {
        let written = self.writer.write_all(bytes).await;
        written.map_err(CliError::file("write", &self.path))?;
        self.finish().await
    }

    /// Call this after the last byte: the file then appears.
    pub(crate) async fn finish(mut self) -> Result<(), CliError> {
        let ended = self.writer.shutdown().await;
        ended.map_err(CliError::file("write", &self.path))?;
        self.draft.map_or(Ok(()), Draft::publish)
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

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
        let mut destination = Destination::public(Some(&target), false, Output::default()).unwrap();
        destination.writer().write_all(b"new").await.unwrap();
        destination.writer().flush().await.unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"old");
        drop(destination);
        assert_eq!(names(dir.path()), ["out"]);
        let mut destination = Destination::public(Some(&target), true, Output::default()).unwrap();
        destination.writer().write_all(b"new").await.unwrap();
        destination.finish().await.unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"bmV3\n");
        assert_eq!(names(dir.path()), ["out"]);
    }

    #[tokio::test]
    async fn a_device_is_written_to_not_replaced() {
        let null = Path::new("/dev/null");
        let mut destination = Destination::secret(Some(null), Output::default()).unwrap();
        destination.writer().write_all(b"x").await.unwrap();
        destination.finish().await.unwrap();
        assert!(!fs::metadata(null).unwrap().is_file());
    }
}
