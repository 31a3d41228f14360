//! Tells `conclave status` how fast a node catches up. It compares two answers of the node, a second apart.

use crate::limits::CATCHING_UP_PAUSE;
use conclave_client::v1::NodeStatus;
use indicatif::{HumanBytes, HumanDuration};

/// Each answer comes with the last entry that the cluster had committed then.
pub(super) fn describe(before: (&NodeStatus, u64), now: (&NodeStatus, u64)) -> String {
    let is_snapshot = now.0.snapshot_bytes > 0;
    let [(done_before, all_before), (done, all)] = [before, now].map(|(node, committed)| {
        if is_snapshot {
            (node.snapshot_received_bytes, now.0.snapshot_bytes)
        } else {
            (node.applied_index, committed)
        }
    });
    let (percent, rate) = (
        done.saturating_mul(100) / all.max(1),
        done.saturating_sub(done_before),
    );
    let left = all.saturating_sub(done);
    let gain = all_before.saturating_sub(done_before).saturating_sub(left);
    let time = match left.checked_div(gain).and_then(|it| u32::try_from(it).ok()) {
        Some(pauses) => format!("about {} left", HumanDuration(CATCHING_UP_PAUSE * pauses)),
        None if left == 0 => "nearly done".to_owned(),
        None => "not getting closer".to_owned(),
    };
    if is_snapshot {
        format!(
            "{percent}% of a snapshot of {}, {}/s, {time}",
            HumanBytes(all),
            HumanBytes(rate)
        )
    } else {
        format!("{percent}% of the log, {rate} entries/s, {time}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_allows_for_new_entries() {
        let at = |applied_index| NodeStatus {
            applied_index,
            ..NodeStatus::default()
        };
        assert_eq!(
            describe((&at(700), 3_800), (&at(1_000), 4_000)),
            "25% of the log, 300 entries/s, about 30 seconds left"
        );
        assert!(describe((&at(900), 3_800), (&at(1_000), 4_000)).ends_with("not getting closer"));
        let has = |mib: u64| NodeStatus {
            snapshot_received_bytes: mib << 20,
            snapshot_bytes: 100 << 20,
            ..at(0)
        };
        assert_eq!(
            describe((&has(40), 9), (&has(50), 9)),
            "50% of a snapshot of 100.00 MiB, 10.00 MiB/s, about 5 seconds left"
        );
    }
}
