//! [`Shares`]: a custodian's files. The share that unseals now, and its identity, have the usual names. The files of any other set lie
//! beside them, with the set's id at the end: `share.age.5f0c…`. No step overwrites the only copy of a file.

use crate::custody::share::SharePaths;
use crate::dialog::Dialog;
use crate::error::Error;
use crate::files;
use conclave_core::{SetId, sha256};
use conclave_crypto::ShareFile;
use conclave_input::{Input, Kind};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

pub(super) struct Shares(pub(super) SharePaths);

impl Shares {
    /// Opens the usual share. `None` if there is no share, or if [`Self::make_current`] was interrupted.
    pub(super) async fn open(&self, dialog: &dyn Dialog) -> Result<Option<ShareFile>, Error> {
        if !self.0.share.exists() {
            return Ok(None);
        }
        match self.0.open(dialog).await {
            Err(Error::Custody { .. }) if has_copy(&self.0.share) && has_copy(&self.0.identity) => {
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// Returns whether we can keep the files in order. We could not delete what a link or a pipe stands for.
    pub(super) fn are_plain(&self) -> bool {
        [&self.0.share, &self.0.identity].iter().all(|path| {
            path.symlink_metadata()
                .map_or(true, |metadata| metadata.is_file())
        })
    }

    /// Names the files of a set. They need not exist.
    pub(super) fn paths_of(&self, set: &[u8]) -> SharePaths {
        let ending = format!(".{}", hex::encode(set));
        SharePaths {
            share: files::with_ending(&self.0.share, &ending),
            identity: files::with_ending(&self.0.identity, &ending),
        }
    }

    /// Returns the files of a set, if both lie beside the usual ones.
    pub(super) fn of_set(&self, set: &[u8]) -> Option<SharePaths> {
        Some(self.paths_of(set)).filter(|paths| paths.share.exists() && paths.identity.exists())
    }

    /// Returns the identities that were made for a rekey, and that have got no share.
    pub(super) fn unused_identities(&self) -> impl Iterator<Item = PathBuf> {
        let all = of_sets(&self.0.identity).map(|(set, _)| self.paths_of(&set));
        all.filter(|paths| !paths.share.exists())
            .map(|paths| paths.identity)
    }

    /// Gives these files the usual names. `before` is the set of the files that have these names now.
    pub(super) fn make_current(
        &self,
        new: &SharePaths,
        before: Option<SetId>,
    ) -> Result<(), Error> {
        let pairs = [
            (&self.0.share, &new.share),
            (&self.0.identity, &new.identity),
        ];
        for (usual, new) in pairs
            .into_iter()
            .filter(|(usual, _)| usual.exists() && !has_copy(usual))
        {
            let bytes = read(usual)?;
            let named = |ending: String| files::with_ending(usual, &format!(".{ending}"));
            // After a restore, a rekey can deal shares a second time, under the same id.
            let kept = before
                .map(|set| named(set.to_string()))
                .filter(|kept| kept != new);
            let kept = kept.unwrap_or_else(|| named(hex::encode(&sha256(&bytes)[..4])));
            set_aside_other(&kept, &bytes)?;
            files::replace(&kept, &bytes)?;
        }
        for (usual, new) in pairs {
            files::replace(usual, &read(new)?)?;
        }
        delete(new)
    }
}

pub(super) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    Ok(Zeroizing::new(
        Input::read(path, Kind::SHARE)?.raw().to_vec(),
    ))
}

/// Gives a file another name if it does not have this content. After a restore, the same rekey can deal new shares a second time, but
/// only the nodes say that the first ones are void.
pub(super) fn set_aside_other(path: &Path, content: &[u8]) -> Result<(), Error> {
    let Some(other) = fs::read(path).ok().filter(|other| other != content) else {
        return Ok(());
    };
    let kept = files::with_ending(path, &format!(".{}", hex::encode(&sha256(&other)[..4])));
    fs::rename(path, kept).map_err(Error::file("rename", path))
}

pub(super) fn delete(files: &SharePaths) -> Result<(), Error> {
    [&files.share, &files.identity]
        .into_iter()
        .try_for_each(|path| match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Error::file("delete", path)(error))
            }
            Ok(()) | Err(_) => Ok(()),
        })
}

/// Returns the files beside this one that have its name with a set's id, in the order of these ids.
fn of_sets(path: &Path) -> impl Iterator<Item = (Vec<u8>, PathBuf)> {
    let beside = fs::read_dir(path.with_file_name(".")).into_iter().flatten();
    let with_set = |other: PathBuf| {
        let set = hex::decode(other.extension()?.to_str()?).ok()?;
        let is_of_set = set.len() == size_of::<SetId>() && other.file_stem() == path.file_name();
        is_of_set.then_some((set, other))
    };
    let found = beside.flatten().filter_map(|entry| with_set(entry.path()));
    found.collect::<BTreeMap<_, _>>().into_iter()
}

/// Returns whether a file of a set has the same content as this one.
fn has_copy(path: &Path) -> bool {
    read(path).is_ok_and(|own| {
        of_sets(path).any(|(_, other)| read(&other).is_ok_and(|bytes| bytes == own))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_share_of_one_rekey_does_not_cost_the_first() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("share.age.07");
        fs::write(&path, "first").unwrap();
        set_aside_other(&path, b"first").unwrap();
        assert!(path.exists());
        set_aside_other(&path, b"second").unwrap();
        let kept = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap();
        assert_eq!(
            (path.exists(), fs::read(kept.path()).unwrap()),
            (false, b"first".to_vec())
        );
    }

    #[test]
    fn a_second_share_of_one_set_becomes_the_usual_one() {
        let (dir, set) = (tempfile::tempdir().unwrap(), SetId([1; 16]));
        let [share, identity] = ["share.age", "identity.txt"].map(|name| dir.path().join(name));
        let shares = Shares(SharePaths { share, identity });
        let (usual, next) = (&shares.0, shares.paths_of(&set.0));
        for (paths, text) in [(usual, "first"), (&next, "second")] {
            fs::write(&paths.share, text).unwrap();
            fs::write(&paths.identity, text).unwrap();
        }
        shares.make_current(&next, Some(set)).unwrap();
        assert_eq!(fs::read(&usual.share).unwrap(), b"second");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
    }

    #[test]
    fn a_switch_that_was_interrupted_at_any_point_loses_no_file() {
        let (old, new) = (SetId([1; 16]), [2; 16]);
        for steps_done in 0..=4 {
            let dir = tempfile::tempdir().unwrap();
            let (share, identity) = (
                dir.path().join("share.age"),
                dir.path().join("identity.txt"),
            );
            let shares = Shares(SharePaths { share, identity });
            let (usual, kept, next) = (&shares.0, shares.paths_of(&old.0), shares.paths_of(&new));
            let start = [
                (&usual.share, "s1"),
                (&usual.identity, "i1"),
                (&next.share, "s2"),
                (&next.identity, "i2"),
            ];
            let steps = [
                (&kept.share, "s1"),
                (&kept.identity, "i1"),
                (&usual.share, "s2"),
                (&usual.identity, "i2"),
            ];
            for (path, text) in start.iter().chain(&steps[..steps_done]) {
                fs::write(path, text).unwrap();
            }
            // What the usual files open as.
            let before = [Some(old), Some(old), Some(old), None, Some(SetId(new))][steps_done];
            shares.make_current(&next, before).unwrap();
            assert_eq!(
                steps.map(|(path, _)| fs::read_to_string(path).unwrap()),
                steps.map(|(_, text)| text)
            );
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
        }
    }
}
