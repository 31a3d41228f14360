#!/usr/bin/env bash
# Builds the last commit from scratch, so that the result depends neither on the folder nor on the time.
#
#   build.sh FOLDER [PROFILE]
#
# FOLDER must not exist. The programs are then in FOLDER/programs. The packages, the archive, the wheels, the bills of materials
# and the licences are in FOLDER/out.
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

unset FIPS DEB_COMPRESSION RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_RUSTFLAGS
export SOURCE_DATE_EPOCH LC_ALL=C.UTF-8 TZ=UTC CARGO_TARGET_DIR=$folder/target CARGO_INCREMENTAL=0 CFLAGS=$c_flags CXXFLAGS=$c_flags

# One package at a time, so that no program gets features that only another package needs. `--config` adds to the flags in
# .cargo/config.toml. With `--target`, build scripts and macros do not get the flags, so both builds of the node share them.
host=$(rustc --print host-tuple)
node=$folder/target/$host/release/conclaved clients=$folder/target/clients
options=(--target "$host" --config cluster/release/whole-program.toml --config "build.rustflags=[$rust_flags]")
# build_with FLAG NAME [OPTION…]
build_with() {
    cluster/release/programs.sh "$2" -- "${options[@]}" --config "build.rustflags=['$1']" "${@:3}"
}
nice cluster/release/programs.sh conclave -- "${options[@]}" --target-dir "$clients" &
making_cli=$!
profile=$folder/out/conclaved.profdata
if [[ -n $given ]]; then
    cp "$given" "$profile"
else
    build_with "-Cprofile-generate=$folder/counts" conclaved --config cluster/release/instrumented.toml
    wait "$making_tools"
    "$checkout/benches/versus/train.py" "$node" "$tools"
    "$profdata" merge --sparse --output "$profile" "$folder/counts"
    [[ $("$profdata" show --function conclave_door_vault "$profile") == *conclave_door_vault* ]] ||
        fail 'the leader has recorded no profile, because it did not end by itself: begin again'
fi

rows=$(cluster/release/programs.sh --list)
while read -r -u 8 name file _; do
    # conclave-upgrade contains the node's libraries. With the node's flags, they are not compiled again.
    if [[ $name == conclaved || $name == conclave-upgrade ]]; then
        # The path is an input of the compiler, so it must be the same in every folder.
        build_with -Cprofile-use=/dev/fd/9 "$name" 9<"$profile"
        cp "${node%/*}/$file" "$folder/programs"
        [[ $name != conclaved ]] || cp "$node-setup" "$folder/programs"
    else
        [[ $name != conclave ]] || wait "$making_cli"
        cluster/release/programs.sh "$name" -- "${options[@]}" --target-dir "$clients"
        cp "$clients/$host/release/$file" "$folder/programs"
    fi
    cluster/release/dependencies.py sbom "$name" "$version" >"$folder/out/$name.cdx.json"
    cluster/release/dependencies.py licenses "$name" >"$folder/out/$name.licenses.txt"
done 8<<<"$rows"
DEB_VERSION=$version-1 cluster/debian/package.sh "$folder/programs" "$folder/out"
cluster/release/downloads.py --version "$version" "$folder/programs" "$folder/out"
