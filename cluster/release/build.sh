#!/usr/bin/env bash
# Builds the last commit from scratch, so that the result depends neither on the folder nor on the time.
#
#   build.sh FOLDER [PROFILE]
#
# FOLDER must not exist. The programs are then in FOLDER/programs. The packages, their bills of materials and their licences
# are in FOLDER/out.
#
# A profile says where a node spends its time, and guides the optimiser (docs/adr/0060). No two runs give the same profile. So FOLDER/out
# has it too, and whoever reproduces a release names it as PROFILE. Without PROFILE, it is recorded here.
set -euo pipefail

fail() {
    printf 'conclave: %s\n' "$*" >&2
    exit 1
}

folder=$(realpath -m "${1:?usage: build.sh FOLDER [PROFILE]}")
given=${2:+$(realpath -e "$2")}
cd "$(dirname "$0")/../.."
version=$(cluster/release/version.sh)
checkout=$PWD tools=$(realpath -m "${CARGO_TARGET_DIR:-target}/release")
[[ ! -e $folder ]] || fail "$folder exists already"
# Much of the node's build uses one core. The other builds run beside it, and give way to it.
trap 'jobs -pr | xargs --no-run-if-empty kill' EXIT
if [[ -z $given ]]; then
    llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    profdata=$(command -v "${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}") || profdata=''
    [[ $profdata == /* && $("$profdata" --version) == *"LLVM version $llvm."* ]] ||
        fail "llvm-profdata $llvm is missing: run 'rustup component add llvm-tools', or set LLVM_PROFDATA to its absolute path"
    command -v wrk >/dev/null || fail 'wrk is missing: apt-get install wrk'
    nice make programs &
    making_tools=$!
fi
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
mkdir "$folder" "$folder/source" "$folder/programs" "$folder/out"
git archive HEAD | tar --extract --directory "$folder/source"
cd "$folder/source"

# Panic messages and assertions contain paths. The last pair matters if the toolchain has the sources of the standard library.
rust_flags='' c_flags=''
for pair in "${CARGO_HOME:-$HOME/.cargo}=/cargo" "$folder=/build" \
    "$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$(rustc -vV | sed -n 's/^commit-hash: //p')"; do
    rust_flags+="'--remap-path-prefix=$pair',"
    c_flags+=" -ffile-prefix-map=$pair"
done

unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_RUSTFLAGS
export SOURCE_DATE_EPOCH LC_ALL=C.UTF-8 TZ=UTC CARGO_TARGET_DIR=$folder/target CARGO_INCREMENTAL=0 CFLAGS=$c_flags CXXFLAGS=$c_flags

# One package at a time, so that no program gets features that only another package needs. `--config` adds to the flags in
# .cargo/config.toml. With `--target`, build scripts and macros do not get the flags, so both builds of the node share them.
host=$(rustc --print host-tuple)
node=$folder/target/$host/release/conclaved clients=$folder/target/clients
options=(--release --locked --target "$host" --config cluster/release/whole-program.toml --config "build.rustflags=[$rust_flags]")
build_node() {
    cargo build "${options[@]}" --config "build.rustflags=['$1']" --package conclave-server --bin conclaved
}
nice cargo build "${options[@]}" --target-dir "$clients" --package conclave-cli --bin conclave &
making_cli=$!
profile=$folder/out/conclaved.profdata
if [[ -n $given ]]; then
    cp "$given" "$profile"
else
    build_node "-Cprofile-generate=$folder/counts"
    wait "$making_tools"
    "$checkout/benches/versus/train.py" "$node" "$tools"
    "$profdata" merge --sparse --output "$profile" "$folder/counts"
    [[ $("$profdata" show --function conclave_door_vault "$profile") == *conclave_door_vault* ]] ||
        fail 'the leader has recorded no profile, because it did not end by itself: begin again'
fi
# The path is an input of the compiler, so it must be the same in every folder.
build_node -Cprofile-use=/dev/fd/9 9<"$profile"
wait "$making_cli"
cargo build "${options[@]}" --target-dir "$clients" --package conclave-pkcs11
cp "$node" "$clients/$host/release"/{conclave,libconclave_pkcs11.so} "$folder/programs"

cluster/debian/package.sh "$folder/programs" "$folder/out" --deb-version "$version-1"
for program in conclaved conclave conclave-pkcs11; do
    cluster/release/dependencies.py sbom "$program" "$version" >"$folder/out/$program.cdx.json"
    cluster/release/dependencies.py licenses "$program" >"$folder/out/$program.licenses.txt"
done
