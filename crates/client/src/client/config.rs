//! The configuration of a client.

use super::proof::{Login, Proof, contains_secret};
use crate::channel::check_endpoint;
use crate::error::ClientError;
use crate::limits::{ATTEMPT_MAX, CONNECTIONS_MAX, DEADLINE_DEFAULT, ENDPOINTS_MAX, SITES_MAX};
use conclave_env::os::OsEntropy;
use conclave_env::{Entropy, Network, RemoteIdentity};
use conclave_tls::{TlsDialer, TlsNetwork};
use conclave_types::ClusterId;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The variables that no site takes from the first.
const OF_ONE_SITE: [&str; 3] = ["CONCLAVE_ENDPOINTS", "CONCLAVE_REGION", "CONCLAVE_WEB"];

/// The configuration of a client.
#[derive(Clone)]
pub struct ClientConfig {
    /// Nodes, `host:port` each. The client begins with the first one.
    pub endpoints: Vec<String>,
    /// Opens authenticated connections.
    pub network: Arc<dyn Network>,
    /// Draws request ids, salts and the jitter of pauses.
    pub entropy: Arc<dyn Entropy>,
    /// How long a call may take, all attempts together.
    pub deadline: Duration,
    /// How long one attempt may take if there is another node to try. A call that generates a key gets at least half of the deadline.
    pub attempt: Duration,
    /// HTTP/2 connections to each node; calls use them in turn.
    pub connections: usize,
    /// Whether uses of keys share one stream for each connection. This is many times faster than single calls.
    pub shares_stream: bool,
    /// Whether the client also calls voters that are not among the endpoints, and drops members that have left. By default it does,
    /// unless there is only one endpoint: that may be a load balancer, or a node that you chose on purpose.
    pub learns_members: bool,
    /// How the client gets its certificates, if `network` has none.
    pub login: Option<Login>,
}

