//! [`Framework`]: a data file that maps the controls of a standard to queries.

use crate::findings::Query;
use serde::Deserialize;
use thiserror::Error;

macro_rules! built_in {
    ($($name:literal),+) => {
        [$(($name, include_str!(concat!("../frameworks/", $name, ".toml")))),+]
    };
}

#[derive(Debug, Error)]
#[error("the framework is malformed: {0}")]
pub struct FrameworkError(String);

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Framework {
    pub title: String,
    pub controls: Vec<Control>,
    /// Whether this is exactly one of the frameworks that come with Conclave.
    #[serde(skip)]
    pub is_built_in: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Control {
    /// The number in the standard. One number can have several lines.
    pub id: String,
    /// What must hold, in our words.
    pub asks: String,
    pub by: Source,
}

/// Where the answer to a control comes from.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    Query(Query),
    /// The word of our software.
    Stated(String),
    /// What people must show.
    Yours(String),
}

impl Framework {
    /// The name and the text of each framework that comes with Conclave.
    pub const BUILT_IN: [(&str, &str); 6] = built_in!(
        "pci-dss",
        "hipaa",
        "gdpr",
        "soc2",
        "iso-27001",
        "nist-800-57"
    );

    /// The text of a framework that comes with Conclave.
    pub fn built_in(name: &str) -> Option<&'static str> {
        Self::BUILT_IN
            .iter()
            .find(|(it, _)| *it == name)
            .map(|(_, text)| *text)
    }

    pub fn parse(text: &str) -> Result<Self, FrameworkError> {
        let mut framework: Self = toml::from_str(text)
            .map_err(|it| FrameworkError(it.to_string().trim_end().to_owned()))?;
        if framework.controls.is_empty() {
            return Err(FrameworkError("it has no controls".to_owned()));
        }
        // A line break could add false lines to the output of a verifier.
        let texts = framework
            .controls
            .iter()
            .flat_map(|it| [&it.id, &it.asks])
            .chain([&framework.title]);
        if texts.into_iter().any(|it| it.contains(char::is_control)) {
            return Err(FrameworkError(
                "`title`, `id` and `asks` must each be one line".to_owned(),
            ));
        }
        // Every other line depends on this one, so no framework can leave it out.
        let asks =
            "The log covers the period, without a restore or a correction of time".to_owned();
        framework.controls.insert(
            0,
            Control {
                id: "Log".to_owned(),
                asks,
                by: Source::Query(Query::Coverage),
            },
        );
        framework.is_built_in = Self::BUILT_IN.iter().any(|(_, it)| *it == text);
        Ok(framework)
    }
}
