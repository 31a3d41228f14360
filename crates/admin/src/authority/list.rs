//! Finds out who has a certificate, and in which state it is.

use super::directory::Directory;
use super::issue::Named;
use super::visit::Visit;
use crate::limits::RENEWAL_NOTICE_MS;
use crate::{Context, Error};
use conclave_core::TimeMs;
use conclave_pki::{Issued, Ledger};

/// Returns the ledger. Unless it is `offline`, first adds what the nodes know, if the authority opens.
pub async fn ledger(
    offline: bool,
    may_ask: bool,
    directory: &Directory,
    context: Context<'_>,
) -> Result<Ledger, Error> {
    let ledger = Ledger::read(directory.path()?)?;
    let may_open = match conclave_input::passphrase() {
        // A token counts wrong PINs, and the given secret may be that of a profile.
        Ok(Some(_)) => ledger.token.is_none(),
        Ok(None) | Err(_) => may_ask && context.dialog.can_ask(),
    };
    if may_open && !offline {
        let learned = async {
            let mut authority = directory.open(context).await?;
            let reached = Visit::begin(&mut authority, context).await?.reached();
            authority.save()?;
            Ok::<_, Error>((!reached.is_empty()).then_some(authority.ledger))
        };
        if let Ok(Some(ledger)) = learned.await {
            return Ok(ledger);
        }
    }
    context.dialog.note("note: no node was asked, or none has answered. So this list lacks what other copies of the authority have issued");
    Ok(ledger)
}

/// Returns the last certificate of each key, with the name of its state.
pub fn certificates(ledger: &Ledger, now: TimeMs) -> Vec<(Named, &'static str)> {
    let state = |issued: &Issued| match issued.certificate.ends() {
        _ if ledger.is_revoked(issued) => "revoked",
        ends if ends < now => "ended",
        _ if issued.generation < ledger.newest() => "old authority",
        ends if ends < now.plus(RENEWAL_NOTICE_MS) => "ends soon",
        _ if issued.is_in_use => "in use",
        _ => "issued",
    };
    let row = |issued: &Issued| (Named::of(issued.certificate.clone(), ledger), state(issued));
    let latest = ledger.latest().into_iter();
    latest.map(|(_, issued)| row(issued)).collect()
}
