//! Each node erases what was destroyed, and has the time for it.

use crate::incidents::cluster::{Cluster, DAY, create, destroy};
use crate::incidents::destruction::deactivated;
use conclave_core::{Body, Change, KeyState, NodeId, Refusal, Revision, TimeMs, Written};

pub(crate) fn erased(cluster: &mut Cluster, node: u64, through: u64) -> Result<Written, Refusal> {
    let through = Revision(through);
    cluster.by_node(node, Change::Erased { through })
}

/// The log says which nodes have erased destroyed material. Each node reports only for itself, and no more than was destroyed.
#[test]
fn erasure_is_told_by_each_node_of_itself() {
    let mut cluster = deactivated();
    assert_eq!(
        erased(&mut cluster, 1, 1),
        Err(Refusal::Conflict),
        "nothing was destroyed"
    );
    cluster.must("root", destroy("a/k", None, 1));
    cluster.time += DAY;
    cluster.apply(Body::Tick);
    let destroyed = cluster.index;
    let by_hand = Change::Erased {
        through: Revision(destroyed),
    };
    let answer = cluster.write("root", by_hand);
    assert!(matches!(answer, Err(Refusal::PermissionDenied(_))));
    let due = |cluster: &Cluster| [1, 2].map(|node| cluster.state.erasures().due(NodeId(node)));
    let all = Some(Revision(destroyed));
    assert_eq!(due(&cluster), [all, all]);
    assert_eq!(
        erased(&mut cluster, 1, destroyed + 1),
        Err(Refusal::Conflict)
    );
    assert_eq!(erased(&mut cluster, 1, destroyed), Ok(Written::Done));
    assert_eq!(
        erased(&mut cluster, 1, destroyed),
        Err(Refusal::Conflict),
        "once"
    );
    assert_eq!(due(&cluster), [None, all]);
    let has = |node| {
        cluster
            .state
            .erasures()
            .has_erased(NodeId(node), Revision(destroyed))
    };
    assert_eq!([has(1), has(2)], [true, false]);
    let last = cluster.leaves().pop().expect("there are records");
    assert_eq!(
        (last.operation.as_str(), last.node_id),
        ("EraseKeyMaterial", 1)
    );
    assert_eq!(last.detail, format!("destroyed up to revision {destroyed}"));
}

/// Each destruction makes each node rewrite its files and take a new snapshot. With a destruction every second, a node with many
/// keys would never have a snapshot, and its log would fill its disk.
#[test]
fn nodes_have_time_to_erase_what_was_destroyed() {
    let mut cluster = deactivated();
    let asked = cluster.time;
    for n in 0..200 {
        cluster.time = asked + n * 1_000;
        let name = format!("b/{n}");
        let id = u8::try_from(n + 10).expect("few");
        cluster.must("root", create(&name, id, Some(u64::MAX)));
        cluster.must("root", destroy(&name, None, 1));
    }
    let mut rounds = Vec::new();
    for second in 0..1_300 {
        cluster.time = asked + DAY + second * 1_000;
        let before = cluster.state.erasures().destroyed();
        if cluster.state.is_due(TimeMs(cluster.time)) {
            cluster.apply(Body::Tick);
        }
        if cluster.state.erasures().destroyed() > before {
            rounds.push(second);
        }
    }
    assert!(rounds.into_iter().eq((0..=60).chain([600])));
    let waits = |state| state == KeyState::DestroyScheduled;
    assert!(
        cluster
            .state
            .keys()
            .list("", None)
            .all(|key| !waits(key.info.state))
    );
    assert_eq!(cluster.reloaded(), cluster.state);
}
