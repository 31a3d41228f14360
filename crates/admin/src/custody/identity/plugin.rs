//! Locks a custodian's identity with an age plugin, which usually talks to a hardware token. The file then has the plugin's identity, and
//! below it the custodian's identity, encrypted to the plugin.

use super::{Identity, decrypt, encrypt};
use crate::dialog::{Dialog, Topic, is_yes};
use crate::error::Error;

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

/// Carries the plugin's messages to the procedure's own task. So Ctrl-C works meanwhile, and turns the terminal's echo on again.
#[derive(Clone)]
struct Questions(mpsc::Sender<Question>);

struct Question {
    text: String,
    wanted: Wanted,
    answer: oneshot::Sender<Zeroizing<String>>,
}

enum Wanted {
    /// The plugin only tells something.
    Nothing,
    Text,
    Secret,
}

impl Plugin {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let identities = Input::read(path, Kind::IDENTITY)?.age_identities()?;
        Self::among(&identities).ok_or_else(|| Error::NoKey {
            path: path.to_owned(),
            expected: "the identity of one age plugin (AGE-PLUGIN-…)",
        })
    }

    /// Returns the plugin, if the only identity is that of a plugin.
    pub(super) fn among(identities: &Identity) -> Option<Self> {
        identities.trim().parse().ok().map(Self)
    }

    /// Encrypts the identity, and returns the content of its file. Opens the file once, because a share for an identity that does not open is lost.
    pub(super) async fn lock(
        self,
        dialog: &dyn Dialog,
        identity: Zeroizing<Vec<u8>>,
    ) -> Result<Vec<u8>, Error> {
        let head = format!("{HEAD}\n{}\n", self.0);
        let locking = self.run(dialog, move |own, questions| {
            let lock = RecipientPluginV1::new(own[0].plugin(), &[], own, questions.clone());
            let encrypted = encrypt(&lock.map_err(text)?, &identity).map_err(text)?;
            open(own, questions, &encrypted)?;
            Ok(encrypted)
        });
        Ok([head.into_bytes(), locking.await?].concat())
    }

    pub(super) async fn unlock(
        self,
        dialog: &dyn Dialog,
        encrypted: Vec<u8>,
    ) -> Result<Identity, Error> {
        self.run(dialog, move |own, questions| {
            open(own, questions, &encrypted)
        })
        .await
    }

    async fn run<T: Send + 'static>(
        self,
        dialog: &dyn Dialog,
        work: impl FnOnce(&[plugin::Identity; 1], Questions) -> Result<T, String> + Send + 'static,
    ) -> Result<T, Error> {
        let name = self.0.plugin().to_owned();
        let (questions, mut asked) = mpsc::channel(1);
        #[expect(
            clippy::disallowed_methods,
            reason = "no simulated custodian has a plugin, and a plugin may wait for a touch"
        )]
        let mut working =
            tokio::task::spawn_blocking(move || work(&[self.0], Questions(questions)));
        let ended = loop {
            tokio::select! {
                ended = &mut working => break ended,
                Some(question) = asked.recv() => question.ask(dialog).await,
            }
        };
        ended.map_err(text).and_then(|result| result).map_err(|why| Error::Locked {
            problem: format!("age-plugin-{name} has failed: {}", why.trim()),
            remedy: "check that this program is in your PATH, and that the right token is plugged in. Type its PIN at a terminal, or name \
                     a file that has it with --passphrase-file",
        })
    }
}

impl Question {
    /// Asks the person. Without an answer, the plugin learns that nobody can be asked. A terminal comes before a file, because a token
    /// counts wrong PINs.
    async fn ask(self, dialog: &dyn Dialog) {
        let question = Topic::Value.question(&self.text);
        let answer = match (self.wanted, dialog.can_ask()) {
            (Wanted::Nothing, _) => return dialog.explain(&self.text),
            (Wanted::Secret, true) => dialog.ask_secret(&self.text).await.ok(),
            (Wanted::Secret, false) => conclave_input::passphrase().ok().flatten(),
            (Wanted::Text, true) => dialog.ask(question).await.ok().map(Zeroizing::new),
            (Wanted::Text, false) => None,
        };
        drop(answer.map(|answer| self.answer.send(answer)));
    }
}

impl Questions {
    fn ask(&self, text: &str, wanted: Wanted) -> Option<Zeroizing<String>> {
        let (answer, answered) = oneshot::channel();
        let question = Question {
            text: text.to_owned(),
            wanted,
            answer,
        };
        self.0.blocking_send(question).ok()?;
        answered.blocking_recv().ok()
    }
}

impl age::Callbacks for Questions {
    fn display_message(&self, message: &str) {
        self.ask(message, Wanted::Nothing);
    }

    fn confirm(&self, message: &str, yes: &str, no: Option<&str>) -> Option<bool> {
        let text = format!("{message} [y: {yes}, N: {}]", no.unwrap_or("no"));
        self.ask(&text, Wanted::Text).map(|answer| is_yes(&answer))
    }

    fn request_public_string(&self, description: &str) -> Option<String> {
        self.ask(description, Wanted::Text)
            .map(|answer| (*answer).clone())
    }

    fn request_passphrase(&self, description: &str) -> Option<SecretString> {
        self.ask(description, Wanted::Secret)
            .map(|answer| answer.as_str().into())
    }
}

fn open(own: &[plugin::Identity; 1], asks: Questions, file: &[u8]) -> Result<Identity, String> {
    let key = IdentityPluginV1::new(own[0].plugin(), own, asks).map_err(text)?;
    decrypt(&key, file).map_err(text)
}

fn text(error: impl Display) -> String {
    error.to_string()
}
