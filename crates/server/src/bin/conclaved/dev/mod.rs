//! `conclaved dev`: a cluster in one process, for development. It has real TLS, Raft and RocksDB, but keeps all secrets in one directory.

mod files;
mod people;
mod ports;
mod regions;

use crate::running::{Running, told_to_stop};
use anyhow::Result;
use clap::Args;
use conclave_env::os::OsEntropy;
use conclave_hsm::SoftwareHsm;
use conclave_server::Config;
use conclave_storage::RocksStorage;
use files::Files;
use futures::future::{select_all, try_join_all};
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) const HELP: &str = "\
Examples:
  conclaved dev                     one node; everything is gone when it stops
  conclaved dev --data ~/conclave   keeps the keys for the next start
  conclaved dev --nodes 3 --port 0  for tests: three nodes on free ports
  conclaved dev --regions 2         a home and two regions, which use the keys of `demo`

The output is a shell script. Its last line begins with \"# Ready\".";

const FIRST_KEYRING: &str = "demo";
const FIRST_KEY: &str = "demo/first";
/// From the ports of one cluster to those of the next.
const REGION_PORTS_APART: u16 = 10;

#[derive(Args)]
pub(crate) struct DevArgs {
    /// Keep everything in this directory, and use what is there already [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// How many nodes a new cluster has: 1, 3 or 5 [default: 1].
    #[arg(long, value_name = "COUNT", value_parser = nodes)]
    nodes: Option<u16>,
    /// The API port of a new cluster's first node. Peers, logins, metrics, KMIP and the console use the ports 100 to 500 above it.
    /// 0 chooses free ports [default: 7101].
    #[arg(long, value_parser = clap::value_parser!(u16).range(..=65_000))]
    port: Option<u16>,
    /// Also runs this many regions: region1, region2, and so on. Each has its ports 10 above those of the cluster before it.
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=3))]
    regions: u16,
    /// What the nodes log, for example info.
    #[arg(long, value_name = "LEVEL", default_value = "error")]
    pub(crate) log: String,
}

fn nodes(text: &str) -> Result<u16, &'static str> {
    let count = text.parse().ok().filter(|it| [1, 3, 5].contains(it));
    count.ok_or("write 1, 3 or 5")
}

pub(crate) async fn run(args: &DevArgs) -> Result<()> {
    let stop = told_to_stop()?;
    let files = Files::open(args)?;
    let regions: Vec<_> = (1..=args.regions)
        .map(|it| open_region(&files, args, it))
        .collect::<Result<_>>()?;
    let clusters = || regions.iter().map(|(_, it)| it).chain([&files]);
    let nodes = try_join_all(clusters().flat_map(|it| it.configs.clone()).map(start)).await?;
    let serve = async {
        people::patiently(|| people::set_up(&files)).await?;
        let linked = regions.iter().map(async |(name, region)| {
            people::patiently(|| people::unseal_all(region)).await?;
            people::patiently(|| regions::link(&files, name, region)).await?;
            files.add_profiles(name, region)
        });
        try_join_all(linked).await?;
        io::stdout().write_all(greeting(&files, args)?.as_bytes())?;
        let dismissed = nodes.iter().map(|it| Box::pin(it.node.dismissed()));
        anyhow::bail!(select_all(dismissed).await.0)
    };
    let ended = tokio::select! {
        biased;
        () = stop => Ok(()),
        ended = serve => ended,
    };
    // One after the other, so that the leader has somebody to hand over to.
    for node in nodes {
        node.shutdown().await;
    }
    ended
}

/// A region has its own directory inside that of home.
fn open_region(home: &Files, args: &DevArgs, number: u16) -> Result<(String, Files)> {
    let (name, port) = (
        format!("region{number}"),
        args.port.unwrap_or(ports::PORT_DEFAULT),
    );
    let is_new = !home.path(&name).exists();
    let args = DevArgs {
        data: Some(home.path(&name)),
        nodes: args.nodes,
        port: is_new.then_some(if port == 0 {
            0
        } else {
            port + number * REGION_PORTS_APART
        }),
        regions: 0,
        log: String::new(),
    };
    Ok((name, Files::open(&args)?))
}

async fn start(config: Config) -> Result<Running> {
    let storage = RocksStorage::new(&config.data_dir);
    if conclave_raft::identity(&storage)?.is_none() {
        conclave_raft::format(&storage, config.cluster, config.node).await?;
    }
    let hsm = Arc::new(SoftwareHsm::new(Arc::new(OsEntropy::new())));
    Running::start(hsm, config).await
}

fn greeting(files: &Files, args: &DevArgs) -> Result<String> {
    let mut text = "\
# FOR DEVELOPMENT ONLY. No HSM protects these keys, and all shares of the root key lie in one directory.
#
# In another shell, paste these lines:

"
    .to_owned();
    let (exports, file) = files.write_exports()?;
    let fate = if args.data.is_some() {
        "The keys stay in their directory"
    } else {
        "This deletes all keys"
    };
    let regions = if args.regions == 0 {
        ""
    } else {
        "# `--profile region1` is `app` in the first region, and `--profile region1-admin` is the region's own admin. Try:
#
#   echo hello | conclave encrypt demo/first | conclave --profile region1 decrypt
#   conclave region status
#
"
    };
    write!(
        text,
        "{exports}
# or run:  . {file}
#
# You are `admin`, and may do everything with keys. With `--profile app` you may only use the keys of `demo`.
# To unseal, you need a custodian: `--profile alice`, `bob` or `carol`. Try:
#
#   conclave status
#   echo hello | conclave encrypt {FIRST_KEY} | conclave decrypt
#   conclave audit list --limit 3
#
{regions}# Ready. Stop with Ctrl-C. {fate}.
"
    )?;
    Ok(text)
}
