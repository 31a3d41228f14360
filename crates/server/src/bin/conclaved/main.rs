//! `conclaved`: a node. Parses the command line, builds the real environment, and runs until it is told to stop.

mod check;
mod condition;
mod dev;
mod drill;
mod enrol;
mod hsm;
mod join;
mod log;
mod network;
mod probes;
mod reload;
mod restore;
mod running;
mod setup;
mod survivor;
mod template;

use anyhow::Context as _;
use clap::{CommandFactory as _, Parser, Subcommand};
use conclave_env::os::harden_process;
use conclave_pki::Signer;
use conclave_server::config::{Config, JoinFile, LogFormat, TlsKey};
use conclave_server::{ConfigError, Host as _};
use conclave_storage::RocksStorage;
use conclave_tls::{CertificateKey, TlsError, server_name};
use running::{Running, told_to_stop};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// A node allocates for hundreds of uses, and then frees all of this at once. glibc's allocator is slow at that
/// (docs/internals/benchmarks.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A node of a Conclave cluster.
///
/// Runs until SIGTERM or SIGINT, then stops in order within 10 seconds. SIGHUP reloads the configuration file, which is
/// described in the manual (Configuration). The exit code is 2 for a wrong configuration, 3 if the HSM
/// refuses the PIN, and 1 for any other failure.
#[derive(Parser)]
#[command(name = "conclaved", version = conclave_crypto::version(), after_help = EXAMPLES)]
struct Arguments {
    /// The node's configuration file (TOML).
    #[arg(long, value_name = "FILE", global = true, required = false)]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Task>,
}

const EXAMPLES: &str = "\
Examples:
  conclaved dev                         a cluster for development, ready at once
  conclaved enrol --config node.toml kms1.invitation
                                        prepare a node of a planned cluster
  conclaved format --config node.toml   prepare the data directory, once in a node's life
  conclaved join --config node.toml --file node4.join > node.csr
                                        the same for a node that joins a running cluster
  conclaved check --config node.toml    see whether configuration, certificates and HSM are right
  conclaved check --hsm-contract --config node.toml
                                        see whether the HSM keeps its keys in
  conclaved --config node.toml          run the node
  conclaved certificate-request --config node.toml > node.csr
                                        ask for a certificate whose key is in the HSM";

