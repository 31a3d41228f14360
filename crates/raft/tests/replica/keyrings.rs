//! Tests the index of keyrings.

use crate::archive::fill;
use crate::support::{Cluster, grant, is_done, write_with};
use conclave_core::{AuditSequence, Change, Feature, Level};

/// The records about `ring-1`, and how many leaves the node has read for them.
fn list(cluster: &Cluster, id: u64, start: u64) -> (Vec<u64>, usize) {
    let (mut records, mut examined, mut next) = (Vec::new(), 0, AuditSequence(start));
    loop {
        let found = cluster
            .replica(id)
            .audit_records_about("ring-1", next)
            .unwrap();
        if found.examined == 0 {
            return (records, examined);
        }
        records.extend(found.leaves.iter().map(|(record, _)| record.0));
        (examined, next) = (examined + found.examined, found.next);
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_is_the_same_with_any_part_of_the_index() {
    let mut cluster = Cluster::prepare(3).await;
    cluster.form().await;
    cluster.stop(3).await;
    let mut own = Vec::new();
    // The last two are in the second segment. `ring-10` begins like `ring-1`.
    for (number, others) in (0..).zip([0..1, 1..40, 40..66, 66..67, 67..67]) {
        own.push(cluster.converge().await.0);
        cluster.propose(1, grant(1_000 + number)).await.unwrap();
        fill(&cluster, others).await;
        cluster.propose(1, grant(10_000 + number)).await.unwrap();
    }
    assert_eq!(cluster.replica(1).index_keyrings().await, Ok(false));
    let mut to = Level::FIRST;
    while !to.has(Feature::AuditIndex) {
        to = to.next();
        let number = cluster.converge().await.0;
        let raise = write_with(number, |it| it.change = Change::RaiseLevel { to });
        assert!(is_done(&cluster.propose(1, raise).await.unwrap()));
    }
    cluster.converge().await;
    for (is_more, examined) in [
        (true, 67_000..68_000),
        (true, 2_000..3_000),
        (false, 0..1_280),
    ] {
        let (records, read) = list(&cluster, 1, 0);
        assert!(
            records == own && examined.contains(&read),
            "{records:?} in {read}"
        );
        for (index, record) in own.iter().enumerate() {
            assert_eq!(list(&cluster, 1, *record).0, own[index..]);
            assert_eq!(list(&cluster, 1, record + 1).0, own[index + 1..]);
        }
        assert_eq!(cluster.replica(1).index_keyrings().await, Ok(is_more));
    }
    assert_eq!(list(&cluster, 1, u64::MAX), (Vec::new(), 0));

    // A snapshot brings the index with it.
    while cluster.replica(2).index_keyrings().await.unwrap() {}
    cluster.purge(&[1, 2]).await;
    cluster.run(3).await;
    cluster.converge().await;
    let (records, read) = list(&cluster, 3, 0);
    assert!(records == own && read < 1_280, "{records:?} in {read}");
}
