//! [`Survey`]: what a backup job finds in its repository, and whether its newest backup is still good.

use crate::check::{Check, Verified};
use crate::error::BackupError;
use crate::identity::Identity;
use crate::identity_files::IDENTITY;
use crate::repository::{BACKUP, Repository, backups, beginning_with, digest, numbers_in};
use crate::s3::Bucket;
use crate::trust::Trust;
use conclave_core::{PlaceId, sha256};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::UNIX_EPOCH;

/// A file `TAG.repository` has a number that no other folder has. With it, machines find out whether a path leads to the same folder.
const MARKER: &str = ".repository";
const MARKER_BYTES_MAX: u64 = 64;
/// From statfs(2) and the sources of these file systems: NFS, SMB, CIFS, SMB2, FUSE, Ceph, 9P, Lustre and GPFS.
const NETWORK_FILE_SYSTEMS: [i128; 9] = [
    0x6969,
    0x517B,
    0xFF53_4D42,
    0xFE53_4D42,
    0x6573_5546,
    0x00C3_6400,
    0x0102_1997,
    0x0BD0_0BD0,
    0x4750_4653,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    pub id: PlaceId,
    /// For people. A folder begins with the name of this machine.
    pub name: String,
    /// The newest backup of this cluster.
    pub newest: Option<String>,
    /// Whether this is a folder on a disk of this machine.
    pub is_local: bool,
    /// Whether the cluster's custodians can open the backups here.
    pub has_identity_files: bool,
    /// Whether only other clusters have backups here.
    pub is_foreign: bool,
}

impl Repository {
    /// With `marks`, gives a folder its marker, unless the folder is foreign.
    pub fn survey(&self, trust: &Trust, marks: bool) -> Result<Survey, BackupError> {
        let (names, marker) = (self.list()?, format!("{}{MARKER}", trust.tag));
        let own = || names.iter().filter(|it| it.starts_with(&trust.tag));
        let is_backup = |it: &String| it.ends_with(BACKUP) && numbers_in(it).is_some();
        let is_foreign = own().next().is_none() && names.iter().any(is_backup);
        let mut survey = Survey {
            id: id_of(
                &self.place(""),
                self.bucket().map_or("", Bucket::endpoint).as_bytes(),
            ),
            name: self.location().to_owned(),
            newest: backups(&names, trust).next_back().cloned(),
            is_local: false,
            has_identity_files: own().any(|it| it.ends_with(IDENTITY)),
            is_foreign,
        };
        if self.bucket().is_some() {
            return Ok(survey);
        }
        let failed = BackupError::at(self.location());
        let path = fs::canonicalize(self.place("")).map_err(&failed)?;
        let kind = rustix::fs::statfs(&path).map_err(|it| failed(it.into()))?;
        let (folder, machine) = (fs::metadata(&path).map_err(&failed)?, machine_name());
        // So the folder keeps its id when it gets its marker.
        let own = format!(
            "{machine} {} {:?}",
            folder.ino(),
            folder
                .created()
                .ok()
                .and_then(|it| it.duration_since(UNIX_EPOCH).ok())
        );
        let own = format!("{}\n", hex::encode(&sha256(own.as_bytes())[..16]));
        if marks && !is_foreign && !names.contains(&marker) {
            // Another job may be faster.
            let put = self.put_new(&marker, own.as_bytes());
            put.or_else(|why| {
                self.get_small(&marker, MARKER_BYTES_MAX)?
                    .map(drop)
                    .ok_or(why)
            })?;
        }
        let (number, path) = (
            self.get_small(&marker, MARKER_BYTES_MAX)?,
            path.to_string_lossy(),
        );
        survey.id = id_of(&path, number.as_deref().unwrap_or(own.as_bytes()));
        survey.name = format!("{machine}:{path}");
        survey.is_local = !NETWORK_FILE_SYSTEMS.contains(&(i128::from(kind.f_type) & 0xFFFF_FFFF));
        Ok(survey)
    }

    /// Verifies a backup of this repository. Of its segments, checks only that they are there.
    pub fn read_back(
        &self,
        name: &str,
        trust: &Trust,
        identity: &Identity,
    ) -> Result<Verified, BackupError> {
        let names = self.list()?;
        let is_there = |prefix: &str| {
            let why = "a .segment file of this backup is missing";
            let found = beginning_with(&names, prefix).map(drop);
            found.ok_or_else(|| BackupError::at(self.place(name))(why))
        };
        Check::without_segments(self.read(name, identity)?, trust, is_there)
    }

    /// For a backup that its writer cannot open.
    pub fn check_unchanged(&self, name: &str, written: [u8; 32]) -> Result<(), BackupError> {
        let found = self.get(name).and_then(digest);
        if found.map_err(BackupError::at(self.place(name)))?.1 != written {
            return Err(BackupError::at(self.place(name))("the file was changed"));
        }
        Ok(())
    }
}

pub fn machine_name() -> String {
    let name = fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or_else(|_| "localhost".to_owned(), |it| it.trim().to_owned())
}

fn id_of(path: &str, marker: &[u8]) -> PlaceId {
    let digest = sha256(&[&sha256(marker), path.as_bytes()].concat());
    PlaceId(*digest.first_chunk().expect("it has 32 bytes"))
}
