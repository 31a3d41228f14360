//! Tests that destroyed material and forgotten personal data are in no file of any node. The tests search real disks.

use crate::support::{Cluster, grant, soon, write_with};
use conclave_core::audit::forgotten_by;
use conclave_core::{
    Actor, Algorithm, AuditSequence, Authentication, Body, Change, Command, Custodian, Custody,
    Generation, KekNumber, KeyId, KeyName, KeySpec, KeyState, Later, NodeId, Pairs, PrincipalName,
    Protection, RequestId, Revision, RootWrapped, SetId, TimeMs, WaitingPeriod, Wrapped,
};
use conclave_raft::EraseError;
use std::fs;
use std::path::{Path, PathBuf};

const DAY: u64 = 86_400_000;
/// The wrapped material of two keys. Only the first key will be destroyed.
const MATERIAL: [[u8; 61]; 2] = [
    *b"a41f-wrapped-material-of-a-version-that-is-to-be-destroyed-9d",
    *b"c730-wrapped-material-of-a-version-that-is-to-be-there-on-and",
];

fn wrapped(blob: &[u8]) -> Wrapped {
    Wrapped {
        kek: KekNumber(1),
        blob: blob.to_vec(),
        tag: Vec::new(),
    }
}

const CUSTODIANS: [&str; 2] = ["dora", "emil"];
const PROOF: [u8; 32] = [6; 32];

fn custody() -> Custody {
    let custodian = |name: &str| {
        let principal = PrincipalName::new(name).unwrap();
        Custodian::new(principal, format!("age1{name}"), &PROOF)
    };
    Custody {
        set: SetId([2; 16]),
        generation: Generation(1),
        threshold: 2,
        custodians: CUSTODIANS.map(custodian).into(),
        check_value: [4; 32],
        wrapped: RootWrapped {
            hsm_kek: wrapped(&[1; 40]),
            software_kek: wrapped(&[2; 40]),
            integrity_key: wrapped(&[3; 40]),
            audit_signing_key: wrapped(&[4; 40]),
        },
        audit_verifier_key: "audit+1".to_owned(),
        later: Later::default(),
    }
}

fn name(number: u8) -> KeyName {
    KeyName::new(&format!("demo/{number}")).unwrap()
}

fn create(number: u8) -> Change {
    Change::CreateKey {
        spec: KeySpec {
            name: name(number),
            algorithm: Algorithm::Aes256Gcm,
            protection: Protection::Software,
            labels: Pairs::default(),
            pre_active: true,
            activate_at: None,
            rotate_every: None,
            rewrap: conclave_core::RewrapPolicy::default(),
            exportable: false,
            later: Later::default(),
        },
        id: KeyId([number; 16]),
        set: SetId([2; 16]),
        material: Box::new(wrapped(&MATERIAL[usize::from(number)]).into()),
    }
}

fn destroy(number: u8) -> Change {
    Change::ScheduleDestruction {
        name: name(number),
        version: None,
        after: WaitingPeriod::from_ms(DAY).unwrap(),
        unused_for_ms: None,
    }
}

fn write(request: u8, actor: Actor, change: Change) -> Command {
    write_with(0, |it| {
        (it.request, it.actor, it.change) = (RequestId([request; 16]), actor, change);
    })
}

fn principal(name: &str) -> Actor {
    Actor::Principal(
        PrincipalName::new(name).unwrap(),
        Authentication::Certificate([1; 32]),
    )
}

/// The files below a directory that contain these bytes. Skips files that a running node removes meanwhile.
fn find(dir: &Path, needle: &[u8]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(find(&path, needle));
        } else if fs::read(&path).is_ok_and(|bytes| memchr::memmem::find(&bytes, needle).is_some())
        {
            found.push(path);
        }
    }
    found
}

impl Cluster {
    fn holding(&self, id: u64, number: usize) -> Vec<PathBuf> {
        find(&self.directory(id).unwrap(), &MATERIAL[number])
    }

