//! The profiles that `conclave enrol` makes. Each has a folder beside the file of profiles, so that no command edits a person's file.

use crate::error::CliError;
use conclave_input::{Input, Kind};
use conclave_pki::files::replace;
use std::path::{Path, PathBuf};

const SETTINGS: &str = "profile.toml";
/// No profile's name begins with a dot.
const DEFAULT: &str = "profiles/.default";

pub(crate) struct Enrolled(PathBuf);

impl Enrolled {
    /// `file` is the file of profiles, which need not exist.
    pub(crate) fn named(file: &Path, name: &str) -> Self {
        Self(file.with_file_name("profiles").join(name.replace('/', "-")))
    }

    /// The profile that this certificate belongs to, if it was enrolled.
    pub(crate) fn with_certificate(cert: &Path) -> Option<Self> {
        let profile = Self(cert.parent()?.to_owned());
        (profile.settings().exists() && profile.cert() == cert).then_some(profile)
    }

    /// The first profile that was enrolled.
    pub(crate) fn default_name(file: &Path) -> Option<String> {
        let text =
            Input::read(&file.with_file_name(DEFAULT), Kind::SETTINGS).and_then(|it| it.text());
        let name = text.ok()?.trim().to_owned();
        Self::named(file, &name).settings().exists().then_some(name)
    }

    pub(crate) fn make_default(file: &Path, name: &str) -> Result<(), CliError> {
        Ok(replace(&file.with_file_name(DEFAULT), format!("{name}\n"))?)
    }

    pub(crate) fn save_endpoints(&self, endpoints: &[String]) -> Result<(), CliError> {
        let endpoints = toml::Value::from(endpoints.to_vec());
        let text = format!(
            "endpoints = {endpoints}\nca = \"ca.pem\"\ncert = \"cert.pem\"\ncert_key = \"key.pem\"\n"
        );
        Ok(replace(&self.settings(), text)?)
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.0
    }

    pub(crate) fn settings(&self) -> PathBuf {
        self.0.join(SETTINGS)
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.0.join("ca.pem")
    }

    pub(crate) fn cert(&self) -> PathBuf {
        self.0.join("cert.pem")
    }

    pub(crate) fn key(&self) -> PathBuf {
        self.0.join("key.pem")
    }

    pub(crate) fn identity(&self) -> PathBuf {
        self.0.join("identity.txt")
    }

    pub(crate) fn share(&self) -> PathBuf {
        self.0.join("share.age")
    }
}
