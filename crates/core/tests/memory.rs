//! Tests that keys, versions and registered data keys take no more memory than the state counts for them.

use crate::incidents::cluster::{
    Cluster, batch, create, create_as, grant, key, key_spec, ring, use_record, wrapped,
};
use conclave_core::limits::{DATA_KEY_BYTES, KEY_BYTES, PAIR_BYTES, VERSION_BYTES};
use conclave_core::{
    Change, DataKeyId, DataKeyUse, Direction, Later, NewDataKey, Operation, Pairs, UseRecord,
};
use std::process::Command;

/// Set in the process that measures.
const ALONE: &str = "CONCLAVE_TEST_ALONE";

/// The resident memory of this process, in bytes.
fn memory() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("the kernel says it");
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = resident.and_then(|it| it.trim().strip_suffix("kB"));
    let kib: usize = kib.expect("a size").trim().parse().expect("a number");
    kib * 1024
}

fn pairs(count: usize, length: usize) -> Pairs {
    let pair = |n: usize| (format!("{n:02}"), "v".repeat(length - 2));
    Pairs::new((0..count).map(pair).collect()).expect("within the limits")
}

fn bytes(texts: &Pairs) -> usize {
    let pairs = texts.iter();
    let bytes = pairs.map(|(name, value)| PAIR_BYTES + name.len() + value.len());
    bytes.sum()
}

/// Ids are in no order, like random ones.
fn id(n: usize) -> [u8; 16] {
    let mut id = [7; 16];
    let drawn = (n as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    id[..8].copy_from_slice(&drawn.to_be_bytes());
    id
}

/// Each key has its own keyring, and a long name with capitals.
fn create_keys(cluster: &mut Cluster, numbers: std::ops::Range<usize>, with: &Pairs) {
    let long = "K".repeat(60);
    for n in numbers {
        let mut spec = key_spec(&format!("ring-{n}/{long}/{long}/{long}"), None);
        spec.labels = with.clone();
        cluster.must("root", create_as(spec, id(n)));
        cluster.state.take_changes();
    }
}

fn rotate(cluster: &mut Cluster, count: usize) {
    for _ in 0..count {
        let key = cluster
            .state
            .keys()
            .get(&key("a/k"))
            .expect("it was created");
        let change = Change::RotateKey {
            name: key.info.name.clone(),
            id: key.info.id,
            version: key.next_version(),
            material: Box::new(wrapped().into()),
        };
        cluster.must("root", change);
        cluster.state.take_changes();
    }
}

fn register(cluster: &mut Cluster, numbers: std::ops::Range<usize>, with: &Pairs) {
    let generate = (Operation::GenerateDataKey, Direction::Protect);
    let used = cluster.decide("ann", generate, "a/k").expect("ann may");
    for n in numbers {
        let new = NewDataKey {
            id: DataKeyId(id(n)),
            wrapped: vec![1; 166].into(),
            labels: with.clone(),
            later: Later::default(),
        };
        let record = UseRecord {
            key: Some(used.clone()),
            data_key: Some(Box::new(DataKeyUse::Register(new))),
            context: with.clone(),
            ..use_record(&cluster.state, "")
        };
        cluster.apply(batch(1, n as u64, vec![record]));
        assert!(cluster.state.keys().data_key(DataKeyId(id(n))).is_some());
        cluster.state.take_changes();
    }
}

/// The test runs itself again in a new process, where no other test takes or frees memory.
#[test]
fn entries_take_what_is_counted_for_them() {
    if std::env::var_os(ALONE).is_some() {
        return measure();
    }
    let name = "memory::entries_take_what_is_counted_for_them";
    let run = Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", name, "--include-ignored"])
        .env(ALONE, "yes")
        .output()
        .expect("it starts");
    let output = String::from_utf8_lossy(&run.stdout);
    assert!(output.contains("ok. 1 passed"), "{run:?}");
}

fn measure() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 255, None));
    cluster.must("root", Change::add_rule(grant("ann", &ring("a"), "user")));
    let mut check = |count: usize, counted: usize, make: &dyn Fn(&mut Cluster)| {
        let before = memory();
        make(&mut cluster);
        let taken = memory().saturating_sub(before) / count;
        assert!(taken <= counted, "{taken} bytes, and {counted} are counted");
    };
    let version = VERSION_BYTES + wrapped().blob.len();
    let (none, small) = (Pairs::default(), pairs(1, 8));
    let (many, large) = (pairs(32, 4), pairs(32, 256));
    let mut next = 0;
    for (count, texts) in [(50_000, &none), (20_000, &many)] {
        let numbers = next..next + count;
        next += count;
        let make = |it: &mut Cluster| create_keys(it, numbers.clone(), texts);
        check(count, KEY_BYTES + version + bytes(texts), &make);
    }
    for (count, texts) in [
        (50_000, &none),
        (50_000, &small),
        (10_000, &many),
        (5_000, &large),
    ] {
        let numbers = next..next + count;
        next += count;
        let make = |it: &mut Cluster| register(it, numbers.clone(), texts);
        check(count, DATA_KEY_BYTES + 2 * bytes(texts), &make);
    }
    check(5_000, version, &|it| rotate(it, 5_000));
}
