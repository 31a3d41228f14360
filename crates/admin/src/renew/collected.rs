//! [`Collected`]: what all endpoints say about our certificate, the authorities and the members.

use super::{check_has_begun, own_certificate, trusts};
use crate::{Context, Error, fleet};
use conclave_client::Client;
use conclave_client::v1::{CollectCertificateRequest, CollectCertificateResponse};
use conclave_env::Network as _;
use conclave_input::{Input, Kind};
use conclave_pki::{Certificate, fingerprint};
use conclave_tls::TlsDialer;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) struct Collected {
    pub(super) client: Client,
    /// Never empty.
    pub(super) replies: Vec<Reply>,
}

pub(super) struct Reply {
    pub(super) endpoint: String,
    node_key: Option<[u8; 32]>,
    answer: CollectCertificateResponse,
}

impl Collected {
    /// Asks all endpoints. Fails if none answers.
    pub(super) async fn ask(deadline: Duration, context: Context<'_>) -> Result<Self, Error> {
        let client = match own_certificate(context).filter(Certificate::has_ended) {
            // The usual client refuses a certificate that has ended.
            Some(own) => connect_with(&own, deadline, context)?,
            None => context.profile.connect(deadline)?,
        };
        Self::ask_with(client).await
    }

    /// Asks again with a new certificate, which also shows the nodes that it is in use. Fails with the cause unless it works here, and
    /// at most of the endpoints that have answered.
    pub(super) async fn try_out(
        &self,
        new: &Certificate,
        context: Context<'_>,
    ) -> Result<(), String> {
        check_has_begun(new)?;
        let client = connect_with(new, self.client.deadline(), context);
        let trial = Self::ask_with(client.map_err(|error| error.to_string())?).await;
        let working = trial.map_err(|error| error.to_string())?.replies.len();
        if 2 * working <= self.replies.len() {
            return Err(format!(
                "only {working} of {} nodes take it",
                self.replies.len()
            ));
        }
        Ok(())
    }

    async fn ask_with(client: Client) -> Result<Self, Error> {
        let ask = async |endpoint: &str| {
            let (node, request) = (client.node(endpoint)?, CollectCertificateRequest::default());
            Ok::<_, Error>(Reply {
                answer: node.collect_certificate(request).await?,
                endpoint: endpoint.to_owned(),
                node_key: node.node_key(),
            })
        };
        let mut replies = join_all(client.endpoints().map(ask)).await;
        if replies.iter().any(Result::is_ok) {
            replies.retain(Result::is_ok);
        }
        let replies = replies.into_iter().collect::<Result<_, _>>()?;
        Ok(Self { client, replies })
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = &CollectCertificateResponse> {
        self.replies.iter().map(|reply| &reply.answer)
    }

    /// Returns whether different nodes behind more than half of the endpoints say this.
    pub(super) fn most_say(&self, says: impl Fn(&CollectCertificateResponse) -> bool) -> bool {
        let saying = self.replies.iter().filter(|reply| says(&reply.answer));
        let nodes: BTreeSet<_> = saying.map(|reply| reply.node_key).collect();
        2 * nodes.len() > self.client.endpoints().count()
    }

    /// Adds an authority that custodians have installed, and takes out the lost ones when no node trusts them any more.
    pub(super) fn after_recovery(
        &self,
        mut trusted: Vec<Certificate>,
        confirmed: Option<&str>,
    ) -> Result<Vec<Certificate>, Error> {
        let mut claims = self.answers().map(|answer| &answer.recovered_authorities);
        let agreed = claims.find(|claim| {
            !claim.is_empty() && self.most_say(|answer| answer.recovered_authorities == **claim)
        });
        let recovered = Certificate::parse_all(agreed.map_or(&[], |claim| claim));
        let Some((new, lost)) = recovered.split_first() else {
            return Ok(trusted);
        };
        let is_alone = self.client.endpoints().count() == 1;
        let is_new = |named: &str| named.eq_ignore_ascii_case(&fingerprint(new.der()));
        if !confirmed.map_or(!is_alone, is_new) && !trusted.contains(new) {
            return Err(Error::NothingDone {
                problem: "the custodians may have installed a new authority, but you have not named its fingerprint".to_owned(),
                remedy: "have its holder read the fingerprint to you, and add --trust-authority FINGERPRINT",
            });
        }
        let is_in_use = |own: &Certificate| self.answers().any(|answer| trusts(answer, own));
        trusted.retain(|own| !lost.contains(own) || is_in_use(own));
        if !trusted.contains(new) {
            trusted.push(new.clone());
        }
        Ok(trusted)
    }
}

/// Makes a client that shows this certificate, with the profile's key.
fn connect_with(
    own: &Certificate,
    deadline: Duration,
    context: Context<'_>,
) -> Result<Client, Error> {
    let settings = context.profile.settings()?;
    let failed = |problem: String| Error::Tls { problem };
    let keys = Input::read(&settings.cert_key, Kind::KEY)?.private_keys()?;
    let dialer = TlsDialer::new(&settings.ca).map_err(|error| failed(error.to_string()))?;
    let chain = [own.der().to_vec()];
    let network = (keys
        .iter()
        .find_map(|key| dialer.presenting(&chain, key).ok()))
    .ok_or_else(|| failed("your key does not belong to your certificate".to_owned()))?;
    fleet::connect(settings.endpoints, network, deadline)
}
