//! `conclave renew`.

use crate::error::CliError;
use crate::session::Session;
use conclave_admin::text::time_ms;
use conclave_admin::{Profile as _, renew};
use serde_json::json;

pub(crate) const HELP: &str = "\
Examples:
  conclave renew
  conclave renew --endpoint kms1.example.org:7101 --endpoint kms2.example.org:7101

Run this after `conclave authority renew` or `replace`, or from a daily timer. It also works after your certificate has ended. It
rewrites the files of --cert and --ca, and your key stays. It takes a new authority only if the old one has signed for it, or if most
nodes say that the custodians have installed it. With --endpoint, a profile of `conclave enrol` gets these addresses.
With such a profile, all other commands renew by themselves, and follow the members.";

#[derive(Debug, clap::Args)]
pub(crate) struct RenewArgs {
    /// With a single endpoint: the fingerprint of an authority that the custodians have installed
    #[arg(long, value_name = "FINGERPRINT")]
    trust_authority: Option<String>,
}

pub(crate) async fn run(args: &RenewArgs, session: &Session) -> Result<(), CliError> {
    let context = session.context();
    let done = renew::renew(args.trust_authority.as_deref(), context).await?;
    if let Some(profile) = (session.enrolled()).filter(|_| session.has_endpoint_options()) {
        profile.save_endpoints(&session.endpoints(), context.clock.now())?;
        session.output.note("your profile now has these endpoints");
    }
    let text = || {
        let first = if done.is_new {
            "You have a new certificate, until"
        } else {
            "No new certificate is waiting. Yours lasts until"
        };
        let changed = " The authorities that you trust have changed.";
        let second = if done.has_new_authorities {
            changed
        } else {
            ""
        };
        format!("{first} {}.{second}", done.certificate.end_text())
    };
    let ends_at = time_ms(done.certificate.ends().0);
    let json = || json!({ "renewed": done.is_new, "authorities_changed": done.has_new_authorities, "ends_at": ends_at });
    session.output.print(text, json)
}
