//! Writes the files of a cluster: configurations, certificates, tokens.

use super::node::Node;
use super::pki::{Credentials, Pki};
use super::ports;
use super::token::Token;
use anyhow::{Context as _, Result};
use conclave_env::Entropy as _;
use conclave_env::os::OsEntropy;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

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
    cluster_id: [u8; 16],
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
        let mut cluster_id = [0; 16];
        OsEntropy::new().fill(&mut cluster_id);
        let hosts = options.hosts;
        let host = |id| hosts[place(id)];
        let address = |id| ports::draw().map(|port| (id, format!("{}:{port}", host(id))));
        let token = |id| Ok((id, new_token(dir, id)?));
        let layout = Self {
            dir: dir.to_owned(),
            cluster_id,
            api: NODES.map(address).collect::<Result<_>>()?,
            peer: NODES.map(address).collect::<Result<_>>()?,
            web: NODES.map(address).collect::<Result<_>>()?,
            tokens: NODES.map(token).collect::<Result<_>>()?,
            pki: Pki::create(&dir.join("pki"), cluster_id)?,
            options,
        };
        for id in NODES {
            layout.pki.node(id, host(id))?;
            fs::create_dir_all(layout.node_dir(id))?;
            fs::write(layout.config_path(id), layout.config(id)?)?;
        }
        Ok(layout)
    }

    /// Writes the files of a node that joins. Its key is in its HSM, unless it is a tiebreaker.
    pub fn add(&mut self, id: u64, [api, peer]: [String; 2], is_tiebreaker: bool) -> Result<()> {
        self.api.insert(id, api);
        self.peer.insert(id, peer);
        self.web.insert(id, ports::free_address()?);
        self.tokens.insert(id, new_token(&self.dir, id)?);
        fs::create_dir_all(self.node_dir(id))?;
        let config = self.config(id)?;
        let config = if is_tiebreaker {
            self.pki.node(id, Ipv4Addr::LOCALHOST)?;
            let (before, _) = config.split_once("[hsm]").context("the last section")?;
            format!("{before}[hsm]\nkind = \"none\"\n")
        } else {
            config.replace(
                &format!("{}/pki/node{id}.key", self.dir.display()),
                "hsm:tls",
            )
        };
        Ok(fs::write(self.config_path(id), config)?)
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
        self.cluster_id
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

    fn config(&self, id: u64) -> Result<String> {
        let mut text = format!(
            "[cluster]\nid = \"{}\"\nadmins = [\"admin\"]\n",
            hex::encode(self.cluster_id)
        );
        let is_founder = NODES.contains(&id);
        let own = if is_founder {
            format!("id = {id}\n")
        } else {
            String::new()
        };
        for member in NODES.filter(|_| is_founder) {
            let (api, peer) = (self.api(member), self.peer(member));
            write!(
                text,
                "[[cluster.members]]\nid = {member}\nname = \"node{member}\"\napi = \"{api}\"\n\
                 peer = \"{peer}\"\n"
            )?;
        }
        let (level, (every, keep)) = (self.options.log_level, self.options.snapshot);
        let pki = self.dir.join("pki");
        write!(
            text,
            "[node]\n{own}data_dir = \"data\"\n[log]\nlevel = \"{level}\"\n[web]\nlisten = \"{web}\"\n\
             doors = [\"aws\", \"xks\", \"vault\", \"jwks\"]\n[tls]\n\
             ca = \"{pki}/ca.pem\"\ncert = \"{pki}/node{id}.pem\"\nkey = \"{pki}/node{id}.key\"\n\
             [raft]\nsnapshot_every_entries = {every}\nkeep_log_bytes = {keep}\n",
            pki = pki.display(),
            web = self.web(id),
        )?;
        if self.options.has_archive {
            text += "[archive]\nplace = \"../archive\"\nkeep_personal_data_days = 0\n";
        }
        self.write_hsm(&mut text, id)?;
        Ok(text)
    }

    fn write_hsm(&self, text: &mut String, id: u64) -> Result<()> {
        let import = match self.options.hsm {
            HsmKind::Software => {
                return text
                    .write_str("[hsm]\nkind = \"software\"\n")
                    .context("a string");
            }
            HsmKind::SoftHsm => "create-object",
            HsmKind::SoftHsmUnwrapRsa => "unwrap-rsa",
        };
        let token = self.token(id);
        write!(
            text,
            "[hsm]\nkind = \"pkcs11\"\nmodule = \"{}\"\ntoken = \"{}\"\npin_file = \"{}\"\n\
             import = \"{import}\"\n",
            token.module.display(),
            token.label,
            token.pin_file.display(),
        )?;
        Ok(())
    }
}

fn new_token(dir: &Path, id: u64) -> Result<Token> {
    Token::create(&dir.join(format!("token{id}")), &format!("conclave-{id}"))
}

/// Ids begin at 1, places at 0.
fn place(id: u64) -> usize {
    usize::try_from(id - 1).expect("a test cluster is small")
}
