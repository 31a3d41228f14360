//! The files of a cluster. `conclave cluster plan` makes the authority, and `conclaved enrol` the configurations, in which the harness
//! changes single settings.

use super::authority::{Authority, output_of};
use super::binaries::binary;
use super::node::Node;
use super::pki::{Credentials, Pki};
use super::ports;
use super::token::Token;
use anyhow::{Context as _, Result};
use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use toml::{Table, Value};

const TOKEN_LABEL: &str = "conclave-test";

pub const NODES: RangeInclusive<u64> = 1..=3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HsmKind {
    /// SoftHSM through PKCS#11. The root key is imported in clear.
    SoftHsm,
    /// SoftHSM through PKCS#11. The root key is imported under an RSA key.
    SoftHsmUnwrapRsa,
    /// An HSM in the node's own memory.
    Software,
}

#[derive(Clone, Debug)]
pub struct Options {
    /// `log.level` of the configuration.
    pub log_level: &'static str,
    /// `raft.snapshot_every_entries` and `raft.keep_log_bytes` of the configuration.
    pub snapshot: (u64, u64),
    pub hsm: HsmKind,
    /// Where each node listens, in the order of their ids.
    pub hosts: [Ipv4Addr; 3],
    /// Whether the nodes read the folder `archive`. Personal data then expires at once.
    pub has_archive: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            log_level: "info",
            snapshot: (20_000, 128 << 20),
            hsm: HsmKind::SoftHsm,
            hosts: [Ipv4Addr::LOCALHOST; 3],
            has_archive: false,
        }
    }
}

/// The paths, addresses and certificates of a cluster.
pub struct Layout {
    dir: PathBuf,
    authority: Authority,
    api: BTreeMap<u64, String>,
    peer: BTreeMap<u64, String>,
    web: BTreeMap<u64, String>,
    tokens: BTreeMap<u64, Token>,
    pki: Pki,
    options: Options,
}

impl Layout {
    /// Writes all files below `dir`, and starts nothing. SoftHSM must be installed.
    pub fn create(dir: &Path, options: Options) -> Result<Self> {
        let host = |id| options.hosts[index(id)];
        let addresses = || -> Result<BTreeMap<_, _>> {
            let address = |id| Ok((id, format!("{}:{}", host(id), ports::draw()?)));
            NODES.map(address).collect()
        };
        let (api, peer, web) = (addresses()?, addresses()?, addresses()?);
        let token = |id| Ok((id, new_token(dir, id)?));
        let tokens: BTreeMap<_, _> = NODES.map(token).collect::<Result<_>>()?;
        let mut plan = vec![format!("--token={TOKEN_LABEL}")];
        plan.push(match options.hsm {
            HsmKind::Software => "--hsm=software".to_owned(),
            HsmKind::SoftHsm | HsmKind::SoftHsmUnwrapRsa => {
                format!("--hsm={}", tokens[&1].module.display())
            }
        });
        for id in NODES {
            let (_, peer_port) = peer[&id].split_once(':').context("a port")?;
            plan.push(format!("--node=node{id}={}:{peer_port}", api[&id]));
        }
        let authority = Authority::plan(dir, &plan)?;
        let pki = Pki::of(&dir.join("pki"), &authority)?;
        for id in NODES {
            pki.node(id, host(id))?;
        }
        let dir = dir.to_owned();
        let layout = Self {
            dir,
            authority,
            api,
            peer,
            web,
            tokens,
            pki,
            options,
        };
        for id in NODES {
            layout.save_config(id, &layout.config(id, id)?)?;
        }
        Ok(layout)
    }

    /// Writes the files of a node that joins without an invitation. Its key is in its HSM, unless it is a tiebreaker.
    pub fn add(&mut self, id: u64, [api, peer]: [String; 2], is_tiebreaker: bool) -> Result<()> {
        self.api.insert(id, api);
        self.peer.insert(id, peer);
        self.web.insert(id, ports::free_address()?);
        self.tokens.insert(id, new_token(&self.dir, id)?);
        let mut config = self.config(id, *NODES.start())?;
        section(&mut config, "cluster").remove("members");
        section(&mut config, "node").remove("id");
        if is_tiebreaker {
            self.pki.node(id, Ipv4Addr::LOCALHOST)?;
            *section(&mut config, "hsm") = "kind = 'none'".parse()?;
        } else {
            section(&mut config, "tls").insert("key".into(), "hsm:tls".into());
        }
        self.save_config(id, &config)
    }

    pub(crate) fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The variables that let a program call these nodes as `principal`.
    pub fn environment(
        &self,
        principal: &str,
        nodes: &[u64],
    ) -> Result<Vec<(&'static str, String)>> {
        let endpoints: Vec<&str> = nodes.iter().map(|id| self.api(*id)).collect();
        let Credentials { cert, key } = self.principal(principal)?;
        Ok(vec![
            ("CONCLAVE_ENDPOINTS", endpoints.join(",")),
            ("CONCLAVE_CA", self.pki.ca().display().to_string()),
            ("CONCLAVE_CERT", cert.display().to_string()),
            ("CONCLAVE_CERT_KEY", key.display().to_string()),
        ])
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Holds a node's configuration, log and data.
    pub fn node_dir(&self, id: u64) -> PathBuf {
        self.dir.join(format!("node{id}"))
    }

    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.node_dir(id).join("data")
    }