#[derive(Subcommand)]
enum Task {
    /// Run a cluster for development: one process, no HSM, unsealed and ready at once. Needs no configuration.
    #[command(after_help = dev::HELP)]
    Dev(dev::DevArgs),
    /// Prepare a node from its invitation: write the configuration, check the HSM, make the node's key, and format the data directory.
    ///
    /// `conclave cluster plan` and `conclave authority invite` write invitations. A configuration that exists stays as it is. Then
    /// run the node: it waits until the authority brings its certificate. The command can be repeated. With the first invitation of
    /// `conclave backup restore`, it also restores the backup.
    #[command(alias = "enroll")]
    Enrol(enrol::EnrolArgs),
    /// Prepare an empty data directory for this node, once in its life.
    ///
    /// A node that lost its data directory must not be formatted again: leave it off, and see "A
    /// node is lost" in the manual (Incidents).
    Format,
    /// Prepare an empty data directory for a node that joins a running cluster.
    ///
    /// The configuration must have neither node.id nor cluster.members. If tls.key is "hsm:LABEL", the command also makes the
    /// node's key in the HSM, and prints a certificate request for your authority.
    Join {
        /// The join file that `conclave cluster add` or `conclave cluster replace` wrote, or - for the standard input.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
    },
    /// Make the first node of a new incarnation of a lost cluster. The other nodes then join it.
    ///
    /// The data directory must be empty, and the configuration must have neither node.id nor cluster.members. Like `join`, the
    /// command prints a certificate request if tls.key is "hsm:LABEL". The manual (Restore by hand) has all steps.
    Restore(restore::RestoreArgs),
    /// Restore into a temporary directory, start a node there, and delete it again. Needs no configuration.
    Drill(restore::OriginArgs),
    /// Check the configuration, the certificates, the data directory and the HSM, and start nothing.
    ///
    /// Rehearses a ceremony, an unseal and each algorithm with throwaway keys, and prints what the HSM gives you. If this passes, a
    /// ceremony passes. The node may run meanwhile.
    Check(check::CheckArgs),
    /// Print a certificate request for this node, whose private key is in the HSM.
    ///
    /// tls.key names the key: "hsm:LABEL". If the HSM has no key with this label, the command makes a key that can never leave
    /// the HSM. Ask your authority for a certificate for this request, and save the certificate in the file that tls.cert names.
    CertificateRequest {
        /// One more DNS name or IP address, such as that of a load balancer. Repeat the option for several.
        #[arg(long = "name", value_name = "HOST")]
        names: Vec<String>,
    },
    /// Write the manual pages of this program into a directory.
    Manual {
        /// Where to write them.
        dir: PathBuf,
    },
}

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse_from(conclave_input::arguments(&[])) {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() => conclave_input::exit_with_usage(&error),
        Err(help) => help.exit(),
    };
    let hardened = harden_process();
    match &arguments.command {
        Some(Task::Drill(args)) => return complete(drill::drill(args)),
        Some(Task::Manual { dir }) => return complete(async { write_manual(dir) }),
        Some(Task::Dev(_)) if arguments.config.is_some() => {
            return fail(2, "`dev` writes its own configuration: leave out --config");
        }
        Some(Task::Dev(args)) => {
            return match log::start(&args.log, LogFormat::Text, false) {
                Ok(()) => complete(dev::run(args)),
                Err(error) => fail(2, &format!("--log is wrong: {error}")),
            };
        }
        _ => {}
    }
    let Some(path) = arguments.config else {
        return fail(
            2,
            "--config FILE is needed: see `conclaved --help`, or try `conclaved dev`",
        );
    };
    if let Some(Task::Enrol(args)) = &arguments.command {
        drop(log::start("warn", LogFormat::Text, false));
        return complete(enrol::enrol(args, &path));
    }
    let loaded = match &arguments.command {
        Some(Task::Join { file }) => {
            JoinFile::load(file).and_then(|it| Config::load_with(&path, Some(it)))
        }
        Some(Task::Restore(args)) => Config::load_to_restore(&path, args.member()),
        _ => Config::load(&path),
    };
    let config = match loaded {
        Ok(config) => config,
        Err(error) => return fail(2, &error.to_string()),
    };
    let is_check = matches!(arguments.command, Some(Task::Check(_)));
    if let Err(rule) = log::start(&config.log.level, config.log.format, is_check) {
        let field = "log.level";
        return fail(2, &ConfigError::Value { path, field, rule }.to_string());
    }
    for (measure, error) in hardened.failures {
        tracing::warn!(
            measure,
            error,
            "one protection of the process could not be switched on"
        );
    }
    complete(async {
        match arguments.command {
            None => run(config).await,
            Some(Task::Restore(args)) => restore::restore(&args, config).await,
            Some(Task::Drill(_) | Task::Dev(_) | Task::Enrol(_) | Task::Manual { .. }) => {
                unreachable!("these need no configuration, and have ended")
            }
            Some(Task::Format) => format(&config).await,
            Some(Task::Join { .. }) => join::join(&config).await,
            Some(Task::Check(args)) => check::check(&args, &config).await,
            Some(Task::CertificateRequest { names }) => request_certificate(&config, &names).await,
        }
    })
}

const STALL_NOTICED_WITHIN: std::time::Duration = std::time::Duration::from_millis(250);

/// What the task returns outlives all other tasks.
fn complete<T>(task: impl Future<Output = anyhow::Result<T>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return fail(1, &format!("the runtime does not start: {error}")),
    };
    // A worker that waits for a stalled disk may be the one that watches all sockets and timers. A new task makes another worker do so.
    let handle = runtime.handle().clone();
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(STALL_NOTICED_WITHIN);
            handle.spawn(async {});
        }
    });
    match runtime.block_on(task) {
        Ok(_kept) => {
            drop(runtime);
            ExitCode::SUCCESS
        }
        Err(error) if hsm::is_of_pin(&error) => fail(3, &format!("{error:#}")),
        Err(error) => fail(1, &format!("{error:#}")),
    }
}

fn fail(code: u8, why: &str) -> ExitCode {
    let why = conclave_input::hide_arguments(why);
    // There is nowhere left to say that standard error is closed.
    drop(writeln!(std::io::stderr(), "conclaved: {why}"));
    ExitCode::from(code)
}

