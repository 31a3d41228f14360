//! Tests that this code makes the published vectors. The tests of the Python client give them to a second implementation.
//!
//! `CONCLAVE_WRITE_VECTORS=1` writes the files again. Use it only to add vectors, never to make a test pass.
#![allow(clippy::unwrap_used, reason = "a test that is wrong may panic")]

mod approval;
mod message;
mod stream;
mod vault;

use serde::Serialize;
use std::path::PathBuf;

fn format_dir() -> PathBuf {
    // Relative to the package, where tests run: a test that was built in one clone may run in another.
    PathBuf::from("../../docs/internals/format")
}

/// The bytes look random, but are the same everywhere.
fn bytes(label: &str, len: usize) -> Vec<u8> {
    let blocks = (0u32..).flat_map(|block| {
        let input = [label.as_bytes(), &block.to_be_bytes()].concat();
        ring::digest::digest(&ring::digest::SHA256, &input)
            .as_ref()
            .to_vec()
    });
    blocks.take(len).collect()
}

fn array<const N: usize>(label: &str) -> [u8; N] {
    bytes(label, N).try_into().unwrap()
}

fn compare(file: &str, vectors: &impl Serialize) {
    let path = format_dir().join("vectors").join(file);
    let made = serde_json::to_string_pretty(vectors).unwrap() + "\n";
    if std::env::var_os("CONCLAVE_WRITE_VECTORS").is_some() {
        std::fs::write(&path, &made).unwrap();
    }
    let published = std::fs::read_to_string(&path).unwrap();
    assert!(
        published == made,
        "{file}: the code no longer makes what is published"
    );
}

#[test]
fn messages_are_as_published() {
    let vectors = message::all();
    assert!(vectors.vectors.len() >= 20);
    vectors.check();
    compare("message-v1.json", &vectors);
}

#[test]
fn streams_are_as_published() {
    let vectors = stream::all();
    vectors.check();
    compare("stream-v1.json", &vectors);
}
