//! Plans a restore from a repository, writes its invitations, and leads it to the end (docs/adr/0073).

mod lead;
mod plan;
mod reading;

use crate::authority::{Directory, HsmChoice, Invitations};
use crate::backup::identity::Opener;
use crate::custody::share::ShareOptions;
use crate::place::Place;
use crate::{Context, Error};
use conclave_core::PrincipalName;
use conclave_env::Entropy;
use conclave_pki::Ledger;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub struct Restore {
    /// The repository. The first new node reads it under the same name.
    pub from: String,
    /// Empty for the names and addresses of the old voters.
    pub nodes: Vec<Place>,
    /// Those who get an invitation. Empty for all who may change the rules on `*`.
    pub admins: Vec<PrincipalName>,
    /// Go back to before the last end of this key, or to before this record.
    pub undo: Option<String>,
    pub until: Option<u64>,
    pub checkpoints: Vec<PathBuf>,
    pub accepts_loss: bool,
    /// To the restore, and to the nodes that use its invitations.
    pub has_agreed: bool,
    /// Give up the restore that is under way.
    pub again: bool,
    /// The repository of the new nodes, or `none`. `None` for the same repository.
    pub backup_to: Option<String>,
    /// Whether the new nodes may write into a repository that an earlier incarnation owns.
    pub takes_over: bool,
    /// For the certificates of all nodes, besides their own hosts.
    pub hosts: Vec<String>,
    pub hsm: HsmChoice,
    pub share: ShareOptions,
    pub verifier_key: Option<String>,
    pub invitations: Invitations,
    pub authority: Directory,
    pub wait: Duration,
}

#[derive(Serialize)]
pub struct Restored {
    pub cluster_id: String,
    /// One for each node.
    pub endpoints: Vec<String>,
    pub authority: PathBuf,
    /// The principals who have not used their invitations yet.
    pub invited: Vec<String>,
}

impl Restore {
    /// Plans the restore unless one is under way. Ends when all nodes vote and are unsealed, and a new backup is stored.
    pub async fn run(
        &self,
        entropy: &dyn Entropy,
        context: Context<'_>,
    ) -> Result<Restored, Error> {
        let dir = self.authority.path()?;
        let ledger = Ledger::exists_in(dir).then(|| Ledger::read(dir));
        let ledger = ledger.transpose()?;
        let is_under_way = ledger.iter().any(|ledger| ledger.restoring.is_some());
        let (authority, custodian) = if is_under_way && !self.again {
            let note = "going on with the restore that is planned. To plan another, add --again";
            context.dialog.note(note);
            let (_, custodian) = self.share.open_if_any(context).await?;
            (self.authority.open(context).await?, custodian)
        } else {
            let verifier_key = self.verifier_key.as_deref();
            let opener = Opener::new(&self.from, &self.share, verifier_key, context).await?;
            let planning = self.plan(&opener, ledger.as_ref(), entropy, context);
            (Box::pin(planning).await?, opener.custodian)
        };
        Box::pin(self.lead(authority, custodian, context)).await
    }
}
