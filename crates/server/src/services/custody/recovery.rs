//! Whether the cluster could recover from a disaster today: its backup, its custodians and its voters.

use super::backups::{self, Backups};
use crate::context::NodeContext;
use crate::limits::CERTIFICATE_NOTE_MAX;
use crate::time::timestamp;
use conclave_core::{Body, Command, Custody, Feature, PrincipalName, State};
use conclave_env::{Chain, Remote};
use conclave_proto::v1::Recovery;
use tokio::time::Instant;

pub(super) fn chain_of<T>(request: &tonic::Request<T>) -> Chain {
    let remote = request.extensions().get::<Remote>();
    remote.map_or_default(|remote| remote.chain.clone())
}

impl NodeContext {
    pub(crate) fn recovery(&self, state: &State) -> Option<Recovery> {
        let custody = state.custody().filter(|it| it.unconfirmed().is_none())?;
        let agreed = self.replica.any().and_then(|replica| replica.time());
        let backup = state.custodians().succession().backup;
        let now = agreed.unwrap_or_else(|| self.env.clock.now());
        let voters = state.members().those(|seat| seat.votes).len();
        let unable = state
            .has(Feature::CustodianCertificates)
            .then(|| self.unable_custodians(state, custody));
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
        let backups = Backups::of(state, custody.set, now);
        warnings.extend(backups.warnings);
        if self.settings().keys.rotation_waits_for_backup && !state.has(Feature::PreparedRotations)
        {
            warnings.push("keys.rotation_waits_for_backup needs level 3, so this node rotates no key: run `conclave cluster level --raise`".to_owned());
        }
        if voters == 1 {
            warnings.push("the cluster has only one voter, and stops if this node fails: add two with `conclave cluster add`".to_owned());
        }
        Some(Recovery {
            backup_at: backup.map(|it| timestamp(it.time)),
            versions_without_backup: state.keys().versions_without_backup(),
            data_keys_without_backup: state.keys().data_keys_without_backup(),
            repositories: backups::planned(state, now),
            now: agreed.map(timestamp),
            incarnation: self.config.incarnation.as_bytes().to_vec(),
            level: state.level().number(),
            backup_faults: backups.faults.into_iter().map(str::to_owned).collect(),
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
    pub(crate) async fn note_certificate(&self, custodian: &PrincipalName, chain: &Chain) {
        let is_news = |state: &State| {
            let known = state
                .custodians()
                .succession()
                .later
                .certificates
                .get(custodian);
            state.has(Feature::CustodianCertificates)
                && known.is_none_or(|known| **known != **chain)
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
