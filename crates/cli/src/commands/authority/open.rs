//! Finds the authority's directory, and gets its passphrase.

use crate::connection;
use crate::error::CliError;
use crate::terminal;
use clap::Args;
use conclave_core::ClusterId;
use conclave_input::locate;
use conclave_pki::{Authority, Ledger};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Clone, Debug, Args)]
pub(crate) struct AuthorityArgs {
    /// The authority's directory [default: ~/.config/conclave/authority]
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
}

impl AuthorityArgs {
    pub(crate) fn dir(&self) -> Result<PathBuf, CliError> {
        match &self.authority {
            Some(dir) => Ok(locate(Path::new(""), dir)),
            None => Ok(connection::profiles_file()?.with_file_name("authority")),
        }
    }

    pub(crate) async fn open(&self) -> Result<Authority, CliError> {
        Authority::open(&self.dir()?, async |ledger| {
            secret(ledger.token.is_some(), false).await
        })
        .await
    }

    /// For commands that also work without the authority. If somebody has named a directory, it must be right.
    pub(crate) fn ledger_of(&self, cluster: Option<ClusterId>) -> Result<Option<Ledger>, CliError> {
        let is_named = self.authority.is_some();
        let Some(dir) = self
            .dir()
            .ok()
            .filter(|it| is_named || Ledger::exists_in(it))
        else {
            return Ok(None);
        };
        let ledger = Ledger::read(&dir)?;
        match cluster.filter(|it| *it != ledger.cluster) {
            None => Ok(Some(ledger)),
            Some(ours) if is_named => Err(CliError::Usage {
                problem: format!(
                    "this is the authority of cluster {}, and not that of {ours}",
                    ledger.cluster
                ),
                remedy: "name another directory with --authority",
            }),
            Some(_) => Ok(None),
        }
    }
}

/// The PIN of a token, or the passphrase of files. Somebody who chooses a passphrase types it twice.
pub(crate) async fn secret(is_pin: bool, is_new: bool) -> Result<Zeroizing<String>, CliError> {
    if let Some(given) = conclave_input::passphrase()? {
        return Ok(given);
    }
    let what = if is_pin {
        "PIN of the authority's token"
    } else {
        "passphrase of the authority's key"
    };
    if !terminal::can_ask() {
        return Err(CliError::Usage {
            problem: format!("this command needs the {what}"),
            remedy: "run it at a terminal, or name a file that has this secret with --passphrase-file",
        });
    }
    let typed = if is_new && !is_pin {
        terminal::choose_secret(&format!("Choose the {what}:")).await?
    } else {
        terminal::ask_secret(&format!("The {what}:")).await?
    };
    conclave_input::use_passphrase(typed.clone());
    Ok(typed)
}
