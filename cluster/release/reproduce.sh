#!/usr/bin/env bash
# Builds the last commit again, in another folder, and compares the result with a release (docs/operate/install.md).
#
#   reproduce.sh RELEASE
#
# RELEASE is the folder that `make release` wrote, or a download of it.
set -euo pipefail

fail() {
    printf 'conclave: %s\n' "$*" >&2
    exit 1
}

[[ -f ${1:-}/NOTES.md ]] || fail 'name the folder of a release: reproduce.sh target/dist/VERSION'
release=$(realpath "$1")
cd "$(dirname "$0")/../.."
grep -qx -- "- commit $(git rev-parse HEAD)" "$release/NOTES.md" || fail 'the release is of another commit: check out the one in its NOTES.md'

cluster/dev/prerequisites.sh packages
work=$(mktemp -d)
readonly again=$work/a-folder-with-another-name
cluster/release/build.sh "$again" "$release/conclaved.profdata"
rm -rf "$again/target"

cp "$release/NOTES.md" "$again/out"
sums=$(cd "$again/out" && sha256sum -- * | sort)
# The list, too, because the signature covers only the list.
if ! diff --recursive --brief --exclude SHA256SUMS --exclude SHA256SUMS.sig "$release" "$again/out" ||
    ! diff <(sort "$release/SHA256SUMS") - <<<"$sums"; then
    fail "the builds differ. Check the compilers in NOTES.md, then compare the release with $again/out, for example with diffoscope"
fi
echo "$sums"
rm -rf "$work"
echo 'conclave: the new build is equal to the release'
