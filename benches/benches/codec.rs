//! Benchmarks the encoding of batches of use records. A leader encodes them, and every node decodes them.

mod timing;

use conclave_benches::uses::{Batches, RECORDS};
use conclave_core::Command;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use std::hint::black_box;

fn commands(c: &mut Criterion) {
    let mut batches = Batches::new();
    let mut group = c.benchmark_group("codec");
    for records in RECORDS {
        let command = batches.next(records);
        let bytes = command.encode();
        group.throughput(Throughput::Elements(records));
        group.bench_function(BenchmarkId::new("encode", records), |b| {
            b.iter(|| black_box(&command).encode());
        });
        group.bench_function(BenchmarkId::new("decode", records), |b| {
            b.iter(|| Command::decode(black_box(&bytes)).expect("our own"));
        });
    }
    group.finish();
}

criterion_group! { name = benches; config = timing::short(); targets = commands }
criterion_main!(benches);
