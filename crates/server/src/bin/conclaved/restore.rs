//! `conclaved restore` and `conclaved drill`.

use crate::network::NoNetwork;
use anyhow::{Context as _, Result, ensure};
use clap::Args;
use conclave_backup::{Archive, Identity, Report, Source, Trust, read_verifier_key};
use conclave_core::members::{Member, is_address};
use conclave_env::os::{OsClock, OsEntropy};
use conclave_env::{Clock as _, Env};
use conclave_hsm::SoftwareHsm;
use conclave_raft::Agreement;
use conclave_server::Node;
use conclave_server::config::{Config, JoinFile};
use conclave_server::limits::DEADLINE_MAX;
use conclave_server::restore::{Origin, Restore, RestoreError};
use conclave_storage::RocksStorage;
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::time::Instant;

/// A restore works in this directory below the data directory, and then moves the databases out. The join file comes last.
const DRAFT: &str = "restoring";

#[derive(Args)]
pub(crate) struct OriginArgs {
    /// A backup file, or a repository (a directory or `s3://BUCKET/PREFIX`). From a repository, the command reads the newest backup
    /// and the later audit records.
    #[arg(long, value_name = "PLACE", required_unless_present = "survivor")]
    file: Option<String>,
    /// Instead of a backup: the data directory of a stopped node, such as a learner, whose cluster is lost.
    #[arg(long, value_name = "DIR", conflicts_with = "file")]
    survivor: Option<PathBuf>,
    /// Leave out the survivor's last log entries if it does not know that they were committed. Use this if they contradict a checkpoint.
    #[arg(long, conflicts_with = "file")]
    only_committed: bool,
    /// The cluster's verifier key, its succession, or the record of its ceremony. Do not take it from where the backup is.
    #[arg(long, value_name = "KEY", value_parser = read_verifier_key)]
    verifier_key: String,
    /// The age identity that opens an encrypted backup.
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// The newest signed checkpoint that anybody has kept, such as the output of `conclave audit root`. Can be repeated.
    #[arg(long, value_name = "FILE")]
    checkpoint: Vec<PathBuf>,
    /// Later audit records: the output of `conclave audit tail --output json`, or a newer backup. Can be repeated, the oldest first.
    #[arg(long, value_name = "PLACE")]
    records: Vec<String>,
    /// The archive of the audit log. The command takes only the records that are newer than the backup and `--records`.
    #[arg(long, value_name = "PLACE")]
    archive: Option<String>,
    /// Go back to just before this audit record, for example a mistake. The later records stay in the audit log, but their changes
    /// are not made, not even revocations. The report lists them.
    #[arg(long, value_name = "RECORD")]
    until: Option<u64>,
    /// Write the whole report into this file, also if the restore is refused. The printed report shortens long lists.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// The same as JSON.
    #[arg(long, value_name = "FILE")]
    report_json: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    origin: OriginArgs,
    /// The name of the new node.
    #[arg(long)]
    name: String,
    /// The new node's address for clients.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    api: String,
    /// The new node's address for the other nodes.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    peer: String,
    /// Restore although keys are lost or records may be missing. Try without this option first, and read the report.
    #[arg(long)]
    accept_loss: bool,
    /// Also take records that no checkpoint signs. Whoever could change them can add rules and destroy keys.
    #[arg(long)]
    trust_records: bool,
}

fn address(text: &str) -> Result<String, &'static str> {
    is_address(text)
        .then(|| text.to_owned())
        .ok_or("write HOST:PORT")
}

impl OriginArgs {
    fn open(&self, first: Member) -> Result<Restore> {
        let (mut trust, identity) = (
            Trust::new(&self.verifier_key)?,
            Identity::read(self.identity.as_deref())?,
        );
        let find = |place| Source::find(place, identity.clone(), &trust);
        let (mut records, mut sources) = (Vec::new(), Vec::new());
        let origin = if let Some(dir) = &self.survivor {
            ensure!(
                dir.join("state").is_dir(),
                "{} is not the data directory of a node",
                dir.display()
            );
            Origin::Survivor {
                storage: Box::new(RocksStorage::new(dir)),
                only_committed: self.only_committed,
            }
        } else {
            let file = self.file.as_deref().unwrap_or_default();
            let source = Source::find_before(file, identity.clone(), &trust, self.until)?;
            tracing::info!(
                "reading {}",
                conclave_input::hide_arguments(&source.place())
            );
            sources.push(source.clone());
            Origin::Backup(source.pieces())
        };
        for place in &self.records {
            let source = find(place)?;
            records.push(source.pieces());
            sources.push(source);
        }
        let open = |place: &String| Archive::open(place, &self.verifier_key);
        let archive = self.archive.as_ref().map(open).transpose()?;
        trust.follow(
            &archive
                .as_ref()
                .map(Archive::succession)
                .unwrap_or_default(),
        );
        for path in &self.checkpoint {
            // A later key than the operator knows may have signed it.
            if trust.keys().is_succession() && trust.clone().read_checkpoint(path).is_err() {
                for source in &sources {
                    source.lead(&mut trust);
                }
            }
            trust.read_checkpoint(path)?;
        }
        Ok(Restore {
            origin,
            records,
            trust,
            sources,
            archive,
            now: OsClock.now(),
            cluster: None,
            first,
            until: self.until,
            accepts_loss: false,
            trusts_records: false,
        })
    }

