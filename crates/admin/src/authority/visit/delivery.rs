//! The second half of a visit: admits the requests that wait on the nodes, and gives each node its files.

use super::{Answer, Visit, explain, inspect};
use crate::authority::register::Registered;
use crate::authority::unrecorded;
use crate::limits::REGIONS_WAIT;
use crate::waiting::Waiting;
use crate::{Context, Error};
use conclave_client::v1;
use conclave_core::NodeId;
use conclave_env::RemoteIdentity;
use conclave_pki::{Admission, Authority, Certificate, Ledger, fingerprint};
use futures::future::join_all;
use std::collections::BTreeSet;

impl Visit {
    /// Issues the certificates that invitees have asked for. Returns a sentence for each request that is new or refused.
    pub(crate) fn admit(&mut self, authority: &mut Authority) -> Result<BTreeSet<String>, Error> {
        let requests = |has: &v1::NodeCertificates| Certificate::parse_all(&has.requests);
        let all: Vec<_> = self.inspected().into_iter().flat_map(requests).collect();
        let (mut news, mut failed) = (BTreeSet::new(), Vec::new());
        for (id, answer) in &mut self.answers {
            let Ok(answer) = answer else { continue };
            let is_waiting = answer.has.certificate.is_empty();
            for request in requests(&answer.has) {
                let who = authority.invitee_of(&request);
                let name = who.as_ref().map(|who| authority.ledger.name_of(who));
                let name = name.as_deref().unwrap_or("somebody");
                // A node's request counts only from its own address.
                let admission = match &who {
                    Some(RemoteIdentity::Node(other)) if !is_waiting || other != id => {
                        let at = &answer.address;
                        let why = format!("the machine at {at} has the invitation of {name}");
                        Admission::Refused(why)
                    }
                    Some(_) | None => authority.admit(&request, &all)?,
                };
                match admission {
                    Admission::Refused(why) if is_waiting => failed.push((*id, why)),
                    Admission::Refused(why) => _ = news.insert(format!("refused {name}: {why}")),
                    Admission::Admitted(certificate) => {
                        let key = fingerprint(certificate.public_key());
                        news.insert(format!("admitted {name}, with the key {key}"));
                    }
                    Admission::Known => {}
                }
                answer.is_admitted |= who == Some(RemoteIdentity::Node(*id));
            }
        }
        for (id, why) in failed {
            let why = format!(
                "it was refused: {why}. A node that has lost its disk needs `conclave cluster replace`"
            );
            self.answers.insert(id, Err(why));
        }
        Ok(news)
    }

    /// Saves the ledger, and gives each node its files. A node that refuses them no longer counts as reached.
    pub(crate) async fn deliver(&mut self, authority: &mut Authority) -> Result<(), Error> {
        self.deliver_to(authority, |_| true).await
    }

    /// Like [`Self::deliver`], for each node that `is_due` or that waits for its first certificate.
    pub(crate) async fn deliver_to(
        &mut self,
        authority: &mut Authority,
        is_due: impl Fn(NodeId) -> bool,
    ) -> Result<(), Error> {
        authority.save()?;
        let (delivery, ledger) = (authority.delivery()?, &authority.ledger);
        let closed = delivery.closed_invitations.into_iter();
        let closed = closed.map(|(id, request_digest)| v1::ClosedInvitation { id, request_digest });
        let mut common = v1::InstallCertificatesRequest {
            authorities: delivery.authorities,
            revocation_lists: delivery.revocation_lists,
            certificate: Vec::new(),
            endorsements: delivery.endorsements,
            waiting: delivery.waiting,
            closed_invitations: closed.collect(),
            unrecorded: Vec::new(),
        };
        unrecorded::add(&mut common, ledger, &self.inspected());
        let (answered, registered) = (self.answered(), Registered::of(ledger));
        let due = answered.filter(|(id, answer)| is_due(*id) || answer.has.certificate.is_empty());
        let install = async |(id, answer): (_, &Answer)| {
            let installing = answer.install(id, ledger, &registered, common.clone());
            (id, installing.await)
        };
        for (id, result) in join_all(due.map(install)).await {
            match result {
                Ok(None) => {}
                Ok(Some(installed)) => _ = authority.ledger.note_in_use(&installed),
                Err(why) => drop(self.answers.insert(id, Err(why))),
            }
        }
        Ok(authority.save()?)
    }

    /// Waits until each region has confirmed the last delivery, or has lost its lease.
    pub(crate) async fn wait_for_regions(
        &self,
        ledger: &Ledger,
        context: Context<'_>,
    ) -> Result<(), Error> {
        if (self.answered()).all(|(_, answer)| answer.has.leased_regions.is_empty()) {
            return Ok(());
        }
        let mut waiting = Waiting::new(context.deadline_or(REGIONS_WAIT), context.dialog);
        // A node that was just revoked may no longer hear of the regions. So it counts only if no other node has answered.
        let (known, revoked): (Vec<_>, _) =
            self.answered().partition(|(id, _)| ledger.has_node(*id));
        let asked = if known.is_empty() { revoked } else { known };
        loop {
            let answers = asked.iter().map(async |(_, Answer { client, has, .. })| {
                let now = inspect(client).await;
                now.map_or_else(|_| has.leased_regions.clone(), |now| now.lagging_regions)
            });
            let lagging: BTreeSet<_> = join_all(answers).await.into_iter().flatten().collect();
            if lagging.is_empty() {
                return Ok(());
            }
            let names = Vec::from_iter(lagging).join(", ");
            let missing = format!("regions that may still trust the old certificates: {names}");
            waiting.pause(&missing).await?;
        }
    }
}

impl Answer {
    /// Sends the files to this node. Returns the certificate that it has got.
    async fn install(
        &self,
        id: NodeId,
        ledger: &Ledger,
        registered: &Registered,
        mut request: v1::InstallCertificatesRequest,
    ) -> Result<Option<Certificate>, String> {
        if let Some(why) = self.obstacle(ledger) {
            return Err(why.to_owned());
        }
        let is_waiting = self.has.certificate.is_empty();
        if is_waiting && !self.is_admitted {
            return Err("it waits for its first certificate".to_owned());
        }
        let new = (ledger.current_of(&RemoteIdentity::Node(id)))
            .filter(|issued| is_waiting || !issued.is_in_use)
            .map(|issued| issued.certificate.clone());
        request.certificate = new.iter().flat_map(Certificate::der).copied().collect();
        let installing = async {
            // A node keeps only the certificates of authorities that it has, and a waiting one ends its server with the installation.
            if is_waiting {
                registered.send(&self.client, &self.has).await?;
            }
            self.client.install_certificates(request).await?;
            if !is_waiting {
                registered.send(&self.client, &self.has).await?;
            }
            Ok(new)
        };
        installing.await.map_err(|error| explain(&error))
    }
}
