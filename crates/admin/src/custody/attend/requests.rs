//! Signs the requests of a protected cluster: a period, a recovery, or a change that needs the custodians.

use super::Attendee;
use crate::custody::protection::{QUESTION, check_in_time, fingerprint, sign, terms};
use crate::dialog::Topic;
use crate::error::Error;
use crate::fleet;
use conclave_client::v1;

impl Attendee<'_> {
    /// Asks about each open request that the custodian has not signed. One that they do not sign is left for another day.
    pub(super) async fn sign_requests(&mut self) -> Result<(), Error> {
        let client = self.context.client()?;
        let open = match client.get_protection(v1::GetProtectionRequest {}).await {
            Err(error) if fleet::may_pass(&error) => {
                self.left.insert(format!(
                    "nobody knows whether a request waits for you: {error}"
                ));
                return Ok(());
            }
            // Nodes of 0.3.0 do not have the call.
            answer => answer.unwrap_or_default().requests,
        };
        for request in open {
            if request.approved_by.contains(&self.name) {
                continue;
            }
            let (id, print, terms) = (request.id, fingerprint(&request), terms(&request));
            if !self
                .questions
                .ask(Topic::Proceed, &print, &terms, QUESTION)
                .await?
            {
                self.left.insert(format!(
                    "you have not signed request {id}. To sign it without a question, add --approve {print}"
                ));
                continue;
            }
            let share = &self.sender.as_ref().expect("the caller has a share").share;
            let after = sign(self.context, &client, share, &request).await?;
            self.report(match after.approvals_missing {
                0 => format!("you have signed request {id}, and the custodians have decided"),
                missing => format!("you have signed request {id}, and {missing} more must sign"),
            });
            if let (0, left @ 1..) = (after.approvals_missing, after.ending_count) {
                self.left.insert(format!(
                    "{left} ending(s) of request {id} are not taken back yet. The cluster takes back a thousand a second, but none \
                     that lies under a newer ending: see `conclave custody protect`"
                ));
            }
            if let Err(late) = check_in_time(&after) {
                self.fail_later(late);
            }
        }
        Ok(())
    }
}
