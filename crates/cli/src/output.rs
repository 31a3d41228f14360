//! Writes results to standard output, and notes and errors to standard error.

use crate::error::CliError;
use crate::stdout;
use clap::ValueEnum;
pub(crate) use conclave_admin::text::{join_lines, one_line, printable};
use conclave_proto::text::is_hidden;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::io::{self, Write as _};

/// How to print.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// For people
    #[default]
    Text,
    /// For programs
    Json,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Output {
    format: Format,
    /// See [`stdout::is_listing`].
    pub(crate) is_listing: bool,
}

impl Output {
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            is_listing: false,
        }
    }

    pub(crate) fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Prints a result as text or JSON. If the reader has gone, only a listing gets an error, and so ends.
    pub(crate) fn print(
        self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> Result<(), CliError> {
        let shown = match self.format {
            Format::Text => printable(text().trim_end()),
            Format::Json => json_text(&json()),
        };
        if self.is_listing {
            stdout::write(format!("{shown}\n").as_bytes())
        } else {
            stdout::report(&format!("{shown}\n"))
        }
    }

    /// Prints a note for people. With JSON output there are no notes.
    pub(crate) fn note(self, text: &str) {
        if !self.is_json() {
            say(&printable(text));
        }
    }

    /// Unlike a note, a warning also reaches a script that reads JSON.
    pub(crate) fn warning(self, text: &str) {
        say(&match self.format {
            Format::Text => printable(&format!("warning: {text}")),
            Format::Json => json_text(&json!({ "warning": text })),
        });
    }

    pub(crate) fn error(self, error: &CliError) {
        say(&self.describe(error));
    }

    fn describe(self, error: &CliError) -> String {
        match self.format {
            Format::Text => printable(&format!("error: {error}\nwhat to do: {}", error.remedy())),
            Format::Json => json_text(&describe_json(error)),
        }
    }
}

fn describe_json(error: &CliError) -> Value {
    let mut shown = json!({
        "message": error.to_string(),
        "reason": error.reason(),
        "remedy": error.remedy(),
    });
    if let CliError::Line { number, .. } = error {
        shown["line"] = json!(number);
    }
    if let CliError::Client(error) = error
        && let Some(call) = error.call()
    {
        shown["code"] = json!(format!("{:?}", call.code));
        shown["endpoint"] = json!(call.endpoint);
        shown["attempts"] = json!(call.attempts);
    }
    json!({ "error": shown })
}

/// Writes hidden characters as escapes, which stand for the same value.
fn json_text(value: &Value) -> String {
    let mut text = String::new();
    for it in value.to_string().chars() {
        if is_hidden(it) {
            for unit in it.encode_utf16(&mut [0; 2]) {
                let _ = write!(text, "\\u{unit:04x}");
            }
        } else {
            text.push(it);
        }
    }
    text
}

/// Ignores a failure, because there is no other place to report it.
pub(crate) fn say(text: &str) {
    let mut out = io::stderr().lock();
    drop(writeln!(out, "{text}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_say_what_to_do() {
        let text = Output::new(Format::Text).describe(&CliError::Terminal);
        assert_eq!(
            text,
            "error: the result is binary and standard output is a terminal\n\
             what to do: add --out FILE, or send it into a pipe; encrypt writes text with --base64"
        );
        let json = Output::new(Format::Json).describe(&CliError::Terminal);
        let json: Value = serde_json::from_str(&json).unwrap();
        assert_eq!(json["error"]["reason"], "TERMINAL");
    }

    #[test]
    fn terminals_are_not_steered() {
        assert_eq!(
            printable("a\u{1b}[2J\u{9b}b\nc"),
            "a\u{fffd}[2J\u{fffd}b\nc"
        );
        assert_eq!(printable("a\u{202e}\u{200b}ü"), "a\u{fffd}\u{fffd}ü");
        let value = json!("\u{202e}\u{e0041}ü");
        assert_eq!(json_text(&value), r#""\u202e\udb40\udc41ü""#);
        assert_eq!(
            serde_json::from_str::<Value>(&json_text(&value)).unwrap(),
            value
        );
    }
}
