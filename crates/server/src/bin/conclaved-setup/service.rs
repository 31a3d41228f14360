//! Starts the node's service, and waits until the node listens.

use crate::files::{self, USER};
use crate::system::{property, show_journal, systemctl, user_id};
use anyhow::{Result, bail};
use conclave_server::config::Outline;
use conclave_server::limits::{SETUP_START_MAX, SETUP_START_PAUSE};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

/// The state of a socket in `/proc/PID/net/tcp`.
const LISTENING: &str = "0A";

pub(crate) async fn start(node: &Outline) -> Result<()> {
    systemctl(&["--quiet", "enable", "conclaved"])?;
    // A node that has its certificate may be unsealed. One that waits must load the new invitation.
    let verb = if node.has_certificate() {
        "start"
    } else {
        "restart"
    };
    let begun = Instant::now();
    // After a failure, the node has no process, and the journal says why.
    drop(systemctl(&["--quiet", verb, "conclaved"]));
    let pid = property("conclaved", "MainPID")?;
    let mut has_listened = false;
    let problem = loop {
        tokio::time::sleep(SETUP_START_PAUSE).await;
        if pid == "0" || property("conclaved", "MainPID")? != pid {
            break "has stopped".to_owned();
        }
        if begun.elapsed() >= SETUP_START_MAX {
            break format!(
                "does not listen after {} seconds",
                SETUP_START_MAX.as_secs()
            );
        }
        // A node that waits for its certificate has one port. Any other node first opens only the port for metrics.
        let listens = count_ports(&pid) > usize::from(node.has_certificate());
        // A node opens its ports one after the other, and ends if one is taken. So we look twice.
        if listens && has_listened {
            return Ok(());
        }
        has_listened = listens;
    };
    let of_node = format!("_UID={}", user_id(USER)?);
    show_journal("conclaved.service", begun.elapsed(), &["+", &of_node])?;
    bail!(
        "the node {problem}. Correct the cause, and run this command again. See also: journalctl --unit conclaved"
    )
}

/// Counts the ports at which the process listens.
fn count_ports(pid: &str) -> usize {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    let open: BTreeSet<_> = descriptors
        .filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
        .collect();
    let tables = ["tcp", "tcp6"].map(|table| files::read(&format!("/proc/{pid}/net/{table}")));
    let sockets = tables.iter().flatten().flat_map(|table| table.lines());
    let is_own_listener = |socket: &&str| {
        let columns: Vec<_> = socket.split_whitespace().collect();
        matches!(columns[..], [_, _, _, LISTENING, _, _, _, _, _, inode, ..]
            if open.contains(&PathBuf::from(format!("socket:[{inode}]"))))
    };
    sockets.filter(is_own_listener).count()
}
