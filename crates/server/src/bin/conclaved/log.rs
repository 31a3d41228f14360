//! Starts the log, at the level that the operator means.

use conclave_server::RecentWarnings;
use conclave_server::config::LogFormat;
use std::sync::OnceLock;
use tracing_subscriber::filter::{EnvFilter, LevelFilter, Targets};
use tracing_subscriber::fmt::layer;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Registry, reload};

const LEVELS: &str =
    "write error, warn, info, debug, trace or off, or a filter such as conclave=debug,warn";
/// A filter can name the modules of these crates without a level.
const CRATES: [&str; 7] = [
    "conclave", "openraft", "tonic", "tower", "hyper", "h2", "rustls",
];

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// An unknown level counts as `info`, so that a node still starts, unless this `is_strict`. Also returns whether the level is known.
pub(crate) fn filter(level: &str, is_strict: bool) -> Result<(EnvFilter, bool), String> {
    let directives: Vec<_> = level.split(',').map(directive).collect();
    let is_known = directives.iter().all(Option::is_some);
    if is_strict && !is_known {
        return Err(LEVELS.to_owned());
    }
    let directives = directives
        .into_iter()
        .map(|it| it.unwrap_or("info".to_owned()));
    let level = directives.filter(|it| !it.is_empty()).collect::<Vec<_>>();
    let level = Some(level.join(",")).filter(|it| !it.is_empty());
    let level = level.as_deref().unwrap_or("info");
    // openraft logs every step at `info`: too much, unless the level names openraft.
    let quiet = match level {
        "error" | "off" => "",
        _ if level.contains("openraft") => "",
        _ => ",openraft=warn",
    };
    let filter = EnvFilter::try_new(format!("{level}{quiet}"));
    let filter = filter.map_err(|error| format!("{error}: {LEVELS}"))?;
    Ok((filter, is_known))
}

pub(crate) fn replace(filter: EnvFilter) {
    // This fails only without a log.
    let _ = FILTER.get().map(|handle| handle.reload(filter));
}

pub(crate) fn start(level: &str, format: LogFormat, is_strict: bool) -> Result<(), String> {
    let (filter, is_known) = filter(level, is_strict)?;
    let (filter, handle) = reload::Layer::new(filter);
    FILTER.get_or_init(|| handle);
    let log = layer().with_ansi(false).with_writer(std::io::stderr);
    let log = match format {
        LogFormat::Text => log.boxed(),
        LogFormat::Json => log.json().boxed(),
    };
    let recent = layer()
        .with_ansi(false)
        .with_writer(RecentWarnings::default);
    // The repeated line of a sealed node would push out the warning that explains it.
    let kept = Targets::new()
        .with_default(LevelFilter::WARN)
        .with_target(crate::condition::TARGET, LevelFilter::OFF);
    let both = log.and_then(recent.with_filter(kept));
    tracing_subscriber::registry()
        .with(filter)
        .with(both)
        .init();
    if !is_known {
        tracing::warn!("log.level is unknown, and counts as info: {LEVELS}");
    }
    Ok(())
}

/// `tracing` takes an unknown word for the name of a module, and then logs nothing else. `None` for such a word.
fn directive(text: &str) -> Option<String> {
    let text = text.trim();
    match text.rsplit_once('=') {
        Some((target, word)) => Some(format!(
            "{target}={}",
            level(word).as_deref().unwrap_or(word)
        )),
        None if text.is_empty() || text.contains([':', '[']) => Some(text.to_owned()),
        None if CRATES.iter().any(|it| text.starts_with(it)) => Some(text.to_owned()),
        None => level(text),
    }
}

/// Also knows the names of syslog, Python and Java.
fn level(word: &str) -> Option<String> {
    let word = word.trim().to_ascii_lowercase();
    let word = match word.as_str() {
        "warning" => "warn",
        "err" | "severe" | "crit" | "critical" | "fatal" => "error",
        "notice" | "information" | "informational" => "info",
        "none" => "off",
        word => word,
    };
    word.parse::<LevelFilter>().is_ok().then(|| word.to_owned())
}