impl ClientConfig {
    /// A configuration with the default deadline, and one connection to each node with a shared stream.
    pub fn new(
        endpoints: Vec<String>,
        network: Arc<dyn Network>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            learns_members: endpoints.len() > 1,
            endpoints,
            network,
            entropy,
            deadline: DEADLINE_DEFAULT,
            attempt: ATTEMPT_MAX,
            connections: 1,
            shares_stream: true,
            login: None,
        }
    }

    /// Reads the same environment variables as the command line. `CONCLAVE_ENDPOINTS` has the nodes, separated by commas.
    /// `CONCLAVE_CA`, `CONCLAVE_CERT` and `CONCLAVE_CERT_KEY` name files with the authorities, the client's
    /// certificate and its private key.
    ///
    /// If `CONCLAVE_TOKEN_FILE` is set, or `CONCLAVE_SVID` with `CONCLAVE_SVID_KEY`, the client logs in instead. Then `CONCLAVE_WEB`
    /// has the web ports of the nodes.
    ///
    /// # Errors
    /// [`ClientError::Variable`] names one that is not set, [`ClientError::Tls`] says what is wrong with a file.
    pub fn from_environment() -> Result<Self, ClientError> {
        Self::from_variables(conclave_input::variable)
    }

    /// Reads the other sites from the environment, for [`Client::with_regions`](crate::Client::with_regions). Empty if there is none.
    ///
    /// The variables of the second site end in `_2`, and so on up to `_17`. A site needs `CONCLAVE_ENDPOINTS_2`, and its cluster's id
    /// in `CONCLAVE_REGION_2` or, for logins, `CONCLAVE_WEB_2`. Each other variable of [`ClientConfig::from_environment`] counts for
    /// all sites, unless a site has its own, such as `CONCLAVE_CA_2`.
    ///
    /// # Errors
    /// [`ClientError::Tls`] names a variable that a site lacks, or says what is wrong with a file.
    pub fn regions_from_environment() -> Result<Vec<Self>, ClientError> {
        Self::regions_from_variables(conclave_input::variable)
    }

    fn regions_from_variables(
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Vec<Self>, ClientError> {
        let own = |name: &str, site: usize| variable(&format!("{name}_{site}"));
        let is_named = |site: &usize| {
            let mut names = OF_ONE_SITE.iter().chain(&["CONCLAVE_CA"]);
            names.any(|name| own(name, *site).is_some())
        };
        let read = |site| {
            let given = |name: &str| {
                own(name, site).or_else(|| variable(name).filter(|_| !OF_ONE_SITE.contains(&name)))
            };
            let logs_in = given("CONCLAVE_TOKEN_FILE").or_else(|| given("CONCLAVE_SVID"));
            let [endpoints, region, web] = OF_ONE_SITE;
            let needed = [endpoints, if logs_in.is_some() { web } else { region }];
            // Without this check, the mistake would show only when the first site fails.
            if let Some(name) = needed.into_iter().find(|name| given(name).is_none()) {
                let problem =
                    format!("the variable {name}_{site} is not set, and site {site} needs it");
                return Err(ClientError::Tls { problem });
            }
            Self::from_variables(given)
        };
        (2..=SITES_MAX).filter(is_named).map(read).collect()
    }

    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self, ClientError> {
        let given = |name| {
            let value = variable(name).filter(|value| !value.is_empty());
            if value.as_deref().is_some_and(contains_secret) {
                let problem =
                    format!("{name} holds a secret, and not the name of a file with the secret");
                return Err(ClientError::Proof { problem });
            }
            value.ok_or(ClientError::Variable { name })
        };
        let file = |name| given(name).map(|it| conclave_input::locate(Path::new(""), it.as_ref()));
        let list = |name| {
            let all = given(name)?;
            let all = all.split(',').map(str::trim).filter(|one| !one.is_empty());
            Ok::<_, ClientError>(all.map(str::to_owned).collect())
        };
        let (endpoints, ca) = (list("CONCLAVE_ENDPOINTS")?, file("CONCLAVE_CA")?);
        let proof = match (file("CONCLAVE_TOKEN_FILE"), file("CONCLAVE_SVID")) {
            (Ok(token), _) => Proof::TokenFile(token),
            (Err(secret @ ClientError::Proof { .. }), _)
            | (_, Err(secret @ ClientError::Proof { .. })) => return Err(secret),
            (_, Ok(cert)) => Proof::Svid {
                cert,
                key: file("CONCLAVE_SVID_KEY")?,
            },
            _ => {
                let (cert, cert_key) = (file("CONCLAVE_CERT")?, file("CONCLAVE_CERT_KEY")?);
                return Self::open(
                    given("CONCLAVE_REGION").ok().as_deref(),
                    endpoints,
                    &ca,
                    (&cert, &cert_key),
                );
            }
        };
        let login = Login {
            endpoints: list("CONCLAVE_WEB")?,
            proof,
            principal: None,
        };
        Self::logging_in(endpoints, &ca, login)
    }

    /// For a client without a certificate. It logs in at its first call, and again whenever it must. `ca` is a file with the
    /// authorities of the nodes.
    ///
    /// # Errors
    /// [`ClientError::Tls`] says what is wrong with the file.
    pub fn logging_in(
        endpoints: Vec<String>,
        ca: &Path,
        login: Login,
    ) -> Result<Self, ClientError> {
        let network = TlsDialer::new(ca).map_err(|error| ClientError::Tls {
            problem: error.to_string(),
        })?;
        Ok(Self {
            login: Some(login),
            ..Self::new(endpoints, Arc::new(network), Arc::new(OsEntropy::new()))
        })
    }

    /// Reads the authorities, the client's certificate and its private key, in any of the formats of docs/reference/inputs.md.
    /// Must be called on a tokio runtime.
    ///
    /// # Errors
    /// [`ClientError::Tls`] says what is wrong with a file.
    pub fn from_files(
        endpoints: Vec<String>,
        ca: &Path,
        cert: &Path,
        cert_key: &Path,
    ) -> Result<Self, ClientError> {
        Self::open(None, endpoints, ca, (cert, cert_key))
    }

    /// Like [`ClientConfig::from_files`], for the nodes of a region and a certificate of its home. `region` is the id of the region's
    /// cluster, and `ca` has the region's authorities.
    ///
    /// # Errors
    /// [`ClientError::Tls`] if a file cannot be used, or `region` is no id.
    pub fn for_region(
        region: &str,
        endpoints: Vec<String>,
        ca: &Path,
        cert: &Path,
        cert_key: &Path,
    ) -> Result<Self, ClientError> {
        Self::open(Some(region), endpoints, ca, (cert, cert_key))
    }

    fn open(
        region: Option<&str>,
        endpoints: Vec<String>,
        ca: &Path,
        (cert, cert_key): (&Path, &Path),
    ) -> Result<Self, ClientError> {
        let read = |text| {
            let id =
                conclave_input::encoded::from_hex(text).and_then(|it| ClusterId::from_slice(&it));
            id.ok_or_else(|| ClientError::Tls {
                problem: "the region must be named by the id of its cluster: 32 hexadecimal digits"
                    .to_owned(),
            })
        };
        let region = region.map(read).transpose()?;
        let network = TlsNetwork::from_files(ca, cert, cert_key).map(|it| it.with_region(region));
        let network = network.map_err(|error| ClientError::Tls {
            problem: error.to_string(),
        })?;
        if let RemoteIdentity::Node(node) = network.identity() {
            let cert = cert.display();
            return Err(ClientError::Tls {
                problem: format!("{cert} is the certificate of node {node}, and not of a client"),
            });
        }
        Ok(Self::new(
            endpoints,
            Arc::new(network),
            Arc::new(OsEntropy::new()),
        ))
    }

    /// Sets the deadline for calls.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the number of connections to each node. One connection can have a few hundred uses under way.
    #[must_use]
    pub fn with_connections(mut self, connections: usize) -> Self {
        self.connections = connections;
        self
    }

    /// Makes a single call for each use, instead of sharing a stream.
    #[must_use]
    pub fn with_single_calls(mut self) -> Self {
        self.shares_stream = false;
        self
    }

    pub(crate) fn check(&self) -> Result<(), ClientError> {
        if self.endpoints.is_empty() || self.endpoints.len() > ENDPOINTS_MAX {
            return Err(ClientError::EndpointCount {
                actual: self.endpoints.len(),
            });
        }
        if !(1..=CONNECTIONS_MAX).contains(&self.connections) {
            return Err(ClientError::ConnectionCount {
                actual: self.connections,
            });
        }
        self.endpoints
            .iter()
            .chain(self.login.iter().flat_map(|it| &it.endpoints))
            .try_for_each(|endpoint| check_endpoint(endpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_in_place_of_its_file_is_not_repeated() {
        let value = |name: &str| {
            Some(
                if name == "CONCLAVE_TOKEN_FILE" {
                    "eyJh.eyJp.c2ln"
                } else {
                    "a:1"
                }
                .to_owned(),
            )
        };
        let error = ClientConfig::from_variables(value)
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.contains("CONCLAVE_TOKEN_FILE holds a secret") && !error.contains("eyJ"),
            "{error}"
        );
    }

    #[test]
    fn what_the_environment_lacks_is_named() {
        let set = |names: &'static [&str]| {
            let variable = |name: &str| names.contains(&name).then(|| "/nowhere".to_owned());
            let Err(error) = ClientConfig::from_variables(variable) else {
                panic!("there is no such file");
            };
            error.to_string()
        };
        for (names, missing) in [
            (&[][..], "CONCLAVE_ENDPOINTS"),
            (&["CONCLAVE_ENDPOINTS", "CONCLAVE_CA"], "CONCLAVE_CERT"),
            (
                &["CONCLAVE_ENDPOINTS", "CONCLAVE_CA", "CONCLAVE_CERT"],
                "CONCLAVE_CERT_KEY",
            ),
            (
                &["CONCLAVE_ENDPOINTS", "CONCLAVE_CA", "CONCLAVE_TOKEN_FILE"],
                "CONCLAVE_WEB",
            ),
            (
                &["CONCLAVE_ENDPOINTS", "CONCLAVE_CA", "CONCLAVE_SVID"],
                "CONCLAVE_SVID_KEY",
            ),
        ] {
            assert_eq!(set(names), format!("the variable {missing} is not set"));
        }
        let all = set(&[
            "CONCLAVE_ENDPOINTS",
            "CONCLAVE_CA",
            "CONCLAVE_CERT",
            "CONCLAVE_CERT_KEY",
        ]);
        assert!(all.contains("cannot read /nowhere"), "{all}");
    }

    #[test]
    fn another_site_takes_only_the_files_from_the_first() {
        let problem = |more: &str| {
            let all = format!("ENDPOINTS REGION WEB CA CERT CERT_KEY {more}");
            let variable = |name: &str| {
                let name = name.strip_prefix("CONCLAVE_")?;
                let is_set = all.split(' ').any(|it| it == name);
                is_set.then(|| match name {
                    "REGION_2" => "ab".repeat(16),
                    _ => format!("/nowhere/{name}"),
                })
            };
            let sites = ClientConfig::regions_from_variables(variable);
            sites.map_or_else(|it| it.to_string(), |it| format!("{} sites", it.len()))
        };
        for (more, expected) in [
            ("", "0 sites"),
            ("CA_3", "CONCLAVE_ENDPOINTS_3 is not set"),
            ("ENDPOINTS_17", "CONCLAVE_REGION_17 is not set"),
            ("ENDPOINTS_2 TOKEN_FILE", "CONCLAVE_WEB_2 is not set"),
            ("ENDPOINTS_2 REGION_2", "cannot read /nowhere/C"),
            ("ENDPOINTS_2 WEB_2 TOKEN_FILE CA_2", "/nowhere/CA_2"),
        ] {
            assert!(problem(more).contains(expected), "{}", problem(more));
        }
    }

    #[test]
    fn endpoints_are_host_and_port() {
        for good in ["127.0.0.1:7101", "node1.example:443", "[::1]:7101"] {
            assert!(check_endpoint(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "node1",
            "https://node1:7101",
            "a@b:1",
            ":7101",
            "node1:99999",
            "node1:x",
        ] {
            assert!(check_endpoint(bad).is_err(), "{bad}");
        }
    }
}