    pub fn config_path(&self, id: u64) -> PathBuf {
        self.node_dir(id).join("config.toml")
    }

    pub fn cluster_id(&self) -> [u8; 16] {
        self.authority.cluster_id
    }

    /// A node's address for clients.
    pub fn api(&self, id: u64) -> &str {
        &self.api[&id]
    }

    /// A node's address for other nodes.
    pub fn peer(&self, id: u64) -> &str {
        &self.peer[&id]
    }

    /// A node's address for callers without a certificate.
    pub fn web(&self, id: u64) -> &str {
        &self.web[&id]
    }

    pub fn token(&self, id: u64) -> &Token {
        &self.tokens[&id]
    }

    pub fn pki(&self) -> &Pki {
        &self.pki
    }

    /// A principal's certificate. It is created when it is first asked for.
    pub fn principal(&self, name: &str) -> Result<Credentials> {
        let cert = self.dir.join("pki").join(format!("principal-{name}.pem"));
        let key = cert.with_extension("key");
        if cert.exists() {
            Ok(Credentials { cert, key })
        } else {
            self.pki.principal(name)
        }
    }

    /// A node that does not run yet.
    pub fn node(&self, id: u64) -> Node {
        Node::new(id, &self.config_path(id), &self.token(id).conf)
    }

    /// Replaces every `from` in a node's configuration with `to`. Fails if there is none.
    pub fn edit_config(&self, id: u64, from: &str, to: &str) -> Result<()> {
        let text = fs::read_to_string(self.config_path(id))?;
        anyhow::ensure!(
            text.contains(from),
            "the configuration has no {from:?}:\n{text}"
        );
        Ok(fs::write(self.config_path(id), text.replace(from, to))?)
    }

    /// Returns the configuration that `conclaved enrol` makes of the invitation of `founder`, with the changes for node `id`.
    fn config(&self, id: u64, founder: u64) -> Result<Table> {
        let mut enrol = Command::new(binary("conclaved")?);
        enrol.args([
            "enrol",
            "--print=config",
            "--config=config.toml",
            "--pin-file",
        ]);
        enrol.args([
            &self.token(id).pin_file,
            &self.authority.invitation(founder),
        ]);
        let mut config: Table = output_of(&mut enrol)?.parse()?;
        // Other tests share this machine, so a node may listen only at the addresses that it was given.
        config.remove("metrics");
        section(&mut config, "node").remove("bind");
        for (name, changes) in self.changes(id).parse::<Table>()? {
            section(&mut config, &name).extend(changes.try_into::<Table>()?);
        }
        Ok(config)
    }

    /// The files in `pki` serve a node that is set up by hand. Otherwise, the authority's files count before them.
    fn changes(&self, id: u64) -> String {
        let (level, (every, keep)) = (self.options.log_level, self.options.snapshot);
        let import = match self.options.hsm {
            HsmKind::Software => "",
            HsmKind::SoftHsm => "hsm.import = 'create-object'",
            HsmKind::SoftHsmUnwrapRsa => "hsm.import = 'unwrap-rsa'",
        };
        let archive = if self.options.has_archive {
            "archive = { place = '../archive', keep_personal_data_days = 0 }"
        } else {
            ""
        };
        format!(
            "node.data_dir = 'data'
            log = {{ format = 'text', level = '{level}' }}
            web = {{ listen = '{web}', doors = ['aws', 'xks', 'vault', 'jwks'] }}
            tls = {{ ca = '{pki}/ca.pem', cert = '{pki}/node{id}.pem', key = '{pki}/node{id}.key' }}
            raft = {{ snapshot_every_entries = {every}, keep_log_bytes = {keep} }}
            {import}
            {archive}",
            pki = self.dir.join("pki").display(),
            web = self.web(id),
        )
    }

    fn save_config(&self, id: u64, config: &Table) -> Result<()> {
        fs::create_dir_all(self.node_dir(id))?;
        Ok(fs::write(self.config_path(id), config.to_string())?)
    }
}

/// Returns a section of a configuration, which it adds if it is missing.
fn section<'a>(config: &'a mut Table, name: &str) -> &'a mut Table {
    let section = config.entry(name).or_insert(Value::Table(Table::new()));
    section
        .as_table_mut()
        .expect("a configuration has only sections")
}

fn new_token(dir: &Path, id: u64) -> Result<Token> {
    Token::create(&dir.join(format!("token{id}")), TOKEN_LABEL)
}

/// Ids begin at 1, indexes at 0.
fn index(id: u64) -> usize {
    usize::try_from(id - 1).expect("a test cluster is small")
}