fn write_manual(dir: &Path) -> anyhow::Result<()> {
    let mut program = Arguments::command().disable_help_subcommand(true);
    program.build();
    let failed = || {
        format!(
            "cannot write into {}: check the path and its permissions",
            dir.display()
        )
    };
    std::fs::create_dir_all(dir).with_context(failed)?;
    for command in program.get_subcommands().chain([&program]) {
        let written = clap_mangen::Man::new(command.clone())
            .section("8")
            .generate_to(dir);
        written.with_context(failed)?;
    }
    Ok(())
}

async fn run(config: Config) -> anyhow::Result<()> {
    let mut stop = std::pin::pin!(told_to_stop()?);
    let mut hang_up = signal(SignalKind::hangup())?;
    // First, because the data directory explains why the certificates of the first release are refused.
    conclave_raft::check_format(&RocksStorage::new(&config.data_dir), config.level)?;
    let keystore = tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            keystore = hsm::open_for_node(&config) => keystore?,
    };
    let hsm = keystore.hsm_control();
    tokio::select! {
        biased;
        () = &mut stop => return Ok(()),
        waited = enrol::wait_for_authority(&hsm, &config) => waited?,
    }
    if config.web.is_some() && matches!(config.tls.key, TlsKey::File(_)) {
        tracing::warn!(
            "tls.key is a file, and this node has a web port: a thief with this file can log in and use keys. Keep the key in the \
             HSM (manual: Set up a cluster)"
        );
    }
    let running = Running::start(keystore, config).await?;
    let reloads = async {
        while hang_up.recv().await.is_some() {
            // A refusal is in the log.
            if let Ok(changed) = running.reloader.reload().await {
                running.node.context().record_reload(None, &changed).await;
            }
        }
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = reloads => {}
        never = condition::report(running.node.context()) => match never {},
        why = running.node.dismissed() => tracing::warn!("{why}"),
    }
    running.shutdown().await;
    Ok(())
}

async fn format(config: &Config) -> anyhow::Result<()> {
    anyhow::ensure!(
        !config.joins,
        "only the first nodes of a cluster are formatted: use `conclaved join` for this node"
    );
    let storage = RocksStorage::new(&config.data_dir);
    conclave_raft::check_format(&storage, config.level)?;
    // Without its log, a member has forgotten its vote and what it has acknowledged.
    anyhow::ensure!(
        !config.data_dir.join("state").exists() || conclave_raft::identity(&storage)?.is_some(),
        "{} has a state, but its log is gone: treat this node as lost (manual: Incidents)",
        config.data_dir.display()
    );
    conclave_raft::format(&storage, config.cluster, config.node).await?;
    tracing::info!(node = %config.node, data_dir = %config.data_dir.display(), "formatted");
    Ok(())
}

async fn request_certificate(config: &Config, names: &[String]) -> anyhow::Result<()> {
    let TlsKey::Hsm(label) = &config.tls.key else {
        anyhow::bail!(
            "tls.key is a file: write \"hsm:LABEL\" for a key in the HSM, or use openssl for a key file"
        );
    };
    let hsm = hsm::open(config).await?;
    let key = match CertificateKey::find(hsm.clone(), label).await {
        Err(TlsError::KeyMissing { .. }) => {
            let key = CertificateKey::make(hsm, label).await?;
            tracing::info!(label, "made a new key in the HSM");
            key
        }
        found => {
            let key = found?;
            tracing::warn!(
                label,
                "the HSM already had a key with this label: if you did not make this key, write \
                 another label into tls.key, and run the command again"
            );
            key
        }
    };
    let member = config.this_member();
    let hosts =
        [&member.api, &member.peer].map(|it| server_name(it).map(|it| it.to_str().into_owned()));
    let mut hosts = hosts.into_iter().collect::<Result<Vec<_>, _>>()?;
    for name in names {
        let host = server_name(&format!("{name}:1"))
            .ok()
            .with_context(|| format!("--name {name:?} is no DNS name and no IP address"))?;
        hosts.push(host.to_str().into_owned());
    }
    let request = conclave_pki::certificate_request(
        &Signer::in_hsm(key),
        config.cluster,
        config.node,
        &hosts,
    )?;
    std::io::stdout().write_all(request.as_bytes())?;
    Ok(())
}
