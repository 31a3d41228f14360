//! Tells people on the node's machine whether it serves: in `systemctl status`, and while it is sealed also in the log.

use conclave_proto::v1::SealState;
use conclave_server::NodeContext;
use conclave_server::limits::{CONDITION_LOOK_INTERVAL, SEALED_LOG_DELAY, SEALED_LOG_INTERVAL};
use std::convert::Infallible;
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::UnixDatagram;
use tokio::time::{Instant, sleep};

/// The target of the repeated lines in the log.
pub(crate) const TARGET: &str = module_path!();

pub(crate) async fn report(context: &NodeContext) -> Infallible {
    let systemd = std::env::var_os("NOTIFY_SOCKET");
    let (mut shown, mut log_at) = (String::new(), Instant::now() + SEALED_LOG_DELAY);
    loop {
        let (seal, now) = (context.current_seal_state(), Instant::now());
        let line = describe(seal, context);
        match seal {
            SealState::Sealed | SealState::Uninitialized if now < log_at => {}
            SealState::Sealed => {
                tracing::warn!("{line}");
                log_at = now + SEALED_LOG_INTERVAL;
            }
            SealState::Uninitialized => {
                tracing::info!("{line}");
                log_at = now + SEALED_LOG_INTERVAL;
            }
            SealState::Unsealed | SealState::Keyless | SealState::Unspecified => {
                log_at = now + SEALED_LOG_DELAY;
            }
        }
        if let Some(socket) = systemd.as_deref().filter(|_| line != shown) {
            match show(socket, &line) {
                Ok(()) => shown = line,
                Err(error) => tracing::debug!(%error, "systemd did not take the status"),
            }
        }
        sleep(CONDITION_LOOK_INTERVAL).await;
    }
}

fn describe(seal: SealState, context: &NodeContext) -> String {
    match (seal, context.seal.reason(), context.why_not_serving()) {
        (SealState::Keyless, ..) => {
            "this node uses no keys: it is a tiebreaker, or it leaves the cluster".to_owned()
        }
        (SealState::Uninitialized, ..) => {
            "this node is sealed, and knows of no ceremony yet: see `conclave status`".to_owned()
        }
        (_, Some(reason), _) => format!(
            "this node is sealed, and serves nobody ({}): have custodians run `conclave custody attend`",
            // A line break would begin another message to systemd.
            reason.replace(char::is_control, " ")
        ),
        (_, None, Some(why)) => format!("this node is unsealed, but {why}: see `conclave status`"),
        (_, None, None) => "this node is unsealed, and serves".to_owned(),
    }
}

/// Sends the text as `sd_notify` does, to a socket in the file system. Never waits.
fn show(socket: &OsStr, line: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    sender
        .send_to(format!("STATUS={line}").as_bytes(), socket)
        .map(drop)
}
