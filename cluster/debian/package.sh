#!/usr/bin/env bash
# Makes the Debian packages from programs that are built already.
#
#   package.sh PROGRAMS OUT [OPTION…]
#
# PROGRAMS is the folder with conclaved and conclave. If it has the PKCS#11 module, the module gets a package, too.
# The options go to cargo-deb, for example --deb-version 1.2.3-1.
set -euo pipefail

programs=$(realpath "${1:?usage: package.sh PROGRAMS OUT [OPTION…]}")
out=$(realpath -m "${2:?usage: package.sh PROGRAMS OUT [OPTION…]}")
shift 2
cd "$(dirname "$0")/../.."
cargo_deb=$(cluster/dev/prerequisites.sh tool cargo-deb)

# cargo-deb looks for `target/release/…` in CARGO_TARGET_DIR, so generated files never get into the real target folder.
CARGO_TARGET_DIR=$(mktemp -d)
export CARGO_TARGET_DIR
trap 'rm -rf "$CARGO_TARGET_DIR"' EXIT
readonly stage=$CARGO_TARGET_DIR/release
mkdir -p "$stage/man" "$out"

for program in conclaved conclave; do
    # The symbols stay, so that backtraces name functions.
    strip --strip-debug -o "$stage/$program" "$programs/$program"
    "$stage/$program" manual "$stage/man" >/dev/null
    cluster/release/dependencies.py licenses "$program" >"$stage/$program.licenses.txt"
done
crates=(conclave-server conclave-cli)
if [[ -e $programs/libconclave_pkcs11.so ]]; then
    strip --strip-debug -o "$stage/libconclave_pkcs11.so" "$programs/libconclave_pkcs11.so"
    cluster/release/dependencies.py licenses conclave-pkcs11 >"$stage/conclave-pkcs11.licenses.txt"
    crates+=(conclave-pkcs11)
fi
gzip -9 --no-name "$stage"/man/* "$stage"/*.licenses.txt
cluster/release/manual.py "$stage/manual"
for shell in bash fish zsh; do
    "$stage/conclave" completions "$shell" >"$stage/completions.$shell"
done

for crate in "${crates[@]}"; do
    "$cargo_deb" --package "$crate" --locked --no-build --no-strip --compress-system --output "$out/" "$@"
done
