//! The port for browsers. It is not the web port, because that one asks for a client certificate, and a browser would show a dialog.

use super::web::Port;
use crate::admission::Door;
use crate::callers::{Asker, parallel};
use crate::context::NodeContext;
use crate::limits::DEADLINE_DEFAULT;
use crate::login::Passkeys;
use crate::regions::RegionApi;
use crate::services::{AccessApi, AuditApi, CloudApi, ClusterApi, CryptoApi, CustodyApi, KeyApi};
use conclave_console::{Draft, Preview, RuleEditor, Services, Site};
use conclave_core::{PrincipalName, Rule, RulesChange};
use conclave_env::Incoming;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

/// Serves until the node stops, and then finishes the requests under way.
pub(crate) async fn console(
    context: Arc<NodeContext>,
    (domain, host): (String, String),
    incoming: Incoming,
    stopping: watch::Receiver<bool>,
) {
    let node = || context.clone();
    let services = Services::new(
        AccessApi(node()),
        AuditApi(node()),
        CloudApi::new(node()),
        ClusterApi(node()),
        CustodyApi(node()),
        (KeyApi(node()), CryptoApi::new(node())),
        RegionApi(node()),
    );
    let passkeys = Passkeys::new(node(), host.clone(), domain.clone());
    let protocol = Box::new(conclave_console::Door::new(
        Site { host, domain },
        services,
        passkeys,
        Rules,
    ));
    let port = Port::new(
        &context,
        None,
        vec![(
            None,
            Door {
                name: "console",
                protocol,
                is_native: false,
            },
        )],
    );
    port.run(incoming, stopping).await;
}

struct Rules;

#[tonic::async_trait]
impl RuleEditor for Rules {
    async fn draft(&self, me: &str, keyring: &str, present: &[String]) -> Result<Draft, Status> {
        let compute = || {
            let is_own = |rule: &Rule| rule.scope.keyring() == keyring;
            let (own, above): (BTreeSet<_>, _) = parsed(present).into_iter().partition(is_own);
            Draft {
                text: RulesChange::draft(keyring, &own),
                above: above.iter().map(Rule::to_string).collect(),
            }
        };
        Ok(parallel::long(&asker(me), compute).await?)
    }

    async fn preview(
        &self,
        me: &str,
        keyring: &str,
        present: &[String],
        text: &str,
    ) -> Result<Preview, Status> {
        let compute = || {
            let (present, texts) = (parsed(present), |all: &BTreeSet<Rule>| {
                all.iter().map(Rule::to_string).collect()
            });
            let change =
                RulesChange::of_text(keyring, &present, text).map_err(Status::invalid_argument)?;
            Ok(Preview {
                add: texts(&change.add),
                remove: texts(&change.remove),
                effects: change.effects(keyring, &present),
            })
        };
        parallel::long(&asker(me), compute).await?
    }
}

fn asker(me: &str) -> Asker {
    Asker {
        principal: PrincipalName::new(me).ok(),
        deadline: Instant::now() + DEADLINE_DEFAULT,
    }
}

fn parsed(rules: &[String]) -> BTreeSet<Rule> {
    rules.iter().filter_map(|it| it.parse().ok()).collect()
}
