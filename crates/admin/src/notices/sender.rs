//! The loop of a sender: looks at status, and delivers what is news.

use super::circle::Circle;
use super::look::{Look, exchange};
use super::message::Message;
use super::target::Target;
use super::tracker::{News, Tracker};
use crate::limits::{
    NOTICE_BLIND_TURN, NOTICE_LOOK_PAUSE, NOTICE_RECONNECT_INTERVAL, NOTICE_RETRY_PAUSE,
    NOTICE_TURN, STATUS_MAX,
};
use crate::renew::keep_current;
use crate::{Context, Error, files};
use conclave_client::{Client, v1};
use conclave_core::sha256;
use conclave_env::Entropy;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Any other file is not overwritten.
const MEMORY_START: &[u8] = b"{\"secret\":[";

/// What a sender keeps across restarts. Without it, the sender is a newcomer, and may repeat the open warnings.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Memory {
    secret: [u8; 32],
    /// Empty until the sender has seen the cluster after its ceremony.
    cluster: String,
    tracker: Tracker,
    circle: Circle,
}

struct Sender<'a> {
    target: &'a Target,
    machine: &'a str,
    context: Context<'a>,
    started: Instant,
    memory: Memory,
    /// When and why the last notice failed.
    failure: Option<(Instant, String)>,
}

/// Sends notices until the future is dropped. `file` has the sender's memory. Fails only at the start: if a new sender cannot write
/// the file, or has no certificate.
pub async fn run(
    target: &Target,
    file: &Path,
    machine: &str,
    entropy: &dyn Entropy,
    context: Context<'_>,
) -> Result<(), Error> {
    let memory = Memory::load(file, entropy, context)?;
    let mut stored = memory.bytes();
    if memory.cluster.is_empty() {
        context.client()?;
        files::replace(file, &stored)?;
    }
    let mut sender = Sender {
        target,
        machine,
        context,
        started: Instant::now(),
        memory,
        failure: None,
    };
    loop {
        keep_current(context).await;
        let (client, connected) = (context.client(), Instant::now());
        while connected.elapsed() < NOTICE_RECONNECT_INTERVAL {
            Box::pin(sender.round(client.as_ref())).await;
            let bytes = sender.memory.bytes();
            if bytes != stored {
                // A full disk is a reason for a notice, and must not stop the sender.
                if let Err(error) = files::replace(file, &bytes) {
                    context.dialog.report_failure(&error);
                }
                stored = bytes;
            }
            let [jitter] = entropy.draw();
            sleep(NOTICE_LOOK_PAUSE + Duration::from_millis(8 * u64::from(jitter))).await;
        }
    }
}

impl Memory {
    fn load(file: &Path, entropy: &dyn Entropy, context: Context<'_>) -> Result<Self, Error> {
        files::check_is_file(file)?;
        let new = || Self {
            secret: entropy.draw(),
            ..Self::default()
        };
        let bytes = match std::fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(new()),
            read => read.map_err(Error::file("read", file))?,
        };
        // A power failure can leave a file of zeros.
        if bytes.iter().any(|byte| *byte != 0) && !bytes.starts_with(MEMORY_START) {
            return Err(Error::Exists { path: file.into() });
        }
        Ok(serde_json::from_slice(&bytes).unwrap_or_else(|_| {
            let warning = "the sender's memory is damaged, so it may repeat some notices";
            context.dialog.warn(warning);
            new()
        }))
    }

    fn bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only texts and numbers")
    }
}

impl Sender<'_> {
    async fn round(&mut self, client: Result<&Client, &Error>) {
        let look = match client {
            Ok(client) => Look::take(client, &self.report()).await,
            Err(error) => Look::without_status(error),
        };
        // The ceremony gives the sender its rule, and people are watching until then.
        if self.memory.cluster.is_empty() && look.awaits_ceremony {
            return;
        }
        let turn = self.take_in(&look);
        let may_try =
            (self.failure.as_ref()).is_none_or(|(at, _)| at.elapsed() >= NOTICE_RETRY_PAUSE);
        if may_try
            && self.deliver(turn).await
            && let Ok(client) = client
        {
            let quick = client.with_deadline(STATUS_MAX);
            exchange(&quick, look.nodes, &self.report()).await;
        }
    }

    /// Returns how long news must wait for the senders before us.
    fn take_in(&mut self, look: &Look) -> Duration {
        let (now, time) = (self.started.elapsed(), self.context.clock.now());
        let Memory {
            secret,
            cluster,
            tracker,
            circle,
        } = &mut self.memory;
        if let Some(seen) = &look.cluster {
            cluster.clone_from(seen);
        }
        tracker.observe(&look.warnings, |open| look.cannot_see(open), now, time);
        circle.see_members(look.nodes.iter(), now);
        let Some(reports) = &look.reports else {
            return NOTICE_BLIND_TURN * circle.rank();
        };
        circle.see_senders(reports, &sha256(secret), now);
        let believed = reports.iter().filter(|report| circle.believes(report));
        tracker.learn(believed.flat_map(|report| &report.delivered), now);
        NOTICE_TURN * circle.rank()
    }

    /// Sends one notice, if there is a reason. What does not fit waits for the next round. Returns whether it has tried.
    async fn deliver(&mut self, turn: Duration) -> bool {
        let (now, memory) = (self.started.elapsed(), &mut self.memory);
        let (mut news, mut newcomers) = (memory.tracker.due(turn, now), memory.circle.due(now));
        if news.is_empty() && newcomers.is_empty() && self.failure.is_none() {
            return false;
        }
        let cluster: String = memory.cluster.chars().take(8).collect();
        let title = format!("Conclave {cluster}, from {}", self.machine);
        let mut message = Message::new(&title);
        if self.failure.is_some() {
            message.push("Earlier notices from this machine failed, so this one may be late.");
        }
        let has_begins = news.iter().any(|news| !news.has_ended);
        news.retain(|news| message.push(&line(news, has_begins)));
        newcomers.retain(|(_, line)| message.push(line));
        if let Err(why) = self.target.deliver(&message).await {
            let warning = format!("a notice has failed, and will be repeated: {why}");
            self.context.dialog.warn(&warning);
            self.failure = Some((Instant::now(), why));
            return true;
        }
        self.context.dialog.note(message.text());
        self.failure = None;
        for News { id, has_ended, .. } in news {
            memory.tracker.note(id, has_ended, self.context.clock.now());
        }
        for (id, _) in newcomers {
            memory.circle.note_announced(id);
        }
        true
    }

    fn report(&self) -> v1::ReportNoticesRequest {
        let problem = self.failure.as_ref().map(|(_, why)| why.clone());
        v1::ReportNoticesRequest {
            sender_secret: self.memory.secret.into(),
            machine: self.machine.to_owned(),
            problem: problem.unwrap_or_default(),
            delivered: self.memory.tracker.delivered(),
        }
    }
}

/// A warning that lists its subjects ends when the list changes, and another one begins.
fn line(news: &News, may_be_replaced: bool) -> String {
    let label = match (news.has_ended, news.warning.is_urgent) {
        (false, true) => "Act now",
        (false, false) => "Act soon",
        (true, _) if may_be_replaced => "Ended or changed",
        (true, _) => "Ended",
    };
    format!("{label}: {}.", news.warning.text)
}
