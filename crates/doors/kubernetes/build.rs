//! Generates the protocol of Kubernetes. It is not part of `conclave-proto`, so that only this door has it.

use std::env;
use std::error::Error;
use std::path::PathBuf;

const FILE: &str = "kubernetes/kms/v2/api.proto";

/// These messages hold secrets, so `src/api.rs` implements their `Debug` by hand.
const SECRET: [&str; 2] = [".v2.DecryptResponse", ".v2.EncryptRequest"];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    tonic_prost_build::configure()
        .btree_map(".")
        .skip_debug(SECRET)
        .compile_fds(protox::compile([FILE], [&root])?)?;
    println!("cargo:rerun-if-changed={}", root.join(FILE).display());
    Ok(())
}
