//! Locks a custodian's identity with an age plugin, which usually talks to a hardware token. The file then has the plugin's identity, and
//! below it the custodian's identity, encrypted to the plugin.

use super::identity::{Identity, decrypt, encrypt};
use crate::error::CliError;
use crate::{output, terminal};
use age::plugin::{self, IdentityPluginV1, RecipientPluginV1};
use age::secrecy::SecretString;
use conclave_input::{Input, Kind};
use std::fmt::Display;
use std::path::Path;
use tokio::sync::{mpsc, oneshot};
use zeroize::Zeroizing;

const HEAD: &str = "# A custodian's identity for Conclave. The age plugin of the next line opens the block below it.";

#[derive(Clone)]
pub(super) struct Plugin(plugin::Identity);

/// Carries the plugin's questions to the command's own task. So Ctrl-C works meanwhile, and turns the terminal's echo on again.
#[derive(Clone)]
struct Questions(mpsc::Sender<Question>);

struct Question {
    text: String,
    is_secret: bool,
    answer: oneshot::Sender<Zeroizing<String>>,
}

impl Plugin {
    pub(super) fn read(path: &Path) -> Result<Self, CliError> {
        let identities = Input::read(path, Kind::IDENTITY)?.age_identities()?;
        Self::among(&identities).ok_or_else(|| CliError::NoKey {
            path: path.to_owned(),
            expected: "the identity of one age plugin (AGE-PLUGIN-…)",
        })
    }

    /// `None` unless the only identity is that of a plugin.
    pub(super) fn among(identities: &Identity) -> Option<Self> {
        identities.trim().parse().ok().map(Self)
    }

    /// Returns the content of the identity file. Opens it once, because a share for an identity that does not open is lost.
    pub(super) async fn lock(self, identity: Zeroizing<Vec<u8>>) -> Result<Vec<u8>, CliError> {
        let head = format!("{HEAD}\n{}\n", self.0);
        let locking = self.run(move |own, questions| {
            let lock = RecipientPluginV1::new(own[0].plugin(), &[], own, questions.clone());
            let encrypted = encrypt(&lock.map_err(text)?, &identity).map_err(text)?;
            open(own, questions, &encrypted)?;
            Ok(encrypted)
        });
        Ok([head.into_bytes(), locking.await?].concat())
    }

    pub(super) async fn unlock(self, encrypted: Vec<u8>) -> Result<Identity, CliError> {
        self.run(move |own, questions| open(own, questions, &encrypted))
            .await
    }

    async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&[plugin::Identity; 1], Questions) -> Result<T, String> + Send + 'static,
    ) -> Result<T, CliError> {
        let name = self.0.plugin().to_owned();
        let (questions, mut asked) = mpsc::channel(1);
        #[expect(
            clippy::disallowed_methods,
            reason = "the command line is not simulated, and a plugin may wait for a touch"
        )]
        let mut working =
            tokio::task::spawn_blocking(move || work(&[self.0], Questions(questions)));
        let ended = loop {
            tokio::select! {
                ended = &mut working => break ended,
                Some(question) = asked.recv() => question.ask().await,
            }
        };
        ended.map_err(text).and_then(|it| it).map_err(|why| CliError::Locked {
            problem: format!("age-plugin-{name} has failed: {}", why.trim()),
            remedy: "check that this program is in your PATH, and that the right token is plugged in. Type its PIN at a terminal, or name \
                     a file that has it with --passphrase-file",
        })
    }
}

impl Question {
    /// Without an answer, the plugin learns that nobody can be asked. A terminal comes before a file, because a token counts wrong PINs.
    async fn ask(self) {
        let text = output::printable(&self.text);
        let answer = match (terminal::can_ask(), self.is_secret) {
            (true, true) => terminal::ask_secret(&text).await.ok(),
            (true, false) => terminal::ask(&text).await.ok().map(Zeroizing::new),
            (false, true) => conclave_input::passphrase().ok().flatten(),
            (false, false) => None,
        };
        drop(answer.map(|it| self.answer.send(it)));
    }
}

impl Questions {
    fn ask(&self, text: &str, is_secret: bool) -> Option<Zeroizing<String>> {
        let (answer, answered) = oneshot::channel();
        let question = Question {
            text: text.to_owned(),
            is_secret,
            answer,
        };
        self.0.blocking_send(question).ok()?;
        answered.blocking_recv().ok()
    }
}

impl age::Callbacks for Questions {
    fn display_message(&self, message: &str) {
        output::say(&output::printable(message));
    }

    fn confirm(&self, message: &str, yes: &str, no: Option<&str>) -> Option<bool> {
        let text = format!("{message} [y: {yes}, N: {}]", no.unwrap_or("no"));
        self.ask(&text, false).map(|it| terminal::is_yes(&it))
    }

    fn request_public_string(&self, description: &str) -> Option<String> {
        self.ask(description, false).map(|it| (*it).clone())
    }

    fn request_passphrase(&self, description: &str) -> Option<SecretString> {
        self.ask(description, true).map(|it| it.as_str().into())
    }
}

fn open(own: &[plugin::Identity; 1], asks: Questions, file: &[u8]) -> Result<Identity, String> {
    let key = IdentityPluginV1::new(own[0].plugin(), own, asks).map_err(text)?;
    decrypt(&key, file).map_err(text)
}

fn text(error: impl Display) -> String {
    error.to_string()
}
