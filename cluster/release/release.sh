#!/usr/bin/env bash
# `make release`: checks the last commit, builds it, and signs the result in target/dist/VERSION (docs/operate/install.md).
#
#   release.sh KEY
#
# KEY is the file of a private SSH key, or of a public key whose private key is in ssh-agent.
set -euo pipefail
shopt -s inherit_errexit

fail() {
    printf 'conclave: %s\n' "$*" >&2
    exit 1
}

# Prints the version's section of the changelog.
changes() {
    awk -v heading="## [$1]" '/^## / { inside = index($0, heading) == 1; next } inside' CHANGELOG.md
}

# Prints what was checked. Fails if there is an advisory.
check_advisories() {
    local deny manifest
    deny=$(cluster/dev/prerequisites.sh tool cargo-deny)
    if ! "$deny" fetch db >&2; then
        echo 'NOT CHECKED: the RustSec database could not be fetched.'
        return
    fi
    for manifest in Cargo.toml crates/bridge/Cargo.toml; do
        "$deny" --locked --manifest-path "$manifest" check advisories >&2 ||
            fail "RustSec has an advisory for $manifest. Update the crate, or give a reason to ignore it under [advisories] in deny.toml"
    done
    echo "RustSec had no advisory on $(date --utc +%F), except those that deny.toml ignores."
}

# We pin an alpha of openraft (docs/adr/0001), and its fixes get no advisories.
list_openraft_fixes() {
    local crate ours fixes
    crate=$(cargo metadata --locked --format-version 1 | jq '.packages[] | select(.name == "openraft")')
    ours=$(jq --raw-output .git.sha1 "$(dirname "$(jq --raw-output .manifest_path <<<"$crate")")/.cargo_vcs_info.json")
    if ! GIT_TERMINAL_PROMPT=0 git clone --quiet --bare "$(jq --raw-output .repository <<<"$crate")" "$work/openraft" ||
        ! fixes=$(git -C "$work/openraft" log --format='- %h %s' "$ours..HEAD" -- openraft rt rt-tokio); then
        echo 'NOT CHECKED: the history of openraft since our version could not be fetched.'
        return
    fi
    grep -iE '^- \w+ fix' <<<"$fixes" || echo 'None.'
}

[[ -f ${1:-} ]] || fail 'name the SSH key that signs the release: make release KEY=FILE'
key=$(realpath "$1")
cd "$(dirname "$0")/../.."
[[ -z $(git status --porcelain) ]] || fail 'there are changes that are not committed: commit or remove them'

commit=$(git rev-parse HEAD)
version=$(cluster/release/version.sh)
readonly out=target/dist/$version
[[ ! -e $out ]] || fail "$out exists already: delete it to make this release again"
if [[ $version == *~* ]]; then
    echo "conclave: this commit has no tag v${version%~*}, so this is the preview $version"
    section=Unreleased
    [[ -n $(changes "$section") ]] || section=${version%~*}
else
    ! grep -q 'TO BE FILLED IN' SECURITY.md || fail 'fill in SECURITY.md first'
    section=$version
fi
[[ -n $(changes "$section") ]] || fail "CHANGELOG.md has no section ## [$section]"

cluster/dev/prerequisites.sh packages
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
advisories=$(check_advisories)
fixes=$(list_openraft_fixes)
checks="## Advisories

$advisories

## Fixes of openraft that this version lacks

$fixes"
echo "$checks"

cluster/release/build.sh "$work/build"
[[ $(git rev-parse HEAD) == "$commit" && -z $(git status --porcelain) ]] || fail 'the checkout has changed during the release: begin again'
cat >"$work/build/out/NOTES.md" <<END
# Conclave $version

The links lead to the manual of the package \`conclave\`. To read it before you install, unpack the package with \`dpkg-deb --extract\`.
$(changes "$section" | sed 's|](docs/|](/usr/share/doc/conclave/|g')

$checks

## Build

- commit $commit
- $(rustc --version)
- $(cc --version | sed -n 1p)
END
(
    cd "$work/build/out"
    sha256sum -- * >"$work/SHA256SUMS"
    mv "$work/SHA256SUMS" .
)
# Before signing, so that a wrong passphrase does not cost the build.
mkdir -p "${out%/*}"
mv "$work/build/out" "$out"
ssh-keygen -Y sign -n conclave-release -f "$key" "$out/SHA256SUMS"
echo "conclave: the release is in $out"
echo "$checks"
