//! `conclaved enrol`: prepares a node from its invitation. The node gets its certificate when it runs, and the authority calls it.

use crate::restore::{member_of, restore_as_planned};
use crate::survivor::{self, OldNode};
use crate::template::config_text;
use crate::{check, hsm, network};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::{Args, ValueEnum};
use conclave_env::{Audience, HsmControl, Network as _, RemoteIdentity};
use conclave_pki::{
    Certificate, Invitation, Invitee, NodeTerms, PkiError, Signer, Terms, bundle, files, pem,
    site_certificate,
};
use conclave_raft::RaftError;
use conclave_server::config::{Config, Console, JoinFile, ManagedFiles, TlsKey};
use conclave_server::limits::{PORT_FREE_PAUSE, PORT_FREE_TRIES};
use conclave_server::{CertificateStore, wait_for_certificate};
use conclave_storage::RocksStorage;
use conclave_tls::{CertificateKey, TlsError, TlsNetwork, server_name};
use std::io::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

#[derive(Args)]
pub(crate) struct EnrolArgs {
    /// The node's invitation, or - for the standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The data directory, if the command writes the configuration.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/conclave/data")]
    data_dir: PathBuf,
    /// The file with the PIN of the token, if the command writes the configuration. A relative path begins beside the configuration.
    #[arg(long, value_name = "FILE", default_value = "pin")]
    pin_file: PathBuf,
    /// Keep the node's TLS key in the data directory: for an HSM that signs slowly, or cannot hold the key.
    ///
    /// Anybody who can read that file can impersonate this node.
    #[arg(long)]
    tls_key_in_file: bool,
    /// Only print this part of the invitation. Those for backups are empty if this node has no schedule.
    #[arg(long, value_enum, value_name = "PART")]
    print: Option<Part>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    Config,
    /// The data directory of the old node that must make room on this machine.
    OldNode,
    BackupPlace,
    BackupOptions,
    BackupInvitation,
    /// The webhook or the program for notices. The address of a webhook is a secret
    Notify,
}

pub(crate) async fn enrol(args: &EnrolArgs, path: &Path) -> Result<()> {
    let invitation = Invitation::read(&args.file).map_err(explain)?;
    let Invitee::Node(own) = &invitation.terms.invitee else {
        bail!(
            "this invitation is for {}, and not for a node: its owner runs `conclave enrol`",
            invitation.terms.invitee.name()
        );
    };
    let old = OldNode::find(path, &invitation.terms, own)?;
    if old.is_some() {
        invitation.check_not_expired().map_err(explain)?;
    }
    let text = args.config_text(&invitation.terms, own, old.as_ref())?;
    if let Some(part) = args.print {
        return print(part, own, &text, old.as_ref());
    }
    let joining = join_file(&invitation.terms, own, &args.file)?;
    if let Some(old) = old {
        old.make_room(&text)?;
    }
    let is_new = !path.exists();
    let config = if is_new {
        Config::parse_with(&text, path, joining.clone())?
    } else {
        load(path, &invitation, joining.clone())?
    };
    ensure!(
        !args.tls_key_in_file || matches!(config.tls.key, TlsKey::File(_)),
        "{} exists, and keeps the TLS key in the HSM: write a file's name into its tls.key",
        path.display()
    );
    let (name, managed) = (&own.node.name, ManagedFiles::of(&config.data_dir));
    let request = Certificate::read(&managed.request())
        .ok()
        .filter(|it| it.is_signed_by(&invitation.certificate));
    if managed.cert().exists() {
        ensure!(
            request.is_some(),
            "{name} has a certificate already, and needs no invitation: renew it with `conclave authority renew`"
        );
        return say(&format!("{name} has its certificate already."));
    }
    invitation.check_not_expired().map_err(explain)?;
    if is_new {
        // The option may have the PIN itself, in place of a file's name.
        hsm::pkcs11_config(&config)?;
        files::replace(path, text).map_err(explain)?;
    }
    if (own.restore.as_ref()).is_some_and(|restore| restore.replaces.is_some()) {
        survivor::keep_console(&config)?;
    }
    make_console_certificate(&config, &managed)?;
    check::check_without_certificate(&config).await?;
    if let Some(source) = own.restore.as_ref().and_then(|it| it.source.as_ref())
        && !JoinFile::path_in(&config.data_dir).exists()
    {
        let restored = restore_as_planned(source, &invitation.terms.nodes, &config).await;
        restored.context("nothing was restored, and you can repeat this command")?;
    }
    let key = make_key(&config).await?;
    format(&config, joining).await?;
    if request.is_none_or(|it| it.public_key() != key) {
        files::replace(&managed.request(), invitation.request(&key)?.pem())?;
    }
    keep(&invitation, &managed)?;
    warn_of_other_machine(&own.node.addresses.api, name);
    say_prepared(&invitation, own, &key)
}