    /// Does what the server does: erases, tries again if necessary, and reports the erasure to the log.
    async fn erase(&self, id: u64) {
        let due = |node| {
            self.replica(id)
                .with_state(|state| state.erasures().due(NodeId(node)))
        };
        let through = due(id).expect("something was destroyed");
        let deadline = soon();
        loop {
            match self.replica(id).erase(through).await {
                Ok(()) => break,
                Err(EraseError::Unfinished { .. }) if tokio::time::Instant::now() < deadline => {}
                Err(error) => panic!("node {id}: {error}"),
            }
        }
        let erased = Change::Erased { through };
        let request = u8::try_from(100 + id).unwrap();
        self.must(id, write(request, Actor::Node, erased)).await;
    }

    /// Checks that the nodes have no material of the first key, and still have that of the second.
    fn assert_erased(&self, nodes: &[u64]) {
        for id in nodes {
            let found = self.holding(*id, 0);
            assert!(found.is_empty(), "node {id}: {found:?}");
            assert!(
                !self.holding(*id, 1).is_empty(),
                "node {id} erased too much"
            );
        }
    }

    /// A cluster with two keys. Every node has their material in its log, its rows and its snapshots.
    async fn with_two_keys() -> Self {
        let mut cluster = Self::prepare_real(3).await;
        (cluster.snapshot_every, cluster.keep) = (60, 1 << 20);
        cluster.form().await;
        let recipient = |name| format!("age1{name}");
        let join = |name| {
            (
                name,
                Change::JoinCustody {
                    recipient: recipient(name),
                },
            )
        };
        let (set, proof) = (SetId([2; 16]), PROOF);
        let confirm = |name| (name, Change::ConfirmShare { set, proof });
        let init = Change::InitCustody(Box::new(custody()));
        let mut changes = Vec::from(CUSTODIANS.map(join));
        changes.push(("admin", init));
        changes.extend(CUSTODIANS.map(confirm));
        changes.extend([create(0), create(1)].map(|change| ("admin", change)));
        for (request, (by, change)) in (1..).zip(changes) {
            cluster.must(1, write(request, principal(by), change)).await;
        }
        for number in 0..100 {
            cluster.must(1 + number % 3, grant(number)).await;
        }
        cluster.converge().await;
        // A slow node may have taken its first snapshot so late that its second one is not due yet.
        for id in 1..=3 {
            cluster.replica(id).trigger_snapshot().await;
        }
        cluster
            .eventually("snapshots", |cluster| {
                let taken = |id: &u64| cluster.replica(*id).status().snapshot > 60;
                cluster.nodes.keys().all(taken).then_some(())
            })
            .await;
        for id in 1..=3 {
            let found = cluster.holding(id, 0);
            for place in ["log", "state", "checkpoints"] {
                let is_there = |path: &PathBuf| path.components().any(|it| it.as_os_str() == place);
                assert!(
                    found.iter().any(is_there),
                    "{place} of node {id}: {found:?}"
                );
            }
        }
        cluster
    }

