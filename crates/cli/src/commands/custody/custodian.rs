//! [`Custodian`]: a person with an opened share, for commands that anybody may run, and in which a custodian does more.

use super::identity::read_identity;
use super::known_nodes::KnownNodes;
use super::sender::{Sender, TrustArgs};
use super::share::{ShareArgs, wrong};
use super::verifier_key;
use crate::error::CliError;
use crate::session::Session;
use conclave_backup::Identity;
use conclave_crypto::ShareFile;
use std::path::PathBuf;

pub(crate) struct Custodian {
    share: ShareFile,
    path: PathBuf,
    /// Beside the known nodes.
    verifier_key: PathBuf,
}

impl ShareArgs {
    /// Reads the identity and the share, as far as the options or the profile have them.
    pub(crate) async fn open_if_any(
        &self,
        session: &Session,
    ) -> Result<(Identity, Option<Custodian>), CliError> {
        let Some(path) = self.identity_if_any(session) else {
            return Ok((Identity::default(), None));
        };
        let text = read_identity(&path).await?;
        let identity = Identity::of(&text).map_err(wrong(&path))?;
        let Some(paths) = self
            .paths(session)
            .ok()
            .filter(|it| self.names_share() || it.share.exists())
        else {
            return Ok((identity, None));
        };
        let share = match paths.decrypt(&paths.read()?, &text) {
            // A custodian may also bring the identity of a backup.
            Err(_) if self.names_only_identity() => return Ok((identity, None)),
            share => share?,
        };
        let known = KnownNodes::of(&share, &paths.share, session)?;
        let custodian = Custodian {
            verifier_key: verifier_key::path_of(&share, &known.path),
            path: paths.share,
            share,
        };
        Ok((identity, Some(custodian)))
    }
}

impl Custodian {
    pub(crate) fn verifier_key(&self) -> Result<Option<String>, CliError> {
        verifier_key::read(&self.verifier_key)
    }

    pub(crate) fn sender(self, session: &Session) -> Result<Sender<'_>, CliError> {
        Sender::new(self.share, &self.path, &TrustArgs::default(), session)
    }
}
