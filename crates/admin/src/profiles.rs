//! The profiles that `conclave enrol` makes. Each has a folder beside the file of profiles, so that no command edits a person's file.

use crate::error::Error;
use conclave_core::TimeMs;
use conclave_input::{Input, Kind};
use conclave_pki::files::replace;
use std::path::{Path, PathBuf};

const SETTINGS: &str = "profile.toml";
/// When a command has last looked for the members, and then the endpoints that commands have added. A word each.
const FOLLOWED: &str = "followed.txt";
const PRACTICE: &str = "practice.txt";
/// No profile's name begins with a dot.
const DEFAULT: &str = "profiles/.default";

/// The folder of a profile.
pub struct Enrolled(PathBuf);

impl Enrolled {
    /// Names a profile. `file` is the file of profiles, which need not exist.
    pub fn named(file: &Path, name: &str) -> Self {
        Self(file.with_file_name("profiles").join(name.replace('/', "-")))
    }

    /// Finds the profile that this certificate belongs to, if it was enrolled.
    pub fn with_certificate(cert: &Path) -> Option<Self> {
        let profile = Self(cert.parent()?.to_owned());
        (profile.settings().exists() && profile.cert() == cert).then_some(profile)
    }

    /// Returns the name of the first profile that was enrolled.
    pub fn default_name(file: &Path) -> Option<String> {
        let text = Input::read(&file.with_file_name(DEFAULT), Kind::SETTINGS)
            .and_then(|input| input.text());
        let name = text.ok()?.trim().to_owned();
        Self::named(file, &name).settings().exists().then_some(name)
    }

    pub fn make_default(file: &Path, name: &str) -> Result<(), Error> {
        Ok(replace(&file.with_file_name(DEFAULT), format!("{name}\n"))?)
    }

    /// Saves endpoints that a person has named.
    pub fn save_endpoints(&self, endpoints: &[String], now: TimeMs) -> Result<(), Error> {
        replace(&self.settings(), settings_text(endpoints))?;
        self.note_look(&[], now)
    }

    /// Follows a change of the members.
    pub fn follow(&self, endpoints: &[String], now: TimeMs) -> Result<(), Error> {
        let (before, mut followed) = (self.endpoints(), self.followed());
        followed.extend(
            endpoints
                .iter()
                .filter(|new| !before.contains(new))
                .cloned(),
        );
        followed.retain(|address| endpoints.contains(address) || before.contains(address));
        self.note_look(&followed, now)?;
        crate::files::rewrite(&self.settings(), &settings_text(endpoints))
    }

    pub fn endpoints(&self) -> Vec<String> {
        let settings: toml::Table = text_of(&self.settings()).parse().unwrap_or_default();
        let endpoints = settings
            .get("endpoints")
            .cloned()
            .map(toml::Value::try_into);
        endpoints.and_then(Result::ok).unwrap_or_default()
    }

    /// Returns the endpoints that no person has named.
    pub fn followed(&self) -> Vec<String> {
        let text = text_of(&self.0.join(FOLLOWED));
        text.split_whitespace().skip(1).map(str::to_owned).collect()
    }

    pub fn looked_at(&self) -> TimeMs {
        let text = text_of(&self.0.join(FOLLOWED));
        let first = text
            .split_whitespace()
            .next()
            .and_then(|word| word.parse().ok());
        TimeMs(first.unwrap_or(0))
    }

    pub fn note_look(&self, followed: &[String], now: TimeMs) -> Result<(), Error> {
        let (path, text) = (
            self.0.join(FOLLOWED),
            format!("{} {}\n", now.0, followed.join(" ")),
        );
        if path.exists() {
            return crate::files::rewrite(&path, &text);
        }
        Ok(replace(&path, text)?)
    }

    pub fn dir(&self) -> &Path {
        &self.0
    }

    pub fn settings(&self) -> PathBuf {
        self.0.join(SETTINGS)
    }

    pub fn ca(&self) -> PathBuf {
        self.0.join("ca.pem")
    }

    pub fn cert(&self) -> PathBuf {
        self.0.join("cert.pem")
    }

    pub fn key(&self) -> PathBuf {
        self.0.join("key.pem")
    }

    pub fn identity(&self) -> PathBuf {
        self.0.join("identity.txt")
    }

    pub fn share(&self) -> PathBuf {
        self.0.join("share.age")
    }

    /// Returns whether this profile is for a practice of a restore. Its commands must not change the files of another profile.
    pub fn is_practice(&self) -> bool {
        self.0.join(PRACTICE).exists()
    }

    pub(crate) fn mark_as_practice(&self) -> Result<(), Error> {
        let text = "This profile is for a practice of a restore. Delete it afterwards.\n";
        Ok(replace(&self.0.join(PRACTICE), text)?)
    }
}

fn settings_text(endpoints: &[String]) -> String {
    let endpoints = toml::Value::from(endpoints.to_vec());
    format!(
        "endpoints = {endpoints}\nca = \"ca.pem\"\ncert = \"cert.pem\"\ncert_key = \"key.pem\"\n"
    )
}

/// Empty if the file cannot be read.
fn text_of(path: &Path) -> String {
    let text = Input::read(path, Kind::SETTINGS).and_then(|input| input.text());
    text.map_or_default(|text| text.to_string())
}
