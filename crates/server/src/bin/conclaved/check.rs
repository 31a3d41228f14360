//! `conclaved check`: rehearses what a node will ask of its HSM, and says what the device gives.

mod speed;

use crate::network::{self, NoNetwork};
use crate::running::env_on;
use crate::{hsm, setup};
use anyhow::{Context as _, bail, ensure};
use clap::{Args, ValueEnum};
use conclave_core::Protection;
use conclave_env::Hsm;
use conclave_hsm::{Escape, Model, Owner, Pkcs11Config, Pkcs11Hsm, Report};
use conclave_keystore::{KeystoreError, Rehearsal};
use conclave_server::config::{self, Config, Residency, TlsKey};
use conclave_storage::RocksStorage;
use serde::Serialize;
use speed::Speed;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

#[derive(Args)]
pub(crate) struct CheckArgs {
    /// Instead, try every way in which a thief on an unsealed node might take keys out of the HSM, and print the results.
    ///
    /// The exit code is 1 if a key came out: such an HSM cannot hold keys of protection HSM. The check leaves
    /// nothing in the HSM.
    #[arg(long, conflicts_with = "output")]
    hsm_contract: bool,
    /// The form of the report. It has no secret, so you can pass it on.
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

#[derive(Clone, Copy, ValueEnum)]
enum Output {
    Text,
    Json,
}

/// `None` stands for "not tried".
#[derive(Default, Serialize)]
struct Findings {
    works: bool,
    error: Option<String>,
    version: String,
    key_fingerprint: Option<String>,
    ceremony: Option<bool>,
    restart_without_custodians: Option<bool>,
    software_keys: Option<bool>,
    hsm_keys: Option<bool>,
    tls_key: Option<bool>,
    why_no_tls_key: Option<String>,
    /// `tls_key` only says what the device can do.
    tls_key_is_in_file: bool,
    algorithms: Vec<Trial>,
    speed: Speed,
    advice: Vec<String>,
    #[serde(flatten)]
    device: Option<Report>,
    /// Whether to make RSA keys, and to measure uses.
    #[serde(skip)]
    is_thorough: bool,
}

#[derive(Serialize)]
struct Trial {
    name: &'static str,
    protection: &'static str,
    works: bool,
    why: Option<String>,
}

pub(crate) async fn check(args: &CheckArgs, config: &Config) -> anyhow::Result<()> {
    let scratch = scratch_dir(config)?;
    if args.hsm_contract {
        return check_contract(config, scratch.path()).await;
    }
    let mut findings = Findings {
        version: conclave_crypto::version().to_string(),
        is_thorough: true,
        ..Findings::default()
    };
    let is_waiting = config.managed_files().is_some_and(|it| it.is_waiting());
    let rehearsed = rehearse((config, !is_waiting), scratch.path(), &mut findings).await;
    findings.advise(config);
    findings.works = rehearsed.is_ok();
    findings.error = rehearsed.as_ref().err().map(|error| format!("{error:#}"));
    let out = &mut io::stdout().lock();
    match args.output {
        Output::Text => findings.write(out)?,
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&findings)?)?,
    }
    rehearsed?;
    if is_waiting {
        tracing::info!(
            "configuration and HSM are right, and this node waits for its certificate: run it, and `conclave authority admit`"
        );
    } else if findings.hsm_keys == Some(false) {
        tracing::warn!(
            "configuration and certificates are right, but the HSM can hold no keys: create only keys of protection SOFTWARE"
        );
    } else {
        tracing::info!("configuration, certificates and HSM are right");
    }
    Ok(())
}

/// For a node that has no certificate yet. Prints only what is wrong, and so makes no RSA keys.
pub(crate) async fn check_without_certificate(config: &Config) -> anyhow::Result<()> {
    let mut findings = Findings::default();
    rehearse((config, false), scratch_dir(config)?.path(), &mut findings).await?;
    findings.advise(config);
    if findings.hsm_keys == Some(false) {
        tracing::warn!(
            "this HSM can hold no keys: create only keys of protection SOFTWARE. `conclaved check` says why"
        );
    }
    Ok(())
}

/// In a container, only the volume of the data directory may be writable.
fn scratch_dir(config: &Config) -> anyhow::Result<TempDir> {
    let places = config.data_dir.ancestors().take(2);
    let scratch = places.fold(tempfile::tempdir(), |made, it| {
        made.or_else(|_| tempfile::tempdir_in(it))
    });
    scratch.context("no temporary directory can be made: check TMPDIR")
}

