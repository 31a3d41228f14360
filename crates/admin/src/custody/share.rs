//! Opens a custodian's share file with their identity, and compares the share with a node before sending
//! it.

use super::identity::{read_identity, wrong};
use crate::context::Context;
use crate::dialog::Dialog;
use crate::error::Error;
use crate::profiles::Enrolled;

use conclave_client::{ClientError, v1};
use conclave_crypto::{CryptoError, ShareFile, decrypt_with};
use conclave_input::{Input, Kind};
use std::path::{Path, PathBuf};

/// The files that a custodian has named. `None` stands for the file of their profile.
#[derive(Clone, Debug, Default)]
pub struct ShareOptions {
    pub share: Option<PathBuf>,
    pub identity: Option<PathBuf>,
}

/// A share's file, and the file of the identity that opens it.
#[derive(Clone, Debug)]
pub struct SharePaths {
    pub share: PathBuf,
    pub identity: PathBuf,
}

/// An encrypted share from a node, and what the share must say of itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Dealt<'a> {
    pub(super) encrypted: &'a [u8],
    pub(super) custodian: &'a str,
    pub(super) cluster: &'a [u8],
    pub(super) set: &'a [u8],
}

pub(super) const NOT_YOURS: ClientError = ClientError::BadAnswer {
    what: "its share is not yours",
};

impl ShareOptions {
    /// Fills in the files of the profile. Fails if a file is not named, and `conclave enrol` has not made the profile.
    pub(super) fn paths(&self, context: Context<'_>) -> Result<SharePaths, Error> {
        Ok(SharePaths {
            share: or_of_profile(self.share.as_ref(), "--share", Enrolled::share, context)?,
            identity: or_of_profile(
                self.identity.as_ref(),
                "--identity",
                Enrolled::identity,
                context,
            )?,
        })
    }

    /// Opens the share, for a procedure that does not send it. The others use [`super::sender`].
    pub async fn open(&self, context: Context<'_>) -> Result<ShareFile, Error> {
        self.paths(context)?.open(context.dialog).await
    }
}

fn or_of_profile(
    given: Option<&PathBuf>,
    option: &str,
    of: fn(&Enrolled) -> PathBuf,
    context: Context<'_>,
) -> Result<PathBuf, Error> {
    let enrolled = || context.profile.enrolled().as_ref().map(of);
    given.cloned().or_else(enrolled).ok_or_else(|| Error::Usage {
        problem: format!("{option} FILE is missing"),
        remedy: "add it: only a profile of `conclave enrol` knows where your share and your identity are",
    })
}

impl SharePaths {
    /// Returns the files of the profile, if `conclave enrol` has made it. The files need not exist.
    pub fn of_profile(context: Context<'_>) -> Option<Self> {
        context.profile.enrolled().map(|profile| Self {
            share: profile.share(),
            identity: profile.identity(),
        })
    }

    pub(super) async fn open(&self, dialog: &dyn Dialog) -> Result<ShareFile, Error> {
        let encrypted = self.read()?;
        self.decrypt(&encrypted, &read_identity(dialog, &self.identity).await?)
    }

    pub(super) fn read(&self) -> Result<Vec<u8>, Error> {
        let encrypted = Input::read(&self.share, Kind::SHARE)?.age_file();
        encrypted.map_err(Error::input("SHARE_UNREADABLE"))
    }

    pub(super) fn decrypt(&self, encrypted: &[u8], identity: &str) -> Result<ShareFile, Error> {
        let opened = decrypt_with(identity, encrypted).map_err(|error| {
            let at_identity = matches!(
                error,
                CryptoError::AgeIdentity { .. } | CryptoError::AgeIdentityMissing
            );
            wrong(if at_identity {
                &self.identity
            } else {
                &self.share
            })(error)
        })?;
        ShareFile::parse(opened.expose()).map_err(wrong(&self.share))
    }
}

impl Dealt<'_> {
    /// Opens the share with the `identity` from the file at `path`. Fails if it is of another custodian, cluster or set: anybody can
    /// encrypt to a recipient.
    pub(super) fn open(&self, identity: &str, path: &Path) -> Result<ShareFile, Error> {
        let opened = decrypt_with(identity, self.encrypted).map_err(wrong(path))?;
        let share = ShareFile::parse(opened.expose()).ok().filter(|share| {
            share.custodian.as_str() == self.custodian
                && share.cluster.as_bytes() == self.cluster
                && share.set.set_id.as_bytes() == self.set
        });
        Ok(share.ok_or(NOT_YOURS)?)
    }
}

