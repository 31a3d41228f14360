//! The step of the ceremony that makes the root key. [`super::ceremony`] leads up to it, and [`init`] takes it alone.

use super::signatures::NOT_REQUIRED;
use crate::context::Context;
use crate::dialog::Dialog;
use crate::error::Error;
use crate::files;
use conclave_client::{Client, ClientError, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const SHARE_FILE: &str = "share.age";

/// Among whom the root key is split.
#[derive(Clone, Debug)]
pub struct Terms {
    pub custodians: Vec<String>,
    pub threshold: u32,
    /// Whether regions and their trust depend on the custodians' signatures.
    pub require_signatures: bool,
}

/// Makes the root key, and writes each custodian's share into a folder in `out`. Returns the node's answer, and the files by custodian.
pub async fn init(
    context: Context<'_>,
    terms: Terms,
    out: &Path,
) -> Result<(v1::InitResponse, BTreeMap<String, PathBuf>), Error> {
    terms.check()?;
    let client = context.custody_client()?;
    let paths = prepare(out, &terms.custodians)?;
    let answer = terms.hold(&client, context.dialog).await?;
    keep(&answer, &paths)?;
    Ok((answer, paths))
}

impl Terms {
    /// Makes the root key, and splits it. The custodians must have joined.
    pub(super) async fn hold(
        self,
        client: &Client,
        dialog: &dyn Dialog,
    ) -> Result<v1::InitResponse, Error> {
        let request = v1::InitRequest {
            request_id: client.request_id().to_vec(),
            custodians: self.custodians,
            threshold: self.threshold,
            require_signatures: self.require_signatures,
        };
        let answer = client.custody_init(request).await?;
        warn_if_unsigned(&answer, dialog);
        Ok(answer)
    }

    /// Checks that the custodians differ, and are enough for the threshold.
    pub(super) fn check(&self) -> Result<(), Error> {
        let mut names = BTreeSet::new();
        if let Some(name) = self.custodians.iter().find(|name| !names.insert(*name)) {
            return Err(Error::Usage {
                problem: format!("custodian {name} was named twice"),
                remedy: "name each custodian once",
            });
        }
        if usize::try_from(self.threshold).is_ok_and(|threshold| threshold > names.len()) {
            let (threshold, count) = (self.threshold, names.len());
            return Err(Error::Usage {
                problem: format!("the threshold is {threshold}, but there are {count} custodians"),
                remedy: "lower the threshold, or name more custodians",
            });
        }
        Ok(())
    }
}

/// Warns if the cluster does not require signatures. A cluster of an earlier level ignores the wish for them.
fn warn_if_unsigned(answer: &v1::InitResponse, dialog: &dyn Dialog) {
    if !answer.requires_signatures {
        dialog.warn(NOT_REQUIRED);
    }
}

/// Makes the directories, so that no share is lost because it cannot be written.
fn prepare(dir: &Path, names: &[String]) -> Result<BTreeMap<String, PathBuf>, Error> {
    let mut paths = BTreeMap::new();
    for name in names {
        let folder = dir.join(name);
        files::create_dir(&folder)?;
        let path = folder.join(SHARE_FILE);
        if path.symlink_metadata().is_ok() {
            return Err(Error::Exists { path });
        }
        let probe = folder.join(".probe");
        drop(files::create_new(&probe)?);
        std::fs::remove_file(&probe).map_err(Error::file("write", &probe))?;
        paths.insert(name.clone(), path);
    }
    Ok(paths)
}

/// Writes each share to the path that was prepared for its custodian. Names in the answer cannot
/// choose a path.
fn keep(answer: &v1::InitResponse, paths: &BTreeMap<String, PathBuf>) -> Result<(), Error> {
    let shares: BTreeMap<&str, &[u8]> = answer
        .shares
        .iter()
        .map(|share| (share.custodian.as_str(), &*share.share))
        .collect();
    for (name, path) in paths {
        let missing = ClientError::BadAnswer {
            what: "a custodian's share is missing",
        };
        let share = shares.get(name.as_str()).ok_or(missing)?;
        files::write_new(path, share)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::custody::testing::Script;

    fn answer(names: &[&str]) -> v1::InitResponse {
        let share = |name: &&str| v1::EncryptedShare {
            custodian: (*name).to_owned(),
            share: format!("share of {name}").into_bytes(),
        };
        v1::InitResponse {
            shares: names.iter().map(share).collect(),
            threshold: 2,
            ..v1::InitResponse::default()
        }
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn each_custodian_gets_a_file_and_none_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let paths = prepare(dir.path(), &names(&["alice", "bob"])).unwrap();
        keep(&answer(&["bob", "alice"]), &paths).unwrap();
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name).join(SHARE_FILE));
        assert_eq!(read("alice").unwrap(), "share of alice");
        assert_eq!(read("bob").unwrap(), "share of bob");
        let again = prepare(dir.path(), &names(&["bob", "carol"]));
        assert!(matches!(again, Err(Error::Exists { .. })));
    }

    #[test]
    fn a_missing_share_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let paths = prepare(dir.path(), &names(&["alice", "bob"])).unwrap();
        assert!(keep(&answer(&["alice", "../bob"]), &paths).is_err());
    }

    #[test]
    fn impossible_ceremonies_are_wrong_usage() {
        let check = |custodians: &[&str], threshold| {
            let terms = Terms {
                custodians: names(custodians),
                threshold,
                require_signatures: false,
            };
            terms.check().map_err(|error| error.exit_code())
        };
        assert_eq!(check(&["a", "b"], 2), Ok(()));
        assert_eq!(check(&["a", "a", "b"], 2), Err(2));
        assert_eq!(check(&["a", "b"], 3), Err(2));
    }

    #[test]
    fn a_ceremony_that_ends_without_signatures_warns() {
        for (requires_signatures, warnings) in [(true, &[][..]), (false, &[NOT_REQUIRED])] {
            let (script, answer) = (
                Script::default(),
                v1::InitResponse {
                    requires_signatures,
                    ..answer(&[])
                },
            );
            warn_if_unsigned(&answer, &script);
            assert_eq!(*script.warnings.lock(), warnings);
        }
    }
}
