//! [`Target`]: the webhook or the program that gets the notices. No text of this module has the address of a webhook.

use super::message::Message;
use crate::Error;
use crate::https::{causes, client_builder};
use crate::limits::NOTICE_DEADLINE;
use conclave_input::{Input, Kind};
use conclave_pki::NoticeTarget;
use reqwest::Url;
use reqwest::header::CONTENT_TYPE;
use rustix::process::{Pid, Signal, kill_process_group};
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Marks a server of ntfy whose host does not show it.
const NTFY_PREFIX: &str = "ntfy+";

/// Its text says only which kind it is.
pub enum Target {
    /// Takes JSON with the field `text`, as Slack and Mattermost do.
    Chat(Url),
    /// Takes the text itself.
    Ntfy(Url),
    /// Gets the text on its standard input.
    Program(PathBuf),
}

impl Target {
    /// Reads a file with an address or a path. `-` is the standard input.
    pub fn read(path: &Path) -> Result<NoticeTarget, Error> {
        if path.to_string_lossy().contains("://") {
            return Err(Error::Usage {
                problem: "--notify-file has got an address".to_owned(),
                remedy: "write the address into a file, and give its name",
            });
        }
        let input = Input::read_or_stdin(path, Kind::TOKEN)?;
        Ok(NoticeTarget(input.text()?.trim().to_owned()))
    }

    pub fn parse(target: &NoticeTarget) -> Result<Self, Error> {
        let text = target.0.as_str();
        if text.starts_with('/') && !text.contains(char::is_control) {
            return Ok(Self::Program(text.into()));
        }
        let marked = text.strip_prefix(NTFY_PREFIX);
        let url = Url::parse(marked.unwrap_or(text)).ok().filter(|url| {
            ["http", "https"].contains(&url.scheme()) && !text.contains(char::is_whitespace)
        });
        let url = url.ok_or_else(|| Error::Usage {
            problem: "this is no target for notices".to_owned(),
            remedy: "give one address of a webhook, which begins with https://, or the whole path of a program on the nodes",
        })?;
        let is_ntfy = (url.host_str()).is_some_and(|host| host.split('.').next() == Some("ntfy"));
        Ok(if is_ntfy || marked.is_some() {
            Self::Ntfy(url)
        } else {
            Self::Chat(url)
        })
    }

    /// Fails with the cause.
    pub(super) async fn deliver(&self, message: &Message) -> Result<(), String> {
        let text = message.text();
        match self {
            Self::Chat(url) => post(url, "application/json", message.json().to_string()).await,
            Self::Ntfy(url) => post(url, "text/plain; charset=utf-8", text.to_owned()).await,
            Self::Program(path) => run(path, text).await,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Chat(_) => "the webhook",
            Self::Ntfy(_) => "the topic of ntfy",
            Self::Program(_) => "the program",
        })
    }
}

/// Does not read the answer's body, which may repeat the address.
async fn post(url: &Url, content_type: &str, body: String) -> Result<(), String> {
    let failed = |error| format!("the webhook cannot be reached: {}", causes(error));
    let client = client_builder(NOTICE_DEADLINE).build().map_err(failed)?;
    let request = client.post(url.clone()).header(CONTENT_TYPE, content_type);
    let status = request.body(body).send().await.map_err(failed)?.status();
    (status.is_success().then_some(())).ok_or_else(|| format!("the webhook answers {status}"))
}

/// No shell and no argument sees the text. The program's errors go to our log.
async fn run(path: &Path, text: &str) -> Result<(), String> {
    let failed = |error| format!("the program does not run: {error}");
    let mut command = Command::new(path);
    command.stdin(Stdio::piped()).stdout(Stdio::null());
    command.process_group(0).kill_on_drop(true);
    let mut child = command.spawn().map_err(failed)?;
    let mut input = child.stdin.take().expect("it is a pipe");
    let ended = tokio::time::timeout(NOTICE_DEADLINE, async {
        // A program need not read its input. Its exit code says whether it has succeeded.
        drop(input.write_all(format!("{text}\n").as_bytes()).await);
        drop(input);
        child.wait().await
    });
    let Ok(status) = ended.await else {
        // A script hangs in one of its children.
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let _has_ended = group.map(|group| kill_process_group(group, Signal::KILL));
        return Err("the program did not end in time".to_owned());
    };
    let status = status.map_err(failed)?;
    (status.success().then_some(())).ok_or_else(|| format!("the program has ended with {status}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_says_which_kind_a_target_is() {
        let kind = |text: &str| {
            let target = Target::parse(&NoticeTarget(text.to_owned()));
            target.map_or_else(|error| error.to_string(), |target| target.to_string())
        };
        assert_eq!(kind("https://chat.example/hooks/x"), "the webhook");
        assert_eq!(kind("https://ntfy.example/x"), "the topic of ntfy");
        assert_eq!(kind("ntfy+http://push.example/x"), "the topic of ntfy");
        assert_eq!(kind("/usr/local/bin/page"), "the program");
        for wrong in [
            "",
            "page",
            "ftp://a/x",
            "https://",
            "https://a/x\nhttps://b/y",
        ] {
            assert_eq!(kind(wrong), "this is no target for notices");
        }
    }
}
