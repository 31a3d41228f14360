//! Keeps a profile of `conclave enrol` current around each command, and warns any caller whose certificate ends soon.

use super::renew;
use crate::limits::{PROFILE_LOOK_INTERVAL_MS, PROFILE_LOOK_MAX, PROFILE_NOTICE_MS};
use crate::profiles::Enrolled;
use crate::session::Session;
use conclave_admin::Profile as _;
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
use conclave_pki::Certificate;
use rustix::fs::{FlockOperation, flock};
use std::fs::File;

/// Fetches the renewal of a certificate that has ended, so that the command works.
pub(crate) async fn before_command(session: &Session) {
    let own = session
        .enrolled()
        .and_then(|it| Certificate::read(&it.cert()).ok());
    if own.is_some_and(|it| it.has_ended()) {
        keep_current(session).await;
    }
}

/// For a command that has called the cluster. `is_due` makes it look at once.
pub(crate) async fn after_command(session: &Session, is_due: bool) {
    if !session.has_called() {
        return;
    }
    let looked_at = session.enrolled().map(|it| it.looked_at());
    let is_old =
        looked_at.is_some_and(|it| it.0.abs_diff(OsClock.now().0) > PROFILE_LOOK_INTERVAL_MS);
    if is_due || is_old {
        keep_current(session).await;
    }
    if let Some(own) = ending(session) {
        let remedy = if looked_at.is_some() {
            "ask the holder of the authority to renew it, and run `conclave renew`"
        } else {
            "get a new one. With Conclave's own authority, `conclave renew` fetches it"
        };
        session.output.warning(&format!(
            "your certificate ends at {}: {remedy}",
            own.end_text()
        ));
    }
}

/// Does what `conclave renew` does. Never fails: the command's own calls report a cluster that does not answer.
pub(crate) async fn keep_current(session: &Session) {
    let Some(profile) = own_profile(session) else {
        return;
    };
    // Two commands must not write the files at once. The second one then finds nothing new.
    let lock = File::open(profile.dir()).ok();
    let is_locked = lock
        .as_ref()
        .is_some_and(|it| flock(it, FlockOperation::LockExclusive).is_ok());
    if !is_locked
        || profile
            .note_look(&profile.followed(), session.context().clock.now())
            .is_err()
    {
        return;
    }
    let renewal = renew(session, session.deadline_or(PROFILE_LOOK_MAX), None).await;
    if let Some(it) = renewal.ok().filter(|it| it.is_new) {
        session.output.note(&format!(
            "note: your certificate is renewed, until {}",
            it.certificate.end_text()
        ));
    }
}

/// `None` if an option or a variable takes the place of a part of the profile.
pub(super) fn own_profile(session: &Session) -> Option<Enrolled> {
    let (profile, settings) = (session.enrolled()?, session.settings().ok()?);
    (settings.ca == profile.ca() && settings.endpoints == profile.endpoints()).then_some(profile)
}

fn ending(session: &Session) -> Option<Certificate> {
    let (own, now) = (
        Certificate::read(&session.settings().ok()?.cert).ok()?,
        OsClock.now(),
    );
    let is_soon = session.enrolled().is_some() && own.ends() < now.plus(PROFILE_NOTICE_MS);
    (is_soon || conclave_tls::is_ending(own.der(), now)).then_some(own)
}
