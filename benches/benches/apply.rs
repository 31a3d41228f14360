//! Benchmarks how the replicated state machine applies batches of use records.

mod timing;

use conclave_benches::uses::{Batches, RECORDS, formed, with_keys};
use conclave_core::{
    Access, Call, Command, KeyName, LogIndex, Outcome, Pairs, Permission, PrincipalName, Target,
    Verdict, no_signatures,
};
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};

/// Keys in the state whose digest is taken.
const KEYS: u32 = 100_000;

fn batches(c: &mut Criterion) {
    let (state, index) = formed();
    let mut batches = Batches::new();
    let mut group = c.benchmark_group("apply");
    for records in RECORDS {
        let command = batches.next(records);
        group.throughput(Throughput::Elements(records));
        group.bench_function(BenchmarkId::new("uses", records), |b| {
            b.iter_batched(
                || (state.clone(), command.clone()),
                |(mut state, command)| {
                    let outcome = state.apply(index, command, no_signatures);
                    assert!(
                        matches!(outcome, Outcome::Verdicts(_)),
                        "the batch is recorded"
                    );
                    let changes = state.take_changes();
                    (state, changes)
                },
                BatchSize::SmallInput,
            );
        });
    }
    group.finish();
}

/// What only one thread of a leader can do for a batch, without Raft's own work: it encodes the batch, decodes it, and applies it.
fn serial(c: &mut Criterion) {
    let mut state = with_keys(1_000);
    let (mut callers, mut pipeline) = (Batches::of(&state), Batches::new());
    let mut group = c.benchmark_group("serial");
    for count in RECORDS {
        let mut stages = |records| {
            let bytes = pipeline.batch(records).encode();
            let command = Command::decode(&bytes).expect("it was just encoded");
            let outcome = state.apply(LogIndex(u64::MAX), command, no_signatures);
            assert!(matches!(outcome, Outcome::Verdicts(all) if !all.contains(&Verdict::Retry)));
            drop(state.take_changes());
        };
        group.throughput(Throughput::Elements(count));
        group.bench_function(BenchmarkId::new("uses", count), |b| {
            b.iter_batched(
                || callers.records(count),
                &mut stages,
                BatchSize::PerIteration,
            );
        });
    }
    group.finish();
}

/// Each node takes this digest when one of the nodes has started (docs/adr/0022).
fn digest(c: &mut Criterion) {
    let state = with_keys(KEYS);
    c.bench_function(&format!("digest/{KEYS} keys"), |b| {
        b.iter(|| state.digest());
    });
}

/// 10,000 rules: 100 principals with 5 rules each, on each of 20 keyrings. Each decision is for another principal and keyring.
fn decide(c: &mut Criterion) {
    let lines = (0..10_000).map(|n| {
        format!(
            "allow app-{} decrypt on ring-{} when context.tenant = t{}",
            n % 100,
            n / 500,
            n / 100 % 5
        )
    });
    let access: Access = lines
        .chain(["deny * export on *".to_owned()])
        .map(|it| it.parse().expect("a good rule"))
        .collect();
    let names = (0..2_000).filter_map(|n| {
        Some((
            PrincipalName::new(&format!("app-{}", n * 37 / 20 % 100)).ok()?,
            KeyName::new(&format!("ring-{}/k", n % 20)).ok()?,
        ))
    });
    let names: Vec<_> = names.collect();
    for (outcome, tenant) in [("allowed", "t4"), ("refused", "t5")] {
        let (context, mut names) = (
            Pairs::new([("tenant".into(), tenant.into())].into()).ok(),
            names.iter().cycle(),
        );
        c.bench_function(&format!("decide/{outcome}"), |b| {
            b.iter(|| {
                let (who, key) = names.next().expect("a cycle has no end");
                let decided = access.decide(
                    &Call {
                        context: context.as_ref(),
                        ..Call::of(who)
                    },
                    Permission::Decrypt,
                    Target::key(key, None),
                );
                assert_eq!(decided.is_ok(), outcome == "allowed");
            });
        });
    }
}

criterion_group! { name = benches; config = timing::short(); targets = batches, serial, digest, decide }
criterion_main!(benches);
