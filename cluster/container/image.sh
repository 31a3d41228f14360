#!/usr/bin/env bash
# Builds the Containerfile for tests, into an archive for `podman load` or `ctr images import`. The image is localhost/conclave:latest.
#
#   image.sh FOLDER ARCHIVE [PACKAGE…]
#
# FOLDER has the programs of `make node`, or their Debian packages. The image also gets each PACKAGE, such as softhsm2.
# Needs root, buildah, debootstrap and a mirror of Debian, but no registry: debootstrap makes the base. Only this base stays on the machine.
set -euo pipefail

readonly usage='usage: image.sh FOLDER ARCHIVE [PACKAGE…]'
readonly folder=${1:?$usage} archive=${2:?$usage} packages=${*:3}
readonly base=$HOME/.cache/conclave/tools/debian-12.tar
repository=$(dirname "$0")/../..

# Like the official image, the base has no package lists, no downloads and no authorities.
make_base() {
    local partial
    echo "conclave: debootstrap will now make $base" >&2
    debootstrap --variant=minbase bookworm "$work/base" >&2
    rm -r "$work"/base/var/{cache/apt/archives/*.deb,lib/apt/lists/*}
    mkdir -p "${base%/*}"
    partial=$(mktemp "$base.XXXXXX")
    tar --create --one-file-system --file "$partial" --directory "$work/base" .
    mv "$partial" "$base"
}

buildah() {
    command buildah --root "$work/storage" --runroot "$work/run" --storage-driver overlay "$@"
}

# In these namespaces, all processes and mounts end with the script.
if (($$ != 1)); then
    TMPDIR=$(mktemp -d)
    trap 'rmdir "$TMPDIR"' EXIT
    TMPDIR=$TMPDIR unshare --mount --pid --mount-proc --kill-child "$0" "$@"
    exit
fi
readonly work=$TMPDIR
mount -t tmpfs tmpfs "$work"
# No option moves buildah's cache out of /var/lib.
mkdir "$work"/{upper,overlay}
mount -t overlay -o "lowerdir=/var/lib,upperdir=$work/upper,workdir=$work/overlay" overlay /var/lib

[[ -e $base ]] || make_base
context=$folder
if [[ -e $folder/conclaved ]]; then
    context=$work/packages
    DEB_COMPRESSION=none "$repository/cluster/debian/package.sh" "$folder" "$context" conclaved conclave >/dev/null
fi
container=$(buildah from scratch)
buildah add --quiet "$container" "$base" / >/dev/null
buildah commit --quiet --rm "$container" localhost/debian >/dev/null
buildah build --isolation chroot --pull-never --build-arg BASE=localhost/debian --build-arg PACKAGES="$packages" \
    --file "$repository/Containerfile" --tag localhost/conclave "$context" >&2
rm -f "$archive"
buildah push --quiet localhost/conclave "docker-archive:$archive:localhost/conclave:latest"
