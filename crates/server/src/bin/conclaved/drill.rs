//! `conclaved drill`.

use crate::hsm;
use crate::network::NoNetwork;
use crate::restore::OriginArgs;
use anyhow::{Result, ensure};
use conclave_core::members::Member;
use conclave_env::Env;
use conclave_env::os::{OsClock, OsEntropy};
use conclave_raft::Agreement;
use conclave_server::Node;
use conclave_server::config::Config;
use conclave_server::limits::DEADLINE_MAX;
use conclave_server::restore::Restore;
use conclave_storage::RocksStorage;
use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use tokio::time::Instant;

/// The node has a real disk, but no network and no HSM. So it cannot meet the real cluster or its clients.
pub(crate) async fn drill(args: &OriginArgs) -> Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("conclave-drill-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let (storage, entropy) = (
        Arc::new(RocksStorage::new(dir.path())),
        Arc::new(OsEntropy::new()),
    );
    let first = Member {
        name: "drill".to_owned(),
        api: "drill:1".to_owned(),
        peer: "drill:2".to_owned(),
        ..Member::default()
    };
    let restore = Restore {
        accepts_loss: true,
        trusts_records: true,
        ..args.open(first)?
    };
    let restored = restore.run(&*storage, &*entropy).await;
    args.write_reports(&restored)?;
    let (place, report) = restored?;

    let text = format!(
        "cluster = {{ id = '{}', may_be_alone = true }}\nnode.data_dir = ''\nhsm.kind = 'software'\ntls = {{ ca = '', cert = '', key = '' }}",
        place.cluster
    );
    let keystore = hsm::keystore(hsm::in_process());
    let env = Env {
        commit_path: conclave_env::TaskGroup::default(),
        clock: Arc::new(OsClock),
        hsm: keystore.hsm_control(),
        entropy,
        network: Arc::new(NoNetwork),
        storage,
        archive: None,
    };
    let node = Node::start(
        env,
        keystore,
        Config::parse_with(&text, dir.path(), Some(place))?,
    )
    .await?;
    // For this, the node must lead, and commit an entry.
    let agreement = node
        .context()
        .replica
        .get()?
        .agreed(Instant::now() + DEADLINE_MAX)
        .await;
    node.shutdown().await;
    ensure!(
        agreement == Agreement::Confirmed,
        "the restored node commits nothing: {agreement:?}"
    );
    write!(io::stdout(), "{report}")?;
    if report.has_unsigned_records() || report.has_loss() {
        writeln!(
            io::stdout(),
            "WARNING: a restore from only these files would be refused: see the manual (Restore by hand)"
        )?;
    }
    Ok(())
}