/// Why a share does not fit a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    Cluster,
    Set,
}

impl Mismatch {
    /// Compares a share with a node. `None` if the node says that it has the share's cluster and set.
    pub(super) fn between(share: &ShareFile, node: &v1::CustodyStatus) -> Option<Self> {
        if node.cluster_id != share.cluster.as_bytes() {
            Some(Self::Cluster)
        } else if node.set_id != share.set.set_id.as_bytes() {
            Some(Self::Set)
        } else {
            None
        }
    }

    pub(super) fn check(share: &ShareFile, node: &v1::CustodyStatus) -> Result<(), Error> {
        Self::between(share, node).map_or(Ok(()), |mismatch| {
            Err(Error::NothingDone {
                problem: mismatch.problem().to_owned(),
                remedy: mismatch.remedy(),
            })
        })
    }

    /// Returns the reason that a node would give.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Cluster => "SHARE_OTHER_CLUSTER",
            Self::Set => "SHARE_SET_REPLACED",
        }
    }

    pub fn problem(self) -> &'static str {
        match self {
            Self::Cluster => "the share belongs to another cluster",
            Self::Set => "the share does not belong to the set that unseals now",
        }
    }

    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Cluster => "check the addresses, and which share file you named",
            Self::Set => {
                "name your other share with --share and --identity: an old share stops working when a handover takes effect, and a new share works only from then on. \
                 If the shares have just changed, try again in a moment"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::custody::testing::{Script, share};

    use conclave_crypto::{encrypt_to, generate_identity};

    #[tokio::test]
    async fn shares_open_with_the_identity_that_they_were_made_for_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let (mine, recipient) = generate_identity();
        let (other, _) = generate_identity();
        let encrypted = encrypt_to(&recipient, share().to_bytes().expose()).unwrap();
        std::fs::write(path("share"), encrypted).unwrap();
        std::fs::write(path("mine"), mine.expose()).unwrap();
        std::fs::write(path("other"), other.expose()).unwrap();
        let open = async |share: &str, identity: &str| {
            let (share, identity) = (path(share), path(identity));
            SharePaths { share, identity }
                .open(&Script::default())
                .await
        };
        let opened = open("share", "mine")
            .await
            .map_err(|error| error.to_string());
        assert_eq!(
            opened.map(|share| share.custodian.to_string()),
            Ok("alice".to_owned())
        );
        let refused = open("share", "other").await.err().unwrap();
        assert!(
            refused.to_string().contains("another recipient"),
            "{refused}"
        );
        let swapped = open("mine", "share").await.err().unwrap();
        assert_eq!(swapped.reason(), "SHARE_UNREADABLE");
        assert!(swapped.to_string().contains("found an age identity"));
    }

    #[test]
    fn a_dealt_share_of_another_custodian_cluster_or_set_is_refused() {
        let (identity, recipient) = generate_identity();
        let identity = str::from_utf8(identity.expose()).unwrap();
        let encrypted = encrypt_to(&recipient, share().to_bytes().expose()).unwrap();
        let open = |custodian, cluster, set| {
            let dealt = Dealt {
                encrypted: encrypted.as_ref(),
                custodian,
                cluster: &[cluster; 16],
                set: &[set; 16],
            };
            dealt
                .open(identity, Path::new("identity.txt"))
                .err()
                .map(|error| error.to_string())
        };
        assert_eq!(open("alice", 1, 2), None);
        for refused in [open("bob", 1, 2), open("alice", 9, 2), open("alice", 1, 9)] {
            assert_eq!(refused, Some(NOT_YOURS.to_string()));
        }
    }

    #[test]
    fn a_share_is_for_nodes_of_its_cluster_and_set() {
        let node = |cluster: u8, set: &[u8]| v1::CustodyStatus {
            cluster_id: vec![cluster; 16],
            set_id: set.to_vec(),
            ..v1::CustodyStatus::default()
        };
        let with = |node: &v1::CustodyStatus| Mismatch::between(&share(), node);
        assert_eq!(with(&node(1, &[2; 16])), None);
        assert_eq!(with(&node(9, &[2; 16])), Some(Mismatch::Cluster));
        assert_eq!(with(&node(1, &[9; 16])), Some(Mismatch::Set));
        assert_eq!(with(&node(1, &[])), Some(Mismatch::Set));
    }
}
