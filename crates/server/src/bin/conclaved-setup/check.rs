//! `conclaved-setup` without arguments: checks whether the node can start, and names the next step.

use crate::files::{self, CONFIG, EXAMPLE_ID, USER, VARIABLES};
use crate::program::Call;
use crate::sandbox;
use crate::system::{Exited, say};
use crate::variables::{self, Variable};
use anyhow::{Result, anyhow, bail, ensure};
use conclave_server::config::Outline;
use std::fs;

const TRY_AGAIN: &str = "correct this error, and run conclaved-setup again.";

pub(crate) async fn check() -> Result<()> {
    let node = files::read_config().map_err(|error| anyhow!("{error}\n{TRY_AGAIN}"))?;
    ensure!(
        node.cluster != EXAMPLE_ID,
        "{CONFIG} is still the example. Run conclaved-setup enrol with the node's invitation,\n\
         or edit the file (manual: Configuration)."
    );
    check_secrets(&node)?;
    ensure!(
        node.has_certificate() || node.key_file.is_some() || node.is_managed,
        "the node has no certificate. Run: conclaved-setup certificate-request > node.csr\n\
         Then let your authority sign the request, and save the certificate as {}.",
        node.cert.display()
    );
    match sandbox::run(Call::new(&["check"]).with_input(&[])).await {
        Err(error) if error.is::<Exited>() => bail!(TRY_AGAIN),
        outcome => outcome?,
    }
    ensure!(
        fs::read_dir(&node.data_dir).is_ok_and(|mut entries| entries.next().is_some()),
        "{} is empty. If this is a first node of a new cluster, run: conclaved-setup format\n\
         Never format a node that lost its data. Replace it (manual: Members).",
        node.data_dir.display()
    );
    say("the node can start. Run: systemctl enable --now conclaved")
}

/// Fails if all users have access to the PIN, the TLS key, or a secret among the variables.
pub(crate) fn check_secrets(node: &Outline) -> Result<()> {
    let pin_file = node.token.as_ref().map(|token| &token.pin_file);
    let mut secrets = pin_file.into_iter().chain(&node.key_file);
    if let Some(secret) = secrets.find(|secret| files::is_public(secret)) {
        // The operator must see which file they give away, if a link leads to it.
        let secret = secret.canonicalize()?;
        let secret = secret.display();
        bail!(
            "all users have access to {secret}. Run: chown {USER} {secret} && chmod 0400 {secret}"
        );
    }
    ensure!(
        !(files::is_public(VARIABLES.as_ref())
            && variables::of_node()?.iter().any(Variable::looks_secret)),
        "all users have access to the secrets in {VARIABLES}. Run: chmod 0600 {VARIABLES}"
    );
    Ok(())
}
