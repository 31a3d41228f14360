#!/usr/bin/env bash
# Builds the last commit twice, in two folders, and compares the programs and the packages. Run it by hand (docs/install.md).
set -euo pipefail
cd "$(dirname "$0")/../.."

cluster/dev/prerequisites.sh packages
work=$(mktemp -d)
readonly folders=("$work/first" "$work/second-with-a-longer-name")
for folder in "${folders[@]}"; do
    cluster/release/build.sh "$folder"
    mv "$folder"/target/release/{conclaved,conclave} "$folder/out/"
    rm -rf "$folder/target"
done

if ! diff --recursive --brief "${folders[@]/%//out}"; then
    echo "conclave: the builds differ. They are in $work: compare them with diffoscope" >&2
    exit 1
fi
(cd "${folders[0]}/out" && sha256sum -- *)
rm -rf "$work"
echo 'conclave: both builds are equal'
