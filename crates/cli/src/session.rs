//! The options, output and client of a command.

use crate::connection::{self, LoginSettings};
use crate::error::CliError;
use crate::options::Global;
use crate::output::Output;
use conclave_admin::{Context, Profile, Settings};
use conclave_client::limits::DEADLINE_DEFAULT;
use conclave_client::{Client, ClientConfig, ClientError};
use conclave_core::ClusterId;
use conclave_env::RemoteIdentity;
use conclave_env::os::OsClock;
use conclave_pki::Certificate;
use conclave_tls::Subject;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

pub(crate) struct Session {
    global: Global,
    pub(crate) output: Output,
    has_called: AtomicBool,
}

impl Session {
    pub(crate) fn new(global: Global, output: Output) -> Self {
        Self {
            global,
            output,
            has_called: AtomicBool::new(false),
        }
    }

    /// Whether the command has made a client with our certificate.
    pub(crate) fn has_called(&self) -> bool {
        self.has_called.load(Relaxed)
    }

    /// Returns what a procedure needs.
    pub(crate) fn context(&self) -> Context<'_> {
        Context {
            profile: self,
            clock: &OsClock,
            dialog: &self.output,
        }
    }

    pub(crate) fn client(&self) -> Result<Client, CliError> {
        self.context().client()
    }

    pub(crate) fn custody_client(&self) -> Result<Client, CliError> {
        self.context().custody_client()
    }

    pub(crate) fn deadline_or(&self, default: Duration) -> Duration {
        self.context().deadline_or(default)
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline_or(DEADLINE_DEFAULT)
    }

    pub(crate) fn has_endpoint_options(&self) -> bool {
        !self.global.endpoints.is_empty()
    }

    pub(crate) fn profile(&self) -> Option<&str> {
        self.global.profile.as_deref()
    }

    /// A session without options for the connection. `None` stands for the environment, or else the default profile.
    pub(crate) fn with_profile(&self, name: Option<&str>) -> Self {
        let (profile, timeout) = (name.map(str::to_owned), self.global.timeout);
        Self::new(
            Global {
                profile,
                timeout,
                ..Global::default()
            },
            self.output,
        )
    }

    fn subject(&self) -> Result<Subject, CliError> {
        let path = self.settings()?.cert;
        let found = Certificate::read_all(&path)?
            .iter()
            .find_map(Certificate::subject);
        found.ok_or(CliError::NoKey {
            path,
            expected: "a certificate of a principal",
        })
    }

    pub(crate) fn login_settings(
        &self,
        web: Vec<String>,
        out: Option<PathBuf>,
    ) -> Result<LoginSettings, CliError> {
        connection::resolve_login(&self.global, web, out)
    }
}

impl Profile for Session {
    fn timeout(&self) -> Option<Duration> {
        self.global.timeout
    }

    fn settings(&self) -> Result<Settings, CliError> {
        connection::resolve(&self.global)
    }

    fn endpoints(&self) -> Vec<String> {
        self.client().map_or_else(
            |_| self.global.endpoints.clone(),
            |client| client.endpoints().map(str::to_owned).collect(),
        )
    }

    fn principal(&self) -> Result<String, CliError> {
        match self.subject()?.identity {
            RemoteIdentity::Principal(name) => Ok(name.to_string()),
            other @ (RemoteIdentity::Node(_) | RemoteIdentity::Stranger(_)) => Err(CliError::Tls {
                problem: format!("your certificate names {other}"),
            }),
        }
    }

    fn cluster(&self) -> Option<ClusterId> {
        self.subject().ok()?.cluster
    }

    fn connect(&self, deadline: Duration) -> Result<Client, CliError> {
        let Settings {
            endpoints,
            ca,
            cert,
            cert_key,
            region,
        } = self.settings()?;
        let config = match region {
            None => ClientConfig::from_files(endpoints, &ca, &cert, &cert_key),
            Some(region) => ClientConfig::for_region(&region, endpoints, &ca, &cert, &cert_key),
        };
        let config = config.map_err(|error| {
            if let ClientError::Tls { problem } = error {
                CliError::Tls { problem }
            } else {
                error.into()
            }
        })?;
        self.has_called.store(true, Relaxed);
        Ok(Client::connect(config.with_deadline(deadline))?)
    }
}
