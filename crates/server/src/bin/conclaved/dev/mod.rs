//! `conclaved dev`: a cluster in one process, for development. It has real TLS, Raft and RocksDB, but keeps all secrets in one directory.

mod clients;
mod files;
mod manifest;
mod people;
mod ports;
mod regions;

use crate::hsm;
use crate::running::{Running, told_to_stop};
use anyhow::{Result, ensure};
use clap::Args;
use conclave_core::limits::DESTRUCTION_WAIT_MS;
use conclave_server::Config;
use conclave_storage::RocksStorage;
use files::Files;
use futures::future::{select_all, try_join_all};
use manifest::Seed;
use std::fmt::Write as _;
use std::future::ready;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;
use tonic::Status;

pub(crate) const HELP: &str = "\
Examples:
  conclaved dev                     one node; everything is gone when it stops
  conclaved dev --data ~/conclave   keeps the keys for the next start
  conclaved dev --nodes 3 --port 0  for tests: three nodes on free ports
  conclaved dev --regions 2         a home and two regions, which use the keys of `demo`
  conclaved dev --regions 1 --pair  two sites that can exchange their roles
  conclaved dev --apply keys.toml   with the keys and rules of your application
  conclaved dev --vault --aws       with variables for the clients of Vault and AWS KMS, and for curl

The output is a shell script. Its last line begins with \"# Ready\".";

const FIRST_KEYRING: &str = "demo";
const FIRST_KEY: &str = "demo/first";
/// From the ports of one cluster to those of the next.
const REGION_PORTS_APART: u16 = 10;

#[derive(Args, Default)]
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
    /// Pairs home, under the name main, with region1, so that `conclave region switch-over region1` works.
    #[arg(long)]
    pair: bool,
    /// Make the keys, aliases and rules in this file, as `conclave apply` does. `require` rules are left out.
    #[arg(long, value_name = "FILE")]
    apply: Option<PathBuf>,
    /// A new cluster destroys a key so long after the request, whatever the request says, for example 2s [default: as requested, a day or more].
    #[arg(long, value_name = "TIME", value_parser = destruction_wait)]
    destruction_wait: Option<Duration>,
    /// Also print the address and a token for Vault's clients. The token is an API key of `admin`, and serves curl too.
    #[arg(long)]
    vault: bool,
    /// Also print the address and an access key for the clients of AWS KMS. They replace the AWS credentials of your shell.
    #[arg(long)]
    aws: bool,
    /// What the nodes log, for example info.
    #[arg(long, value_name = "LEVEL", default_value = "error")]
    pub(crate) log: String,
}

fn nodes(text: &str) -> Result<u16, &'static str> {
    let count = text.parse().ok().filter(|it| [1, 3, 5].contains(it));
    count.ok_or("write 1, 3 or 5")
}

fn destruction_wait(text: &str) -> Result<Duration, &'static str> {
    let units = [
        ("ms", 1),
        ("s", 1_000),
        ("m", 60_000),
        ("h", 3_600_000),
        ("d", 86_400_000),
    ];
    let wait_ms = units.into_iter().find_map(|(unit, unit_ms)| {
        let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
        number.checked_mul(unit_ms)
    });
    let wait_ms = wait_ms.filter(|it| it <= DESTRUCTION_WAIT_MS.end());
    wait_ms
        .map(Duration::from_millis)
        .ok_or("write at most 90 days, with a unit: 500ms, 2s, 5m, 1h or 1d")
}