/// A configuration, and whether its node has a certificate.
type Subject<'a> = (&'a Config, bool);

/// Opens the token under another name than the node's, so that the node may run meanwhile. `None` without PKCS#11.
async fn open(config: &Config, scratch: &Path) -> anyhow::Result<Option<Arc<Pkcs11Hsm>>> {
    let Some(of_node) = hsm::pkcs11_config(config)? else {
        return Ok(None);
    };
    let name = format!("check of {}/{}", config.cluster, config.node);
    let token = Pkcs11Hsm::load(Pkcs11Config {
        owner: Owner::new(&Rehearsal::CLUSTER.to_string(), &name),
        sealed_kek: scratch.join(hsm::SEALED_KEK),
        ..of_node
    })?;
    hsm::reach(&token, config).await?;
    Ok(Some(Arc::new(token)))
}

async fn start(
    subject: Subject<'_>,
    scratch: &Path,
    findings: &mut Findings,
) -> anyhow::Result<Arc<dyn Hsm>> {
    let (config, _) = subject;
    let Some(token) = open(config, scratch).await? else {
        return with_checked_env(hsm::load(config)?, subject, findings).await;
    };
    if findings.device.is_none() {
        findings.device = Some(token.report().await?);
        let tls_key = token.rehearse_certificate_key().await;
        findings.tls_key = Some(tls_key.is_ok());
        match tls_key {
            Ok(signature) => findings.speed.note_handshake(signature),
            Err(error) => findings.why_no_tls_key = Some(error.to_string()),
        }
    }
    with_checked_env(token, subject, findings).await
}

async fn with_checked_env(
    hsm: Arc<dyn Hsm>,
    (config, has_certificate): Subject<'_>,
    findings: &mut Findings,
) -> anyhow::Result<Arc<dyn Hsm>> {
    let control = hsm.clone().into();
    if has_certificate {
        let network = network::open(&control, config, false).await?;
        findings.key_fingerprint = Some(network::key_fingerprint(&network));
        network.check_own_certificate()?;
    }
    env_on(Arc::new(NoNetwork), control, config)?;
    Ok(hsm)
}

async fn rehearse(
    subject: Subject<'_>,
    scratch: &Path,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let (config, _) = subject;
    setup::check_ports(config)?;
    setup::check_data_dir(&config.data_dir)?;
    conclave_raft::check_format(&RocksStorage::new(&config.data_dir), config.level)?;
    let mut device = start(subject, scratch, findings).await?;
    if matches!(config.hsm, config::Hsm::None) {
        return Ok(());
    }
    let is_resident =
        matches!(&config.hsm, config::Hsm::Pkcs11(it) if it.residency == Residency::Token);
    let held = Rehearsal::hold(&hsm::keystore(device.clone())).await;
    findings.ceremony = Some(held.is_ok());
    let mut outcome = Ok(());
    match held {
        Err(error) => outcome = Err(error).context("a ceremony would fail"),
        Ok(rehearsal) => {
            findings.note_keys(&rehearsal).await;
            findings.note_speed(&*device).await;
            let custody = rehearsal.stop();
            if is_resident {
                drop(device);
                device = start(subject, scratch, findings).await?;
                let resumed = Rehearsal::resume(&hsm::keystore(device.clone()), &custody).await;
                findings.restart_without_custodians = Some(resumed.is_ok());
                outcome = resumed.context(
                    "a restart would need the custodians, although hsm.residency is token",
                );
            }
        }
    }
    let cleared = device.clear().await;
    outcome?;
    cleared.context("sealing would leave keys in the HSM")?;
    ensure!(
        findings.software_keys == Some(true),
        "not all keys of protection SOFTWARE work"
    );
    Ok(())
}

impl Findings {
    async fn note_keys(&mut self, rehearsal: &Rehearsal) {
        for (algorithm, protection, tried) in rehearsal.use_keys(self.is_thorough).await {
            let works = tried.is_ok();
            match protection {
                Protection::Software => {
                    self.software_keys = Some(works && self.software_keys != Some(false));
                }
                Protection::Hsm => self.hsm_keys = Some(works || self.hsm_keys == Some(true)),
            }
            let why = tried.err().map(|error| {
                let is_lacking = matches!(error, KeystoreError::NotOffered { .. });
                if is_lacking {
                    "the device does not offer it".to_owned()
                } else {
                    error.to_string()
                }
            });
            self.algorithms.push(Trial {
                name: algorithm.as_str(),
                protection: protection.as_str(),
                works,
                why,
            });
        }
    }

