//! [`Location`]: the folder or the bucket that a person has named.

use super::Storage;
use super::bucket::Bucket;
use super::folder::Folder;
use crate::error::BackupError;
use crate::limits::S3_PATIENT;
use std::fmt::{self, Display, Formatter};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

const S3: &str = "s3://";

/// A directory, or `s3://BUCKET/PREFIX`, without a slash at its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location(String);

impl Location {
    pub fn parse(text: &str) -> Result<Self, BackupError> {
        // `s3:/BUCKET` is a typing mistake, not a directory.
        let is_folder = !text.is_empty() && !text.to_lowercase().starts_with("s3:");
        if !text.starts_with(S3) && (!is_folder || text.contains("://")) {
            let remedy = "name a directory, or s3://BUCKET/PREFIX";
            return Err(BackupError::at(format!("{text:?}"))(remedy));
        }
        let end = text.trim_end_matches('/').len();
        let end = end.max(if is_folder { 0 } else { S3.len() });
        Ok(Self(text[..end].to_owned()))
    }

    /// Like [`Self::parse`], but refuses the forms that would make a local folder which nobody has meant.
    pub fn parse_for_writing(text: &str) -> Result<Self, BackupError> {
        let (location, refuse) = (Self::parse(text)?, BackupError::at(format!("{text:?}")));
        let first = text.split('/').next().unwrap_or_default();
        // As in scp, restic and rclone. A time of day in a folder's name is no host.
        let is_remote = first.split_once(':').is_some_and(|(host, rest)| {
            let is_digit = |letter: char| letter.is_ascii_digit();
            !(host.ends_with(is_digit) && rest.starts_with(is_digit))
        });
        if location.bucket().is_none() && is_remote {
            return Err(refuse(
                "this looks like a place on another machine: mount it, and name the mount point, or use s3://BUCKET/PREFIX. For a \
                 local folder of this name, begin with ./",
            ));
        }
        // systemd does not strip a comment from a value.
        if text.contains(" #") && !Path::new(text).is_dir() {
            return Err(refuse(
                "this has a comment in it: put the comment on a line of its own",
            ));
        }
        Ok(location)
    }

    pub fn open(&self) -> io::Result<Arc<dyn Storage>> {
        Ok(match self.bucket() {
            Some(path) => Arc::new(Bucket::open(path, S3_PATIENT)?),
            None => Arc::new(Folder(self.join("").into())),
        })
    }

    /// Returns the whole path or the URL. It needs no folder, so it is the same while a mount is gone.
    pub fn absolute(&self) -> String {
        let whole = std::path::absolute(&self.0).ok();
        let whole = whole.filter(|_| self.bucket().is_none());
        let Some(whole) = whole else {
            return self.0.clone();
        };
        let mut plain = PathBuf::new();
        for part in whole.components() {
            if part == Component::ParentDir {
                plain.pop();
            } else {
                plain.push(part);
            }
        }
        plain.display().to_string()
    }

    /// Returns the path or the URL of a file.
    pub fn join(&self, name: &str) -> String {
        format!("{}/{name}", self.0)
    }

    /// Returns `BUCKET/PREFIX`, unless this is a directory.
    pub(crate) fn bucket(&self) -> Option<&str> {
        self.0.strip_prefix(S3)
    }
}

impl Display for Location {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_on_another_machine_is_no_folder() {
        for wrong in [
            "nas:/export",
            "sftp:me@host:/srv",
            "b2:bucket:kms",
            "10.0.0.2:/srv",
            "[::1]:/srv",
            "s3:/b",
            "/srv # new",
        ] {
            assert!(Location::parse_for_writing(wrong).is_err(), "{wrong}");
        }
        for right in [
            "./nas:/export",
            "/srv/a:b",
            "2027-01-04T10:00",
            "s3://b/kms~prod",
            "kms",
        ] {
            assert_eq!(
                Location::parse_for_writing(right).unwrap().to_string(),
                right
            );
        }
    }
}
