//! The options that all commands with the authority, an HSM or invitations share.

use crate::connection;
use crate::parse::interval;
use clap::Args;
use conclave_admin::authority::{Directory, HsmChoice, Invitations};
use conclave_pki::limits::INVITATION_LIFE_MAX;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Clone, Debug, Args)]
pub(crate) struct AuthorityArgs {
    /// The authority's directory [default: ~/.config/conclave/authority]
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct HsmArgs {
    /// The path of the PKCS#11 module on the nodes. For trials: `softhsm`, or `software` for no HSM at all
    #[arg(long, value_name = "MODULE")]
    hsm: Option<String>,
    /// The label of each node's token [default: conclave]
    #[arg(long, value_name = "LABEL")]
    token: Option<String>,
    /// A node unseals itself after a restart, with only its HSM and its PIN [default: a restart needs the custodians]
    #[arg(long)]
    auto_unseal: bool,
}

#[derive(Debug, Args)]
pub(crate) struct InvitationArgs {
    /// The directory for the invitations
    #[arg(long, value_name = "DIR", default_value = Invitations::DIR)]
    out: PathBuf,
    /// How long an invitation works, at most 30d
    #[arg(long, value_name = "TIME", value_parser = invitation_life, default_value = "3d")]
    expires: Duration,
}

impl AuthorityArgs {
    pub(crate) fn directory(&self) -> Directory {
        match (&self.authority, connection::profiles_file()) {
            (Some(dir), _) => Directory::Named(conclave_input::locate(Path::new(""), dir)),
            (None, Ok(file)) => Directory::Usual(file.with_file_name("authority")),
            (None, Err(_)) => Directory::Nowhere,
        }
    }
}

impl HsmArgs {
    pub(crate) fn choice(&self) -> HsmChoice {
        HsmChoice {
            module: self.hsm.clone(),
            token: self.token.clone(),
            auto_unseal: self.auto_unseal,
        }
    }
}

impl InvitationArgs {
    pub(crate) fn terms(&self) -> Invitations {
        let (dir, life) = (self.out.clone(), self.expires);
        Invitations { dir, life }
    }
}

fn invitation_life(text: &str) -> Result<Duration, String> {
    let life = interval(text)
        .ok()
        .filter(|life| *life <= INVITATION_LIFE_MAX);
    life.ok_or_else(|| "write a time of at most 30d, with its unit: 30m, 12h or 3d".to_owned())
}
