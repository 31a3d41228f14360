#!/usr/bin/env bash
# Builds the programs that we ship, into target/release. With FIPS=yes, they run on the FIPS module.
#
#   programs.sh [NAME…] [-- OPTION…]          builds these programs, or all. The options go to cargo
#   programs.sh --tree [NAME…] [-- OPTION…]   runs `cargo tree` on what this would build
#   programs.sh --list [NAME…]                prints their rows of the table below
#
# Cargo merges the features of all packages that one call selects. So we select only shipped packages: `--workspace` would bring in
# the features for tests. There is one call for each workspace, so that its programs share the compiled dependencies.
set -euo pipefail
cd "$(dirname "$0")/../.."

# The name, which the Debian package has too; the file; cargo's package; its workspace.
# The program conclaved-setup is in both packages of conclaved, so it is built and shipped with it.
readonly shipped="\
conclaved            conclaved              conclave-server      .
conclave             conclave               conclave-cli         .
conclave-upgrade     conclave-upgrade       conclave-upgrade     .
conclave-kms-plugin  conclave-kms-plugin    conclave-kms-plugin  .
conclave-pkcs11      libconclave_pkcs11.so  conclave-pkcs11      .
conclave-bridge      conclave-bridge        conclave-bridge      crates/bridge"

command=(build --release)
if [[ ${1:-} == --tree || ${1:-} == --list ]]; then
    command=("${1#--}")
    shift
fi

rows=''
while (($#)) && [[ $1 != -- ]]; do
    row=$(awk -v name="$1" '$1 == name' <<<"$shipped")
    if [[ -z $row ]]; then
        echo "conclave: there is no program '$1'. Choose from: $(cut -d' ' -f1 <<<"$shipped" | xargs)" >&2
        exit 2
    fi
    [[ $rows == *"$row"* ]] || rows+=${rows:+$'\n'}$row
    shift
done
rows=${rows:-$shipped}
if [[ ${command[0]} == list ]]; then
    echo "$rows"
    exit
fi

# Otherwise the bridge would get a target folder of its own.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
mapfile -t workspaces < <(awk '!seen[$4]++ { print $4 }' <<<"$rows")
for workspace in "${workspaces[@]}"; do
    mapfile -t selection < <(awk -v workspace="$workspace" '$4 == workspace { print "--package=" $3 }' <<<"$rows")
    if [[ ${FIPS:-} == yes && $workspace == . ]]; then
        selection+=(--features fips)
    elif [[ ${FIPS:-} == yes && ${command[0]} == build ]]; then
        echo "conclave: $workspace cannot use the FIPS module, and is built without it" >&2
    fi
    call=(cargo "${command[@]}" --locked --manifest-path "$workspace/Cargo.toml" "${selection[@]}" "${@:2}")
    # With exec, a caller that stops this script stops cargo.
    [[ $workspace != "${workspaces[-1]}" ]] || exec "${call[@]}"
    "${call[@]}"
done
