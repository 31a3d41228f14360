//! The signals that end a command. The command is then dropped, which removes its temporary files and resets the terminal.

use crate::error::CliError;
use crate::limits::SIGNAL_GRACE;
use futures::future::select_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// Waits for a signal. Returns whether it is the usual request to stop.
///
/// A command that is stuck in a system call, such as the opening of a pipe without a reader, cannot be dropped. So the process ends a
/// little later in any case.
pub(crate) async fn next() -> bool {
    let (sender, receiver) = oneshot::channel();
    let arrival = listen();
    tokio::spawn(async move {
        let _ = sender.send(arrival.await);
        tokio::time::sleep(SIGNAL_GRACE).await;
        std::process::exit(CliError::Interrupted.exit_code().into());
    });
    receiver.await.unwrap_or(false)
}

fn listen() -> impl Future<Output = bool> {
    let usual = [SignalKind::terminate(), SignalKind::interrupt()];
    let others = [SignalKind::hangup(), SignalKind::quit()];
    let mut streams: Vec<_> = usual
        .into_iter()
        .chain(others.into_iter().filter(|it| is_fatal(*it)))
        .map(|it| signal(it).expect("these signals can be caught"))
        .collect();
    async move {
        let (_, index, _) = select_all(streams.iter_mut().map(|it| Box::pin(it.recv()))).await;
        index < usual.len()
    }
}

/// False if the parent, such as `nohup`, has set the signal to be ignored, or if the system does not say.
fn is_fatal(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|it| it.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|it| u128::from_str_radix(it.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & (1 << (kind.as_raw_value() - 1)) == 0)
}