    fn erased(&self, id: u64, through: Revision) -> Vec<u64> {
        let all = self.disks.keys().copied();
        self.replica(id).with_state(|state| {
            all.filter(|it| state.erasures().has_erased(NodeId(*it), through))
                .collect()
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_destroyed_is_in_no_file_of_any_node() {
    let mut cluster = Cluster::with_two_keys().await;
    let away = cluster.followers().await[0];
    cluster.stop(away).await;
    let here = cluster.running();
    cluster
        .must(here[0], write(4, principal("admin"), destroy(0)))
        .await;
    for number in 100..130 {
        cluster.must(here[0], grant(number)).await;
    }
    let date = TimeMs(2 * DAY);
    for clock in cluster.clocks.values() {
        clock.set(date);
    }
    cluster
        .eventually("its date", |it| {
            let is_there = |id: &u64| it.replica(*id).time() >= Some(date);
            here.iter().all(is_there).then_some(())
        })
        .await;
    let tick = Command::new(NodeId(here[0]), Body::Tick);
    cluster.propose(here[0], tick).await.unwrap();
    cluster.converge().await;
    let (state, end) = cluster.replica(here[0]).with_state(|state| {
        let info = &state.keys().get(&name(0)).unwrap().info;
        (info.state, info.destruction.clone())
    });
    assert_eq!(state, KeyState::Destroyed);
    let destroyed = end.unwrap().done.unwrap().revision;
    for id in &here {
        assert!(
            !cluster.holding(*id, 0).is_empty(),
            "node {id} has not erased it yet"
        );
    }
    // All nodes erase at the same time, as in a real cluster.
    futures::future::join_all(here.iter().map(|id| cluster.erase(*id))).await;
    cluster.converge().await;
    cluster.assert_erased(&here);
    assert_eq!(cluster.erased(here[0], destroyed), here);
    assert!(!cluster.holding(away, 0).is_empty(), "it was away");

    cluster.run(away).await;
    cluster.converge().await;
    cluster.erase(away).await;
    cluster.assert_erased(&[1, 2, 3]);
    // Nothing brings the material back.
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    cluster.run_all().await;
    for number in 130..260 {
        cluster.must(1 + number % 3, grant(number)).await;
    }
    cluster.converge().await;
    cluster.assert_erased(&[1, 2, 3]);
    for id in 1..=3 {
        let all = cluster.erased(id, destroyed);
        assert_eq!(all, [1, 2, 3], "as node {id} knows it");
        assert_eq!(
            cluster
                .replica(id)
                .with_state(|it| it.erasures().due(NodeId(id))),
            None
        );
    }
}

/// The address of a caller who wants to be forgotten.
const ADDRESS: &str = "5e90-the-address-of-a-caller-who-wants-to-be-forgotten-71:4711";

#[tokio::test(flavor = "multi_thread")]
async fn what_was_forgotten_is_in_no_file_of_any_node() {
    let cluster = Cluster::with_two_keys().await;
    let command = write_with(200, |it| it.source = ADDRESS.to_owned());
    cluster.must(1, command).await;
    cluster.converge().await;
    let size = cluster.replica(1).with_state(|state| state.audit().size());
    let record = AuditSequence(size - 1);
    let stored = |id| cluster.replica(id).personal_data(record, 1).unwrap();
    let holding = |id| find(&cluster.directory(id).unwrap(), ADDRESS.as_bytes());
    for id in 1..=3 {
        assert_eq!(stored(id)[0].0, record);
        assert!(!holding(id).is_empty(), "node {id}");
    }
    let records = [record].into();
    let forget = Change::ForgetPersonalData { records };
    cluster.must(1, write(50, principal("admin"), forget)).await;
    cluster.converge().await;
    futures::future::join_all((1..=3).map(|id| cluster.erase(id))).await;
    for id in 1..=3 {
        assert_eq!(forgotten_by(&stored(id)[0].1), Some(AuditSequence(size)));
        assert!(holding(id).is_empty(), "node {id}: {:?}", holding(id));
        assert!(!cluster.holding(id, 0).is_empty(), "node {id} erased keys");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn personal_data_is_not_rewritten_again_after_a_start() {
    let mut cluster = Cluster::with_two_keys().await;
    let records = [AuditSequence(1)].into();
    let forget = Change::ForgetPersonalData { records };
    cluster.must(1, write(50, principal("admin"), forget)).await;
    cluster.converge().await;
    let id = cluster.followers().await[0];
    cluster.erase(id).await;
    cluster.converge().await;
    cluster.stop(id).await;
    let mut files = find(&cluster.directory(id).unwrap(), b"127.0.0.1:1");
    files.retain(|it| {
        it.extension().is_some_and(|it| it == "sst")
            && it.components().any(|it| it.as_os_str() == "state")
    });
    assert!(!files.is_empty());
    cluster.run(id).await;
    cluster.converge().await;
    let through = cluster
        .replica(id)
        .with_state(|state| state.erasures().destroyed());
    cluster.replica(id).erase(through).await.unwrap();
    assert!(files.iter().all(|it| it.exists()), "{files:?}");
}
