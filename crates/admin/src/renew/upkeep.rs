//! Keeps a profile of `conclave enrol` current around each command, and warns any caller whose certificate ends soon.

use super::{fetch, own_certificate, own_profile};
use crate::Context;
use crate::limits::{PROFILE_LOOK_INTERVAL_MS, PROFILE_LOOK_MAX, PROFILE_NOTICE_MS};
use conclave_pki::Certificate;
use rustix::fs::{FlockOperation, flock};
use std::fs::File;

/// Fetches the renewal of a certificate that has ended, so that the command works.
pub async fn before_command(context: Context<'_>) {
    let profile = context.profile.enrolled();
    let own = profile.and_then(|profile| Certificate::read(&profile.cert()).ok());
    if own.is_some_and(|own| own.has_ended()) {
        keep_current(context).await;
    }
}

/// Renews now and then, or at once if it `is_due`, and warns of the certificate's end. For a command that has called the cluster.
pub async fn after_command(is_due: bool, context: Context<'_>) {
    let (profile, now) = (context.profile.enrolled(), context.clock.now());
    let looked_at = profile.map(|profile| profile.looked_at());
    if is_due || looked_at.is_some_and(|at| at.0.abs_diff(now.0) > PROFILE_LOOK_INTERVAL_MS) {
        keep_current(context).await;
    }
    let is_ending = |own: &Certificate| {
        let is_soon = looked_at.is_some() && own.ends() < now.plus(PROFILE_NOTICE_MS);
        is_soon || conclave_tls::is_ending(own.der(), now)
    };
    if let Some(own) = own_certificate(context).filter(is_ending) {
        let remedy = if looked_at.is_some() {
            "ask the holder of the authority to renew it, and run `conclave renew`"
        } else {
            "get a new one. With Conclave's own authority, `conclave renew` fetches it"
        };
        let warning = format!("your certificate ends at {}: {remedy}", own.end_text());
        context.dialog.warn(&warning);
    }
}

/// Does what `conclave renew` does. Never fails: the command's own calls report a cluster that does not answer.
pub async fn keep_current(context: Context<'_>) {
    let Some(profile) = own_profile(context) else {
        return;
    };
    // Two commands must not write the files at once. The second one then finds nothing new.
    let lock = File::open(profile.dir());
    let is_locked =
        (lock.as_ref()).is_ok_and(|dir| flock(dir, FlockOperation::LockExclusive).is_ok());
    let note_look = || profile.note_look(&profile.followed(), context.clock.now());
    if !is_locked || note_look().is_err() {
        return;
    }
    let renewal = fetch(context.deadline_or(PROFILE_LOOK_MAX), None, context).await;
    if let Some(renewal) = renewal.ok().filter(|renewal| renewal.is_new) {
        let end = renewal.certificate.end_text();
        let note = format!("note: your certificate is renewed, until {end}");
        context.dialog.note(&note);
    }
}
