//! Whether the cluster could recover from a disaster today: its backup, its custodians and its voters.

use crate::context::NodeContext;
use crate::limits::{BACKUP_AGE_MAX_MS, CERTIFICATE_NOTE_MAX};
use crate::time::timestamp;
use conclave_core::{Body, Command, Custody, Level, PrincipalName, State};
use conclave_env::{Chain, Remote};
use conclave_proto::v1::Recovery;
use tokio::time::Instant;

pub(super) fn chain_of<T>(request: &tonic::Request<T>) -> Chain {
    let remote = request.extensions().get::<Remote>();
    remote
        .map(|remote| remote.chain.clone())
        .unwrap_or_default()
}

impl NodeContext {
    pub(super) fn recovery(&self, state: &State) -> Option<Recovery> {
        let custody = state.custody().filter(|it| it.unconfirmed().is_none())?;
        let (backup, missing) = (
            state.custodians().succession().backup,
            state.keys().versions_without_backup(),
        );
        let age_ms = backup.map(|it| self.env.clock.now().0.saturating_sub(it.time.0));
        let voters = state.members().those(|seat| seat.votes).len();
        let unable =
            (state.level() >= Level::THIRD).then(|| self.unable_custodians(state, custody));
        let able = unable
            .as_ref()
            .map(|it| custody.custodians.len() - it.len());
        let needed = custody.threshold;

        let mut warnings = Vec::new();
        if let (Some(able), Some(unable)) = (able.filter(|it| *it < needed.into()), unable) {
            warnings.push(format!(
                "{needed} custodians are needed to unseal a node, and only {able} are known to be able to connect today. Have these \
                 run `conclave custody rehearse`, with a new certificate if theirs is refused: {}",
                unable.join(", ")
            ));
        }
        let lack = match age_ms {
            None => Some("the cluster has no backup".to_owned()),
            Some(_) if backup.is_some_and(|it| it.set != custody.set) => {
                Some("the newest backup opens only with old shares".to_owned())
            }
            Some(age_ms) if age_ms > BACKUP_AGE_MAX_MS => Some(format!(
                "the newest backup is {} hours old",
                age_ms / 3_600_000
            )),
            Some(_) => {
                (missing > 0).then(|| format!("no backup has {missing} of the key versions yet"))
            }
        };
        let remedy = if state.custodians().check_backup().is_ok() {
            "run `conclave cluster backup`, best as a schedule (manual: Disaster recovery)"
        } else {
            "finish the rotation of the root key (see `conclave custody status`), and then take a backup"
        };
        warnings.extend(lack.map(|it| format!("{it}: {remedy}")));
        if self.settings().keys.rotation_waits_for_backup && state.level() < Level::THIRD {
            warnings.push("keys.rotation_waits_for_backup needs level 3, so this node rotates no key: run `conclave cluster level --raise`".to_owned());
        }
        if voters == 1 {
            warnings.push("the cluster has only one voter, and stops if this node fails: add two with `conclave cluster add`".to_owned());
        }
        Some(Recovery {
            backup_at: backup.map(|it| timestamp(it.time)),
            versions_without_backup: missing,
            custodians_needed: needed.into(),
            custodians_able: able.and_then(|it| it.try_into().ok()),
            voters: voters.try_into().unwrap_or(u32::MAX),
            warnings,
        })
    }

    /// Each with the reason.
    fn unable_custodians(&self, state: &State, custody: &Custody) -> Vec<String> {
        let (succession, verdicts) = (state.custodians().succession(), self.tls_checks.borrow());
        let why = |name: &PrincipalName| {
            if succession.lost.contains(name) {
                return Some("declared lost".to_owned());
            }
            let Some(chain) = succession.later.certificates.get(name) else {
                return Some("certificate not seen yet".to_owned());
            };
            // A certificate that was not checked yet has just been used.
            match verdicts.custodians.get(chain)? {
                Ok(proof) => state
                    .standing(name, proof, state.time())
                    .check()
                    .err()
                    .map(|it| it.to_string()),
                Err(why) => Some(why.clone()),
            }
        };
        let names = custody.custodians.iter().map(|it| &it.name);
        names
            .filter_map(|name| Some(format!("{name} ({})", why(name)?)))
            .collect()
    }

    /// Tells all nodes with which certificate a custodian has just proved their share. If this fails, only a warning is wrong.
    pub(super) async fn note_certificate(&self, custodian: &PrincipalName, chain: &Chain) {
        let is_news = |state: &State| {
            let known = state
                .custodians()
                .succession()
                .later
                .certificates
                .get(custodian);
            state.level() >= Level::THIRD && known.is_none_or(|known| **known != **chain)
        };
        let Some(replica) = self.replica.get().ok().filter(|it| it.with_state(is_news)) else {
            return;
        };
        let body = Body::CustodianCertificate {
            custodian: custodian.clone(),
            chain: chain.to_vec(),
        };
        let command = Command::new(self.config.node, body);
        if let Err(error) = replica
            .propose(&command, Instant::now() + CERTIFICATE_NOTE_MAX)
            .await
        {
            tracing::debug!(%error, "the certificate of a custodian was not noted");
        }
    }
}
