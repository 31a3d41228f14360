//! How a procedure asks the person who runs it, and tells them what happens.

use crate::error::Error;
use async_trait::async_trait;
use zeroize::Zeroizing;

/// The person who runs a procedure. An implementation makes each text safe to show, because parts of it come from nodes and files.
#[async_trait]
pub trait Dialog: Send + Sync {
    /// Tells of progress. A script that reads JSON gets no notes.
    fn note(&self, text: &str);

    /// Tells of something that also a script must hear.
    fn warn(&self, text: &str);

    /// Shows what a person must read before the next question.
    fn explain(&self, text: &str);

    /// Tells of a failure after which the procedure goes on.
    fn report_failure(&self, error: &Error);

    /// Tells that standard output now has the content of a file, so that nothing else may go there.
    fn reserve_stdout(&self) {}

    /// Returns whether a person is there to answer.
    fn can_ask(&self) -> bool;

    /// Asks, and returns the answer without white space around it. Fails if there is no answer.
    async fn ask(&self, question: Question<'_>) -> Result<String, Error>;

    /// Asks for a passphrase or a PIN, and does not show the answer.
    async fn ask_secret(&self, text: &str) -> Result<Zeroizing<String>, Error>;
}

/// The text is for a person. A program decides by the topic.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    pub topic: Topic,
    pub text: &'a str,
}

/// What a question is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// Whether to make the change that has just been explained.
    Proceed,
    /// Whether a fingerprint is the one that the other people have read out.
    Fingerprint,
    /// Whether the custodian knows a node that wants their share.
    UnknownNode,
    /// Whether to unseal a node whose reason for being sealed has just been shown.
    Unseal,
    /// Whether to delete an old share, of which the custodian has destroyed all other copies.
    DeleteShare,
    /// A value that no option has given.
    Value,
}

impl Topic {
    /// Makes a question on this topic.
    pub fn question(self, text: &str) -> Question<'_> {
        Question { topic: self, text }
    }
}

impl dyn Dialog + '_ {
    /// Asks for yes or no. Fails only if there is no answer.
    pub async fn agrees(&self, topic: Topic, text: &str) -> Result<bool, Error> {
        let answer = self.ask(topic.question(&format!("{text} [y/N]"))).await?;
        Ok(is_yes(&answer))
    }

    /// Fails unless the person agrees, or `has_agreed` by an option.
    pub async fn confirm(&self, topic: Topic, text: &str, has_agreed: bool) -> Result<(), Error> {
        if has_agreed || self.agrees(topic, text).await.unwrap_or(false) {
            return Ok(());
        }
        Err(Error::NothingDone {
            problem: "you did not agree".to_owned(),
            remedy: "answer y, or add --yes",
        })
    }

    /// Asks twice for a new passphrase. Fails if the answers differ.
    pub async fn choose_secret(&self, text: &str) -> Result<Zeroizing<String>, Error> {
        let typed = self.ask_secret(text).await?;
        if typed != self.ask_secret("Once more:").await? {
            return Err(Error::NothingDone {
                problem: "the two passphrases differ".to_owned(),
                remedy: "run the command again",
            });
        }
        Ok(typed)
    }
}

pub(crate) fn is_yes(answer: &str) -> bool {
    ["y", "yes"].contains(&answer.to_lowercase().as_str())
}
