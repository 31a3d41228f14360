#!/usr/bin/env bash
# Prints the version of the last commit. Without the tag vVERSION, this is a preview, which dpkg sorts before the version.
set -euo pipefail
cd "$(dirname "$0")/../.."

version=$(git show HEAD:Cargo.toml | sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p')
if [[ -n $(git tag --points-at HEAD --list "v$version") ]]; then
    echo "$version"
else
    commit=$(git rev-parse HEAD)
    echo "$version~$(TZ=UTC git log -1 --format=%cd --date=format-local:%Y%m%d%H%M).${commit:0:8}"
fi
