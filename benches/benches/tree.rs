//! Benchmarks the audit log: a record becomes the bytes of a leaf, and the leaf goes into the Merkle tree. The limit is
//! one SHA-256 of the leaf, which every tree needs.

mod timing;

use conclave_benches::uses::audit_record;
use conclave_core::AuditTree;
use criterion::{Criterion, criterion_group, criterion_main};
use ring::digest;
use std::hint::black_box;

fn leaves(c: &mut Criterion) {
    let record = audit_record(1_000_000);
    let leaf = record.to_leaf();
    let mut group = c.benchmark_group("audit");
    group.bench_function("record to leaf", |b| {
        b.iter(|| black_box(&record).to_leaf());
    });
    // On average, this hashes the leaf and one inner node.
    group.bench_function("append to the tree", |b| {
        let mut tree = AuditTree::default();
        b.iter(|| tree.append(black_box(&leaf)));
    });
    group.bench_function("root of the tree", |b| {
        let mut tree = AuditTree::default();
        for _ in 0..(1 << 20) - 1 {
            tree.append(&leaf);
        }
        b.iter(|| black_box(&tree).root());
    });
    group.bench_function("limit: ring SHA-256 of the leaf", |b| {
        b.iter(|| digest::digest(&digest::SHA256, black_box(&leaf)));
    });
    group.finish();
}

criterion_group! { name = benches; config = timing::short(); targets = leaves }
criterion_main!(benches);
