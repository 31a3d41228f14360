//! The program that `chaos/campaigns/fuzz/run` starts: libFuzzer, on the target that `FUZZ_TARGET` names (docs/internals/fuzzing.md). A target
//! reports a finding by a panic.

#![no_main]
#![expect(clippy::unwrap_used, reason = "a panic is a finding")]

mod backups;
mod connect;
mod doors;
mod files;
mod input;
mod journal;
mod kmip;
mod manifests;
mod messages;
mod node;
mod proofs;
mod rules;
mod shares;
mod sigv4;
mod successions;

use libfuzzer_sys::{fuzz_crossover, fuzz_mutator, fuzz_target, fuzzer_mutate};
use std::sync::LazyLock;

static TARGET: LazyLock<fn(&[u8])> =
    LazyLock::new(
        || match std::env::var("FUZZ_TARGET").unwrap_or_default().as_str() {
            "backups" => backups::run,
            "connect" => connect::run,
            "doors" => doors::run,
            "files" => files::run,
            "journal" => journal::run,
            "kmip" => kmip::run,
            "manifests" => manifests::run,
            "messages" => messages::run,
            "proofs" => proofs::run,
            "rules" => rules::run,
            "shares" => shares::run,
            "sigv4" => sigv4::run,
            "successions" => successions::run,
            other => panic!(
                "there is no target {other:?}: start this program with chaos/campaigns/fuzz/run"
            ),
        },
    );

fuzz_target!(|input| TARGET(input));

// Only inputs in TTLV get our own mutations.
fuzz_mutator!(
    |buffer: &mut [u8], size: usize, size_max: usize, seed: u32| {
        kmip::tree::mutate(&buffer[..size], seed)
            .and_then(|mutated| copy(&mutated, &mut buffer[..size_max]))
            .unwrap_or_else(|| fuzzer_mutate(buffer, size, size_max))
    }
);

fuzz_crossover!(|one: &[u8], other: &[u8], buffer: &mut [u8], seed: u32| {
    kmip::tree::graft(one, other, seed)
        .and_then(|grafted| copy(&grafted, buffer))
        .unwrap_or(0)
});

fn copy(input: &[u8], buffer: &mut [u8]) -> Option<usize> {
    buffer.get_mut(..input.len())?.copy_from_slice(input);
    Some(input.len())
}
