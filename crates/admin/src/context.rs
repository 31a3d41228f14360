//! What a procedure gets from the program that runs it.

use crate::dialog::Dialog;
use crate::error::Error;
use crate::limits::CUSTODY_DEADLINE;
use crate::profiles::Enrolled;
use conclave_client::Client;
use conclave_client::limits::DEADLINE_DEFAULT;
use conclave_core::ClusterId;
use conclave_env::Clock;
use std::path::PathBuf;
use std::time::Duration;

/// Everything outside a procedure, other than the files that its arguments name.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub profile: &'a dyn Profile,
    /// The time of day. Pauses and timeouts use tokio's time.
    pub clock: &'a dyn Clock,
    pub dialog: &'a dyn Dialog,
}

/// Who runs a procedure: makes their clients, and names their files.
///
/// Some procedures renew the certificate or change the endpoints. So each call reads the files again.
pub trait Profile: Send + Sync {
    /// Makes a client whose calls have this deadline.
    fn connect(&self, deadline: Duration) -> Result<Client, Error>;

    /// Returns the deadline that the user has chosen for all calls, if any.
    fn timeout(&self) -> Option<Duration>;

    /// Returns the endpoints, and the files of the certificate. Fails if one of them is not set.
    fn settings(&self) -> Result<Settings, Error>;

    /// Returns the principal that the certificate names.
    fn principal(&self) -> Result<String, Error>;

    /// Returns the cluster that the certificate names, if it names one.
    fn cluster(&self) -> Option<ClusterId>;

    /// Returns the endpoints that are known, also without a certificate.
    fn endpoints(&self) -> Vec<String> {
        self.settings()
            .map_or_default(|settings| settings.endpoints)
    }

    /// Returns the profile's folder, if `conclave enrol` has made it.
    fn enrolled(&self) -> Option<Enrolled> {
        Enrolled::with_certificate(&self.settings().ok()?.cert)
    }
}

/// Where the cluster is, and the files with which a person proves who they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub endpoints: Vec<String>,
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub cert_key: PathBuf,
    /// The id of the cluster, if it is a region and the certificate is of its home.
    pub region: Option<String>,
}

impl Context<'_> {
    /// Makes a client with the usual deadline.
    pub fn client(self) -> Result<Client, Error> {
        self.profile.connect(self.deadline_or(DEADLINE_DEFAULT))
    }

    /// Makes a client with time for ceremonies.
    pub fn custody_client(self) -> Result<Client, Error> {
        self.profile.connect(self.deadline_or(CUSTODY_DEADLINE))
    }

    /// Returns the deadline that the user has chosen, or else `default`.
    pub fn deadline_or(self, default: Duration) -> Duration {
        self.profile.timeout().unwrap_or(default)
    }
}