    /// A report has names of keys and principals, so only the owner may read it.
    fn write_reports(&self, ended: &Result<(JoinFile, Report), RestoreError>) -> Result<()> {
        let report = ended
            .as_ref()
            .map_or_else(RestoreError::report, |(_, report)| Some(report));
        let Some(report) = report else { return Ok(()) };
        let write = |path: &PathBuf, text: String| {
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(path);
            let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
            written.with_context(|| format!("the report cannot be written to {}", path.display()))
        };
        self.report
            .iter()
            .try_for_each(|path| write(path, format!("{report:#}")))?;
        self.report_json
            .iter()
            .try_for_each(|path| write(path, format!("{:#}\n", report.json())))
    }
}

impl RestoreArgs {
    pub(crate) fn member(&self) -> Member {
        Member {
            name: self.name.clone(),
            api: self.api.clone(),
            peer: self.peer.clone(),
            ..Member::default()
        }
    }

    async fn fill(&self, config: &Config) -> Result<JoinFile> {
        let first = self.member();
        ensure!(
            first.is_well_formed(),
            "--name must be of a-z, 0-9, '-', '_' and '.', and not a number; --api and --peer must differ"
        );
        let restore = Restore {
            cluster: Some(config.cluster),
            accepts_loss: self.accept_loss,
            trusts_records: self.trust_records,
            ..self.origin.open(first)?
        };
        let (dir, draft) = (&config.data_dir, config.data_dir.join(DRAFT));
        let _lock = prepare(dir).with_context(|| format!("node.data_dir {}", dir.display()))?;
        let restored = restore
            .run(&RocksStorage::new(&draft), &OsEntropy::new())
            .await;
        let restored = self
            .origin
            .write_reports(&restored)
            .and_then(|()| Ok(restored?));
        let (place, report) = restored.inspect_err(|_| drop(fs::remove_dir_all(&draft)))?;
        for entry in fs::read_dir(&draft)?.collect::<io::Result<Vec<_>>>()? {
            fs::rename(entry.path(), dir.join(entry.file_name()))?;
        }
        File::open(dir)?.sync_all()?;
        place.save_in(dir)?;
        fs::remove_dir(draft)?;
        drop(write!(io::stderr(), "{report}"));
        Ok(place)
    }
}

pub(crate) async fn restore(args: &RestoreArgs, config: Config) -> Result<()> {
    let JoinFile {
        incarnation,
        node,
        members,
        ..
    } = args.fill(&config).await.context("nothing was restored")?;
    tracing::info!(
        "restored: make sure that no node of the old cluster serves any more, and go on with the manual (Disaster recovery)"
    );
    if !config.may_be_alone {
        tracing::warn!(
            "this node uses no key until a second member has joined: set cluster.may_be_alone = true to serve earlier"
        );
    }
    let finished = crate::join::ask_for_certificate(&Config {
        incarnation,
        node,
        members,
        ..config
    })
    .await;
    finished.context("the data directory is restored, but a later step failed: mend it, and run `conclaved certificate-request`")
}

/// Locks an empty directory. Removes what an interrupted restore has left in it.
fn prepare(dir: &Path) -> Result<File> {
    fs::create_dir_all(dir)?;
    let lock = File::open(dir)?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive)
        .context("another restore is using it")?;
    let is_interrupted = dir.join(DRAFT).exists();
    let left = if is_interrupted {
        &["log", "state", DRAFT][..]
    } else {
        &[]
    };
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        ensure!(
            left.iter()
                .chain(&["lost+found", "member.new"])
                .any(|it| name == *it),
            "it is not empty, and a restore overwrites nothing: name a new directory"
        );
    }
    // A draft with its own database does not explain another one beside it.
    let is_twice = |it: &&str| dir.join(it).exists() && dir.join(DRAFT).join(it).exists();
    ensure!(
        !left.iter().any(is_twice),
        "it has the data of a node: name a new directory"
    );
    left.iter()
        .map(|it| dir.join(it))
        .filter(|it| it.exists())
        .try_for_each(fs::remove_dir_all)?;
    Ok(lock)
}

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
    let env = Env {
        clock: Arc::new(OsClock),
        hsm: Arc::new(SoftwareHsm::new(entropy.clone())),
        entropy,
        network: Arc::new(NoNetwork),
        storage,
        archive: None,
    };
    let node = Node::start(env, Config::parse_with(&text, dir.path(), Some(place))?).await?;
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
            "WARNING: a restore from only these files would be refused: see the manual (Disaster recovery)"
        )?;
    }
    Ok(())
}
