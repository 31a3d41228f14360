//! Opens a custodian's share file with their identity, and compares the share with a node before sending
//! it.

use super::identity::read_identity;
use crate::error::CliError;
use crate::profiles::Enrolled;
use crate::session::Session;
use clap::Args;
use conclave_admin::Profile as _;
use conclave_client::v1;
use conclave_crypto::{CryptoError, ShareFile, decrypt_with};
use conclave_input::{Input, Kind};
use std::path::{Path, PathBuf};

#[derive(Debug, Default, Args)]
pub(crate) struct ShareArgs {
    /// Your share, as the ceremony made it [default: that of your profile, after `conclave enrol`]
    #[arg(long, value_name = "FILE")]
    share: Option<PathBuf>,
    /// The identity that opens it [default: that of your profile]
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
}

pub(super) struct SharePaths {
    pub(super) share: PathBuf,
    pub(super) identity: PathBuf,
}

impl ShareArgs {
    pub(crate) fn options(&self) -> conclave_admin::custody::share::ShareOptions {
        let (share, identity) = (self.share.clone(), self.identity.clone());
        conclave_admin::custody::share::ShareOptions { share, identity }
    }

    pub(super) fn paths(&self, session: &Session) -> Result<SharePaths, CliError> {
        Ok(SharePaths {
            share: or_of_profile(self.share.as_ref(), "--share", Enrolled::share, session)?,
            identity: or_of_profile(
                self.identity.as_ref(),
                "--identity",
                Enrolled::identity,
                session,
            )?,
        })
    }

    /// The named identity, or else that of the profile if it exists.
    pub(super) fn identity_if_any(&self, session: &Session) -> Option<PathBuf> {
        let own = || session.enrolled().map(|it| it.identity());
        self.identity
            .clone()
            .or_else(|| own().filter(|it| it.exists()))
    }

    pub(super) fn names_share(&self) -> bool {
        self.share.is_some()
    }

    pub(super) fn names_only_identity(&self) -> bool {
        self.identity.is_some() && self.share.is_none()
    }

    /// As they were given, for a command that we suggest.
    pub(super) fn as_given(&self, session: &Session) -> String {
        let all = [
            ("profile", session.profile()),
            ("share", self.share.as_deref().and_then(Path::to_str)),
            ("identity", self.identity.as_deref().and_then(Path::to_str)),
        ];
        let given = all.into_iter().filter_map(|(name, value)| {
            Some(format!(" --{name} '{}'", value?.replace('\'', r"'\''")))
        });
        given.collect()
    }

    /// For a command that does not send the share. The others use [`super::sender`].
    pub(crate) async fn open(&self, session: &Session) -> Result<ShareFile, CliError> {
        self.paths(session)?.open().await
    }
}

fn or_of_profile(
    given: Option<&PathBuf>,
    option: &str,
    of: fn(&Enrolled) -> PathBuf,
    session: &Session,
) -> Result<PathBuf, CliError> {
    let enrolled = || session.enrolled().as_ref().map(of);
    given.cloned().or_else(enrolled).ok_or_else(|| CliError::Usage {
        problem: format!("{option} FILE is missing"),
        remedy: "add it: only a profile of `conclave enrol` knows where your share and your identity are",
    })
}

impl SharePaths {
    /// `None` unless the profile is from `conclave enrol`. The files need not exist.
    pub(super) fn of_profile(session: &Session) -> Option<Self> {
        session.enrolled().map(|it| Self {
            share: it.share(),
            identity: it.identity(),
        })
    }

    pub(super) async fn open(&self) -> Result<ShareFile, CliError> {
        let encrypted = self.read()?;
        self.decrypt(&encrypted, &read_identity(&self.identity).await?)
    }

    pub(super) fn read(&self) -> Result<Vec<u8>, CliError> {
        let encrypted = Input::read(&self.share, Kind::SHARE)?.age_file();
        encrypted.map_err(CliError::input("SHARE_UNREADABLE"))
    }

    pub(super) fn decrypt(&self, encrypted: &[u8], identity: &str) -> Result<ShareFile, CliError> {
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

pub(crate) fn confirmation(share: &ShareFile) -> v1::ConfirmRequest {
    v1::ConfirmRequest {
        set_id: share.set.set_id.as_bytes().to_vec(),
        proof: share.share.proof().to_vec(),
        ..v1::ConfirmRequest::default()
    }
}

pub(super) fn wrong(path: &Path) -> impl FnOnce(CryptoError) -> CliError {
    let path = path.to_owned();
    move |source| CliError::Custody { path, source }
}

/// Why a share does not fit a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    Cluster,
    Set,
}

impl Mismatch {
    /// `None` if the node says that it has the share's cluster and set.
    pub(super) fn between(share: &ShareFile, node: &v1::CustodyStatus) -> Option<Self> {
        if node.cluster_id != share.cluster.as_bytes() {
            Some(Self::Cluster)
        } else if node.set_id != share.set.set_id.as_bytes() {
            Some(Self::Set)
        } else {
            None
        }
    }

    pub(super) fn check(share: &ShareFile, node: &v1::CustodyStatus) -> Result<(), CliError> {
        Self::between(share, node).map_or(Ok(()), |it| {
            Err(CliError::NothingDone {
                problem: it.problem().to_owned(),
                remedy: it.remedy(),
            })
        })
    }

    /// The reason that a node would give.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::Cluster => "SHARE_OTHER_CLUSTER",
            Self::Set => "SHARE_SET_REPLACED",
        }
    }

    pub(super) fn problem(self) -> &'static str {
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
pub(super) mod tests {
    use super::*;
    use conclave_core::{ClusterId, Generation, PrincipalName, SetId};
    use conclave_crypto::{Share, ShareSet, encrypt_to, generate_identity};

    pub(crate) fn share() -> ShareFile {
        ShareFile {
            cluster: ClusterId([1; 16]),
            set: ShareSet {
                set_id: SetId([2; 16]),
                generation: Generation(3),
                threshold: 2,
                count: 3,
            },
            custodian: PrincipalName::new("alice").unwrap(),
            share: Share::from_bytes(&[1; 113]).unwrap(),
        }
    }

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
            SharePaths { share, identity }.open().await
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
