//! Shows plaintext on a terminal, but only short text without control characters. Also asks questions.

use crate::error::CliError;
use crate::limits::TERMINAL_TEXT_BYTES_MAX;
use crate::output::{self, Output};
use crate::stdout;
use async_trait::async_trait;
use conclave_admin::{Dialog, Question, Topic};
use conclave_client::{ClientError, StreamSummary};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::AsyncWrite;
use zeroize::Zeroizing;

/// Collects what is decrypted.
pub(crate) struct TerminalText {
    bytes: Zeroizing<Vec<u8>>,
    too_long: bool,
}

impl Default for TerminalText {
    fn default() -> Self {
        // Large enough at once: growing would leave plaintext behind in freed memory.
        Self {
            bytes: Zeroizing::new(Vec::with_capacity(TERMINAL_TEXT_BYTES_MAX)),
            too_long: false,
        }
    }
}

impl TerminalText {
    /// Prints the plaintext if it is short text.
    pub(crate) fn show(&self, done: Result<StreamSummary, ClientError>) -> Result<(), CliError> {
        if self.too_long {
            return Err(CliError::Terminal);
        }
        done?;
        if !is_text(&self.bytes) {
            return Err(CliError::Terminal);
        }
        stdout::write(&self.bytes)?;
        if self.bytes.ends_with(b"\n") {
            Ok(())
        } else {
            stdout::write(b"\n")
        }
    }
}

#[async_trait]
impl Dialog for Output {
    fn note(&self, text: &str) {
        Self::note(*self, text);
    }

    fn warn(&self, text: &str) {
        self.warning(text);
    }

    fn explain(&self, text: &str) {
        output::say(&output::printable(text));
    }

    fn report_failure(&self, error: &CliError) {
        self.error(error);
    }

    fn reserve_stdout(&self) {
        stdout::reserve();
    }

    fn can_ask(&self) -> bool {
        can_ask()
    }

    async fn ask(&self, question: Question<'_>) -> Result<String, CliError> {
        ask(&output::printable(question.text)).await
    }

    async fn ask_secret(&self, text: &str) -> Result<Zeroizing<String>, CliError> {
        ask_secret(&output::printable(text)).await
    }
}

/// Fails unless the user agrees.
pub(crate) async fn confirm(question: &str, has_agreed: bool) -> Result<(), CliError> {
    let dialog: &dyn Dialog = &Output::default();
    dialog.confirm(Topic::Proceed, question, has_agreed).await
}

pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

pub(crate) async fn ask(question: &str) -> Result<String, CliError> {
    output::say(question);
    Ok(read_line().await?.trim().to_owned())
}

/// The terminal does not show the answer.
pub(crate) async fn ask_secret(question: &str) -> Result<Zeroizing<String>, CliError> {
    // A signal ends the command while the terminal is silent.
    struct Echo(Option<Termios>);
    impl Drop for Echo {
        fn drop(&mut self) {
            let _ = self
                .0
                .as_ref()
                .map(|it| tcsetattr(io::stdin(), OptionalActions::Now, it));
        }
    }
    let before = Echo(tcgetattr(io::stdin()).ok());
    if let Some(mut silent) = before.0.clone() {
        silent.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Now, &silent)
            .map_err(|it| CliError::file("read", Path::new("standard input"))(it.into()))?;
    }
    output::say(question);
    read_line().await.map(Zeroizing::new)
}

async fn read_line() -> Result<String, CliError> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the command line is not simulated, and Ctrl-C must work meanwhile"
    )]
    let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await;
    answer
        .ok()
        .flatten()
        .and_then(Result::ok)
        .ok_or(CliError::NothingDone {
            problem: "you did not answer".to_owned(),
            remedy: "answer the question, or give the option for it",
        })
}

fn is_text(bytes: &[u8]) -> bool {
    let harmless = |c: char| !c.is_control() || c == '\n' || c == '\t';
    std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(harmless))
}

impl AsyncWrite for TerminalText {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.bytes.len() + buf.len() > TERMINAL_TEXT_BYTES_MAX {
            self.too_long = true;
            return Poll::Ready(Err(io::ErrorKind::FileTooLarge.into()));
        }
        self.bytes.extend_from_slice(buf);
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_harmless_text_is_text() {
        assert!(is_text("4111 é\n\tx".as_bytes()));
        assert!(!is_text(b"\x1b[2J"));
        assert!(!is_text(b"\xff\xfe"));
    }
}