/// Returns the directory, because the tasks that watch its certificates end only with the runtime.
pub(crate) async fn run(args: &DevArgs) -> Result<impl Sized> {
    ensure!(
        !args.pair || args.regions > 0,
        "a pair needs a region: add --regions 1"
    );
    let stop = told_to_stop()?;
    let seed = args.apply.as_deref().map(Seed::read).transpose()?;
    let files = Files::open(args)?;
    let regions: Vec<_> = (1..=args.regions)
        .map(|it| open_region(&files, args, it))
        .collect::<Result<_>>()?;
    let clusters = || regions.iter().map(|(_, it)| it).chain([&files]);
    let configs = clusters().flat_map(|it| it.configs.clone());
    let nodes = try_join_all(configs.map(|it| start(it, args.destruction_wait))).await?;
    let serve = async {
        if let Some(wait) = args.destruction_wait {
            people::patiently(|| ready(check_destruction_wait(&nodes, wait))).await?;
        }
        people::patiently(|| people::set_up(&files)).await?;
        let linked = regions.iter().map(async |(name, region)| {
            people::patiently(|| people::unseal_all(region)).await?;
            people::patiently(|| regions::link(&files, name, region)).await?;
            files.add_profiles(name, region)
        });
        try_join_all(linked).await?;
        let warnings = match &seed {
            Some(seed) => seed.apply(&files).await?,
            None => Vec::new(),
        };
        let keyrings = seed.iter().flat_map(Seed::keyrings);
        let for_clients = clients::exports(&files, args, keyrings.collect()).await?;
        if let Some((name, region)) = regions.first().filter(|_| args.pair) {
            people::patiently(|| regions::pair(&files, region)).await?;
            people::patiently(|| regions::link(&files, name, region)).await?;
        }
        io::stdout().write_all(greeting(&files, args, &for_clients, &warnings)?.as_bytes())?;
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
    ended.map(|()| files)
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
        ..DevArgs::default()
    };
    Ok((name, Files::open(&args)?))
}

async fn start(mut config: Config, destruction_wait: Option<Duration>) -> Result<Running> {
    config.destruction_wait = destruction_wait;
    let storage = RocksStorage::new(&config.data_dir);
    if conclave_raft::identity(&storage)?.is_none() {
        conclave_raft::format(&storage, config.cluster, config.node).await?;
    }
    Running::start(hsm::keystore(hsm::in_process()), config).await
}

/// A cluster takes the wait only before its ceremony. Fails as unavailable while a new cluster has not taken it yet.
fn check_destruction_wait(nodes: &[Running], wanted: Duration) -> Result<()> {
    for running in nodes {
        let replica = running.node.context().replica.any();
        let found = replica.map(|it| {
            it.with_state(|state| (state.keys().short_wait_ms(), state.custody().is_some()))
        });
        let Some((wait_ms, _)) = found.filter(|(ms, is_set_up)| ms.is_some() || *is_set_up) else {
            return Err(Status::unavailable("a node has not taken --destruction-wait").into());
        };
        ensure!(
            wait_ms.map(Duration::from_millis) == Some(wanted),
            "a cluster keeps the wait of its first start: leave out --destruction-wait, or name a new directory"
        );
    }
    Ok(())
}

fn greeting(
    files: &Files,
    args: &DevArgs,
    for_clients: &str,
    warnings: &[String],
) -> Result<String> {
    let mut text = "\
# FOR DEVELOPMENT ONLY. No HSM protects these keys, and all shares of the root key lie in one directory.
#
# In another shell, paste these lines:

"
    .to_owned();
    let (exports, file) = files.write_exports(for_clients)?;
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
    let hint = (!args.vault && !args.aws).then_some(
        "For curl, and for the clients of Vault and AWS KMS, start with --vault or --aws.",
    );
    let mut comments = String::new();
    for comment in warnings.iter().map(String::as_str).chain(hint) {
        writeln!(comments, "# {comment}\n#")?;
    }
    write!(
        text,
        "{exports}
# or run:  . {file}
#
# You are `admin`, and may do everything with keys. With `--profile app` you may use the keys of `demo`.
# To unseal, you need a custodian: `--profile alice`, `bob` or `carol`. Try:
#
#   conclave status
#   echo hello | conclave encrypt {FIRST_KEY} | conclave decrypt
#   conclave audit list --limit 3
#
{regions}{comments}# Ready. Stop with Ctrl-C. {fate}.
"
    )?;
    Ok(text)
}
