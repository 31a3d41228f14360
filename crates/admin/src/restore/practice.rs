//! A practice of a restore. It has a folder of its own, with its authority, its invitations, and a profile for each person. People get no
//! invitations, because `enrol` would change their real profiles. The nodes get no backup job.

use super::Restore;
use crate::authority::Directory;
use crate::context::{Profile, Settings};
use crate::custody::Custodian;
use crate::limits::STATUS_MAX;
use crate::plan::{absolute, hand_out};
use crate::profiles::Enrolled;
use crate::{Context, Error};
use conclave_client::{Client, ClientConfig, v1};
use conclave_core::{ClusterId, PrincipalName};
use conclave_env::RemoteIdentity;
use conclave_pki::files::replace;
use conclave_pki::limits::CERTIFICATE_DAYS_DEFAULT;
use conclave_pki::{Authority, Ledger, Signer, bundle};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

const NAME: &str = "practice";

/// The profile with which the planner leads a practice.
pub(super) struct PracticeProfile {
    files: Enrolled,
    principal: PrincipalName,
    cluster: ClusterId,
    timeout: Option<Duration>,
}

impl Restore {
    /// Makes this restore a practice, in the folder `practice` below that of the invitations.
    #[must_use]
    pub fn for_practice(mut self) -> Self {
        self.invitations.dir = absolute(&self.invitations.dir).join(NAME);
        self.authority = Directory::Named(self.invitations.dir.join("authority"));
        (self.is_practice, self.takes_over, self.backup_to) = (true, false, None);
        self
    }

    /// Gives each administrator and custodian a folder with a profile for the new nodes.
    pub(super) fn write_profiles(
        &self,
        authority: &mut Authority,
        context: Context<'_>,
    ) -> Result<(), Error> {
        let nodes = authority.ledger.nodes.iter();
        let endpoints: Vec<_> = nodes.map(|node| node.addresses.api.clone()).collect();
        for name in people(&authority.ledger) {
            let (file, key) = (self.profiles_file(&name), Signer::generate()?);
            let owner = RemoteIdentity::Principal(name);
            let certificate =
                authority.issue(&owner, &key.public_key(), &[], CERTIFICATE_DAYS_DEFAULT)?;
            let profile = Enrolled::named(&file, NAME);
            profile.mark_as_practice()?;
            replace(&profile.key(), key.pem().as_bytes())?;
            replace(&profile.cert(), certificate.pem())?;
            replace(&profile.ca(), bundle(authority.ledger.authorities()))?;
            profile.save_endpoints(&endpoints, context.clock.now())?;
            Enrolled::make_default(&file, NAME)?;
            replace(&file, "")?;
        }
        Ok(())
    }

    pub(super) fn next_practice_steps(&self, ledger: &Ledger, invitations: &[PathBuf]) -> String {
        let folders = people(ledger)
            .into_iter()
            .map(|name| format!("\n  {}", self.folder_of(&name).display()));
        format!(
            "\n{}\nHand each of these folders to its owner, too:{}\n\nLeave this command running. What to do next:\n\
             1. On each node, with its own file:  sudo conclaved-setup enrol {}.invitation\n\
             2. Each other custodian, with their folder, and with the files in their real profile:\n   \
                CONCLAVE_CONFIG=FOLDER/config.toml conclave custody unseal --share share.age --identity identity.txt\n",
            hand_out(invitations),
            folders.collect::<String>(),
            ledger.nodes[0].name,
        )
    }

    fn folder_of(&self, name: &PrincipalName) -> PathBuf {
        self.invitations
            .dir
            .join("people")
            .join(name.as_str().replace('/', "-"))
    }

    fn profiles_file(&self, name: &PrincipalName) -> PathBuf {
        self.folder_of(name).join("config.toml")
    }
}

impl PracticeProfile {
    /// Returns the profile of the custodian, or else that of the first administrator.
    pub(super) fn of_planner(
        restore: &Restore,
        ledger: &Ledger,
        custodian: Option<&Custodian>,
        context: Context<'_>,
    ) -> Result<Self, Error> {
        let admin = ledger.plan.as_ref().and_then(|plan| plan.admins.first());
        let principal = custodian
            .map(Custodian::name)
            .or(admin)
            .ok_or_else(|| Error::Usage {
                problem: "the backup has no administrator, and you have no share".to_owned(),
                remedy: "let a custodian run this command, or add --admin NAME and --again",
            })?;
        Ok(Self {
            files: Enrolled::named(&restore.profiles_file(principal), NAME),
            principal: principal.clone(),
            cluster: ledger.cluster,
            timeout: context.profile.timeout(),
        })
    }
}

impl Profile for PracticeProfile {
    fn connect(&self, deadline: Duration) -> Result<Client, Error> {
        let Settings {
            endpoints,
            ca,
            cert,
            cert_key,
            ..
        } = self.settings()?;
        let config = ClientConfig::from_files(endpoints, &ca, &cert, &cert_key)?;
        Ok(Client::connect(config.with_deadline(deadline))?)
    }

    fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    fn settings(&self) -> Result<Settings, Error> {
        Ok(Settings {
            endpoints: self.files.endpoints(),
            ca: self.files.ca(),
            cert: self.files.cert(),
            cert_key: self.files.key(),
            region: None,
        })
    }

    fn principal(&self) -> Result<String, Error> {
        Ok(self.principal.to_string())
    }

    fn cluster(&self) -> Option<ClusterId> {
        Some(self.cluster)
    }
}

/// Asks production what none of its backups has yet. The repository cannot know this.
pub(super) async fn without_backup(context: Context<'_>) -> Option<String> {
    let client = context.profile.connect(STATUS_MAX).ok()?;
    let status = client
        .cluster_status(v1::ClusterStatusRequest::default())
        .await;
    let recovery = status.ok()?.recovery?;
    Some(format!(
        ". In the running cluster, key versions without any backup: {}, data keys without any backup: {}",
        recovery.versions_without_backup, recovery.data_keys_without_backup
    ))
}

fn people(ledger: &Ledger) -> BTreeSet<PrincipalName> {
    let plans = ledger.plan.iter();
    plans
        .flat_map(|plan| plan.admins.iter().chain(&plan.custodians))
        .cloned()
        .collect()
}