impl EnrolArgs {
    fn config_text(&self, terms: &Terms, own: &NodeTerms, old: Option<&OldNode>) -> Result<String> {
        let Some(old) = old else {
            return config_text(
                terms,
                own,
                &self.data_dir,
                &self.pin_file,
                self.tls_key_in_file,
            );
        };
        let is_in_file = self.tls_key_in_file || matches!(old.config.tls.key, TlsKey::File(_));
        old.pass_on(&config_text(
            terms,
            own,
            &old.new_dir,
            &self.pin_file,
            is_in_file,
        )?)
    }
}

fn print(part: Part, own: &NodeTerms, config: &str, old: Option<&OldNode>) -> Result<()> {
    let old_dir = old.map(|old| old.config.data_dir.display().to_string());
    let text = match (part, &own.backup) {
        (Part::Config, _) => config,
        (Part::OldNode, _) => &old_dir.unwrap_or_default(),
        (Part::BackupPlace, Some(backup)) => &backup.place,
        (Part::BackupInvitation, Some(backup)) => &backup.invitation,
        (Part::BackupOptions, Some(backup)) => &backup.options,
        (Part::Notify, Some(backup)) => backup.notify.as_ref().map_or("", |to| &to.0),
        (Part::BackupPlace | Part::BackupOptions | Part::BackupInvitation | Part::Notify, None) => {
            ""
        }
    };
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

fn say_prepared(invitation: &Invitation, own: &NodeTerms, key: &[u8]) -> Result<()> {
    let name = &own.node.name;
    let next = if own.restore.is_some() {
        "leave `conclave backup restore` running. It admits this node."
    } else {
        "the holder of the authority runs `conclave custody ceremony`, or later `conclave authority admit`, unless `conclave cluster add` or `replace` waits for this node."
    };
    say(&format!(
        "{name} is prepared. Once it runs, it waits for its certificate at {}.\nThe fingerprint of its authority is {}.\nThe \
         fingerprint of its key is {}: tell it to the custodians.\nWhat to do \
         next: {next}",
        own.node.addresses.api,
        invitation.authority_fingerprint(),
        conclave_pki::fingerprint(key)
    ))
}

/// `None` for one of the first nodes of a new cluster. `path` is for errors.
fn join_file(terms: &Terms, own: &NodeTerms, path: &Path) -> Result<Option<JoinFile>> {
    let Some(restore) = &own.restore else {
        let text = own.join_file.as_ref();
        return Ok(text.map(|it| JoinFile::parse(it, path)).transpose()?);
    };
    let known = terms.nodes.first().into_iter().chain([&own.node]);
    Ok(Some(JoinFile {
        cluster: terms.cluster,
        incarnation: restore.incarnation,
        is_upgraded: false,
        node: own.node.id,
        members: known.map(|it| (it.id, member_of(it))).collect(),
    }))
}

/// Returns at once if the node has its certificate.
pub(crate) async fn wait_for_authority(hsm: &HsmControl, config: &Config) -> Result<()> {
    let Some(managed) = config.managed_files() else {
        return Ok(());
    };
    let invitation = managed.invitation();
    if managed.is_waiting() {
        let network = match TlsNetwork::from_files(&managed.ca(), &invitation, &invitation) {
            Err(TlsError::Expired {
                path, not_after, ..
            }) if path == invitation => {
                bail!(
                    "this node's invitation expired at {not_after}: get a new one with `conclave authority invite`, and enrol again"
                )
            }
            network => Arc::new(network?),
        };
        network.require_post_quantum(config.tls.require_post_quantum.clone());
        let address = config.bound(&config.this_member().api);
        let incoming = network.listen(&address, Audience::Clients).await?;
        let (files, request) = (
            network::files(hsm, config).await?,
            Certificate::read(&managed.request())?,
        );
        tracing::info!(
            address,
            "this node waits for its certificate: the holder of the authority runs `conclave authority admit`"
        );
        wait_for_certificate(
            config.node,
            CertificateStore::before_first(network, managed.clone(), files, request),
            incoming,
        )
        .await?;
        wait_until_free(&address).await;
    }
    // An old certificate fits a key that has outlived the disk, and this node would have forgotten its votes.
    ensure!(
        !invitation.exists() || managed.was_visited(),
        "the authority has not admitted this data directory, so {} must not be used: remove this file. If the node has lost its disk, run \
         `conclave cluster replace`",
        managed.cert().display()
    );
    drop(std::fs::remove_file(invitation));
    Ok(())
}

/// The listener ends a moment after its server.
async fn wait_until_free(address: &str) {
    for _ in 0..PORT_FREE_TRIES {
        if conclave_tls::bind(address).await.is_ok() {
            return;
        }
        tokio::time::sleep(PORT_FREE_PAUSE).await;
    }
}

/// A configuration that exists stays as it is: its owner may have changed it.
fn load(path: &Path, invitation: &Invitation, joining: Option<JoinFile>) -> Result<Config> {
    let config = Config::load(path).or_else(|_| Config::load_with(path, joining))?;
    let Terms {
        cluster, invitee, ..
    } = &invitation.terms;
    ensure!(
        config.cluster == *cluster && RemoteIdentity::Node(config.node) == invitee.identity(),
        "this invitation is for {} of cluster {cluster}, but {} is that of node {} of cluster {}: use the invitation for this machine. \
         If this node has never served, you can delete this file and its data directory, and begin again",
        invitee.name(),
        path.display(),
        config.node,
        config.cluster
    );
    ensure!(
        config.tls.managed,
        "{} needs `managed = true` under [tls]",
        path.display()
    );
    Ok(config)
}

/// The node shows the invitation's certificate while it waits.
fn keep(invitation: &Invitation, managed: &ManagedFiles) -> Result<(), PkiError> {
    files::replace(&managed.ca(), bundle(&invitation.terms.authorities))?;
    let secret = Zeroizing::new(pem("PRIVATE KEY", invitation.secret()));
    let both = Zeroizing::new([&*secret, &*invitation.certificate.pem()].concat());
    files::replace(&managed.invitation(), both)
}

/// For a console that came with the invitation. The operator can put another certificate into these files.
fn make_console_certificate(config: &Config, managed: &ManagedFiles) -> Result<()> {
    let is_missing = |it: &&Console| it.cert == managed.console().0 && !it.cert.exists();
    let Some(console) = config.console.as_ref().filter(is_missing) else {
        return Ok(());
    };
    let (host, key) = (
        config.this_member().console_host(&console.domain),
        Signer::generate()?,
    );
    files::replace(&console.key, key.pem())?;
    files::replace(&console.cert, site_certificate(&host, &key)?.pem())?;
    say(&format!(
        "The console is at https://{host}:{}. Browsers must trust {}, or you replace it (manual: Console).",
        console.port(),
        console.cert.display()
    ))
}

/// Returns the public key.
async fn make_key(config: &Config) -> Result<Vec<u8>> {
    let key = match &config.tls.key {
        TlsKey::Hsm(label) => {
            let key = CertificateKey::make(hsm::open(config).await?, label).await;
            Signer::in_hsm(key.context("the HSM cannot make the node's key. If it never can, write a file's name into tls.key")?)
        }
        TlsKey::File(path) if path.exists() => Signer::read(path).map_err(explain)?,
        TlsKey::File(path) => {
            let key = Signer::generate()?;
            files::replace(path, key.pem())?;
            key
        }
    };
    Ok(key.public_key())
}

/// This is safe also after a lost disk: the new request differs from the old one, so the authority refuses it.
async fn format(config: &Config, joining: Option<JoinFile>) -> Result<()> {
    match conclave_raft::format(
        &RocksStorage::new(&config.data_dir),
        config.incarnation,
        config.node,
    )
    .await
    {
        Err(RaftError::AlreadyFormatted { node, cluster, .. })
            if (node, cluster) == (config.node, config.incarnation) => {}
        formatted => formatted?,
    }
    let saved = joining.map(|it| it.save_in(&config.data_dir)).transpose();
    saved
        .map(drop)
        .with_context(|| format!("{} cannot be written", config.data_dir.display()))
}

/// Only a warning, because the address may be translated, or may not be in the DNS yet.
fn warn_of_other_machine(address: &str, name: &str) {
    let host = server_name(address).map_or_default(|it| it.to_str().into_owned());
    if TcpListener::bind((host.as_str(), 0)).is_err() {
        tracing::warn!(
            "{host} is no address of this machine: check that this is the machine of {name}"
        );
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn explain(error: PkiError) -> anyhow::Error {
    anyhow!("{error}; {}", error.remedy())
}

fn say(text: &str) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{text}")?)
}
