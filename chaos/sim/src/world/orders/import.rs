//! Does on a node what `CreateImportJob` and `ImportKey` do, but without RSA. No seed decides the RSA keys that a node makes, so a run
//! with them would not replay.

use anyhow::{Context as _, Result};
use conclave_checker::model::LENDER;
use conclave_core::{
    Change, ImportJobId, ImportLife, ImportMethod, ImportTarget, KeyName, Later, Loan,
    NewImportJob, PrincipalName, Protection, State, TimeMs, VersionNumber,
};
use conclave_crypto::PrivateMaterial;
use conclave_env::{Remote, RemoteIdentity};
use conclave_keystore::VersionPlace;
use conclave_server::NodeContext;
use std::sync::Arc;

/// The material of all lent keys. No disk may ever have it in clear.
pub(crate) const MATERIAL: &[u8; 32] = b"the lender keeps these 32 bytes.";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Import {
    /// The owner gives a lent key its material, until this date.
    Loan(Option<TimeMs>),
    /// `admin` brings the next version.
    Version,
}

pub(crate) async fn import(node: Arc<NodeContext>, name: KeyName, what: Import) -> Result<()> {
    let keys = node.seal.keys().ok().context("the node is sealed")?;
    let next = |state: &State| Some(VersionPlace::next(state.keys().get(&name)?, state));
    let next = node
        .replica
        .get()?
        .with_state(next)
        .context("no such key")?;
    let (principal, version, bytes) = match what {
        Import::Loan(_) => (LENDER, VersionNumber(1), *MATERIAL),
        Import::Version => ("admin", next.version, node.env.entropy.draw()),
    };
    let place = VersionPlace { version, ..next };
    let wrap =
        |bytes: &[u8]| anyhow::Ok(keys.take_in(place, &PrivateMaterial::from_slice(bytes)?)?);
    let write = async |change| {
        let mut request = tonic::Request::new(conclave_client::v1::ImportKeyRequest::default());
        let caller = RemoteIdentity::Principal(PrincipalName::new(principal)?);
        request
            .extensions_mut()
            .insert(Remote::believed(caller, "192.168.0.1:1".to_owned()));
        anyhow::Ok(Box::pin(node.write(&node.admit(&request)?, change)).await?)
    };
    let job = NewImportJob {
        id: ImportJobId(node.env.entropy.draw()),
        keyring: name.keyring(),
        method: ImportMethod::ALL[0],
        lives: ImportLife::from_ms(600_000)?,
        set: keys.set(),
        wrapped: wrap(&[0; 32])?.wrapped,
        public: Box::new([0]),
        protection: Protection::Software,
        later: Later::default(),
    };
    let (id, material) = (place.id, Box::new(wrap(&bytes)?));
    let target = match what {
        Import::Loan(until) => {
            let fingerprint = keys.fingerprint(place, &material)?;
            let loan = Loan {
                fingerprint,
                until,
                ..Loan::default()
            };
            ImportTarget::Loan { name, id, loan }
        }
        Import::Version => ImportTarget::Version { name, id, version },
    };
    let import = Change::Import {
        job: job.id,
        target,
        material,
        digest: [0; 32],
    };
    write(Change::CreateImportJob(Box::new(job))).await?;
    write(import).await.map(drop)
}