    async fn note_speed(&mut self, device: &dyn Hsm) {
        if let Some(Report { sessions, .. }) = self.device
            && self.is_thorough
            && device.keeps_keys()
            && let Err(error) = self.speed.measure_uses(device, sessions).await
        {
            tracing::warn!(%error, "the speed of keys of protection HSM is not known");
        }
    }

    fn advise(&mut self, config: &Config) {
        self.tls_key_is_in_file = matches!(config.tls.key, TlsKey::File(_));
        self.advice = self.speed.advice(!self.tls_key_is_in_file);
        for advice in &self.advice {
            tracing::warn!("{advice}");
        }
    }

    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let mut line = |what: &str, value: &dyn Display| writeln!(out, "{what:<28}{value}");
        if let Some(report) = &self.device {
            let Model {
                manufacturer,
                model,
                firmware,
                ..
            } = &report.device;
            line(
                "device",
                &format_args!("{manufacturer} {model}, firmware {firmware}"),
            )?;
            line("wrapping mechanism", &report.seal)?;
            line("key wrap (RFC 5649)", &report.key_wrap.unwrap_or("none"))?;
            line(
                "TLS key in the HSM",
                &said(self.tls_key, self.why_no_tls_key.as_ref()),
            )?;
        }
        if self.tls_key_is_in_file {
            line(
                "this node's TLS key",
                &"is in a file, so connections need no HSM",
            )?;
        }
        for (what, rate) in self.speed.lines() {
            line(what, &rate)?;
        }
        let fingerprint = self.key_fingerprint.as_deref().unwrap_or("not tried");
        line("fingerprint of its TLS key", &fingerprint)?;
        if self.ceremony.is_none() {
            return Ok(());
        }
        let why_no_hsm_keys = self
            .device
            .as_ref()
            .and_then(|it| it.why_no_hsm_keys.as_ref());
        line("ceremony and unseal", &said(self.ceremony, None))?;
        line(
            "restart without custodians",
            &said(self.restart_without_custodians, None),
        )?;
        line(
            "keys of protection SOFTWARE",
            &said(self.software_keys, None),
        )?;
        line(
            "keys of protection HSM",
            &said(self.hsm_keys, why_no_hsm_keys),
        )?;
        let is_news = |it: &&Trial| {
            if it.protection == Protection::Hsm.as_str() {
                why_no_hsm_keys.is_none()
            } else {
                !it.works
            }
        };
        for Trial {
            name,
            protection,
            works,
            why,
        } in self.algorithms.iter().filter(is_news)
        {
            line(
                &format!("  {protection} {name} "),
                &said(Some(*works), why.as_ref()),
            )?;
        }
        Ok(())
    }
}

fn said(works: Option<bool>, why: Option<&String>) -> String {
    match (works, why) {
        (Some(true), _) => "yes".to_owned(),
        (Some(false), Some(why)) => format!("no: {why}"),
        (Some(false), None) => "no".to_owned(),
        (None, _) => "not tried".to_owned(),
    }
}

/// Prints each way to take a key out of the HSM; fails if one works.
async fn check_contract(config: &Config, scratch: &Path) -> anyhow::Result<()> {
    let Some(token) = open(config, scratch).await? else {
        bail!(
            "hsm.kind is software: every key is in the memory of the process, and no hardware protects it"
        );
    };
    let Report {
        escapes,
        why_no_hsm_keys,
        ..
    } = token.report().await?;
    let mut out = io::stdout().lock();
    writeln!(out, "{}", Hsm::description(&*token))?;
    for Escape { way, stopped_by } in &escapes {
        match stopped_by {
            Some(answer) => writeln!(out, "  kept in  {way} ({answer})")?,
            None => writeln!(out, "  LET OUT  {way}")?,
        }
    }
    let open = escapes.iter().filter(|it| it.stopped_by.is_none());
    let open: Vec<_> = open.map(|it| it.way.as_str()).collect();
    ensure!(
        open.is_empty(),
        "this module lets a key out by {}: it cannot hold keys of protection HSM",
        open.join("; by ")
    );
    if let Some(why) = why_no_hsm_keys {
        bail!("this module cannot hold keys of protection HSM: {why}");
    }
    let count = escapes.len();
    writeln!(
        out,
        "None of {count} ways let a key out: this module can hold keys of protection HSM."
    )?;
    Ok(())
}
