# shellcheck shell=bash
# Throwaway machines for the tests of the packages. Sourced, not run.
#
# A machine is an overlay over this host's root file system, in namespaces of its own, with systemd as process 1. Its changes stay
# in memory. The machines of a test share the folder $work, and a private network unless they get their own. The test itself acts as
# the administrator, the authority and the custodians.

repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly repository
readonly cluster_id=00112233445566778899aabbccddeeff
readonly nodes=(1 2 3) # node N runs on machine N
readonly endpoints=localhost:7101,localhost:7102,localhost:7103
readonly custodians=(alice bob)
readonly wait_deadline_s=60

say() {
    printf 'conclave: %s (%d s)\n' "$*" "$SECONDS"
}

fail() {
    printf 'conclave: FAILED: %s\n' "$*" >&2
    exit 1
}

# expect STATUS TEXT COMMAND…: the command ends with this status, and prints this text.
expect() {
    local output status=0
    output=$("${@:3}" 2>&1) || status=$?
    [[ $status == "$1" && $output == *"$2"* ]] ||
        fail "${*:3}: expected status $1 and \"$2\", but got status $status and:"$'\n'"$output"
}

# slow TEST: runs the test only with ALL_TESTS=yes.
slow() {
    if [[ ${ALL_TESTS:-} == yes ]]; then
        "$1"
    else
        echo "SKIPPED $1: \`make test-all\` runs it"
    fi
}

# [wait_s=SECONDS] wait_until COMMAND…
wait_until() {
    local deadline=$((SECONDS + ${wait_s:-$wait_deadline_s})) said=$work/waited.$BASHPID
    until "$@" >"$said" 2>&1; do
        ((SECONDS < deadline)) || fail "waited ${wait_s:-$wait_deadline_s} s for: $*"$'\n'"$(cat "$said")"
        sleep 0.2
    done
}

# --- isolation ---------------------------------------------------------------------------------

# Prints the folder of this process's control group.
own_cgroup() {
    local mount
    mount=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || return
    printf '%s' "$mount$(sed -n 's/^0:://p' /proc/self/cgroup)"
}

# Prints why this host cannot run machines, or nothing.
obstacle() {
    if ! command -v dpkg >/dev/null; then
        echo 'this system has no dpkg'
    elif ((EUID != 0)); then
        echo 'it needs root'
    elif [[ -e /etc/conclave || -e /var/lib/conclave || -e /usr/bin/conclave ]]; then
        echo 'Conclave is installed on this host, and the machines would see its files'
    elif [[ $(stat --format %m /etc /usr /var/lib | sort -u) != / ]]; then
        echo '/etc, /usr and /var/lib are not all on the root file system'
    elif ! unshare --mount --pid --net --uts --ipc --cgroup --fork sh -c 'mount -t tmpfs tmpfs /tmp && cd /tmp &&
        mkdir upper work root && mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root' 2>/dev/null; then
        echo 'it needs namespaces and overlay file systems'
    elif [[ ! -w $(own_cgroup) ]]; then
        echo 'it needs control groups of version 2'
    fi
}

# isolate ARGUMENT…: runs the calling script again in new namespaces, and returns only there. When the script ends, the kernel
# ends all its processes and drops all its mounts.
isolate() {
    local why
    if [[ -n ${CONCLAVE_TEST_WORK:-} ]]; then
        readonly work=$CONCLAVE_TEST_WORK
        mount -t tmpfs -o mode=755 tmpfs "$work"
        mkdir -m 1777 "$work/tmp"
        export TMPDIR=$work/tmp
        trap '(($? == 0)) || show_journals' EXIT
        return
    fi
    why=$(obstacle)
    if [[ -n $why ]]; then
        echo "conclave: SKIPPED ${0##*/}: $why"
        exit 0
    fi
    "$repository/cluster/dev/prerequisites.sh" packages
    CONCLAVE_TEST_WORK=$(mktemp -d /tmp/conclave-test.XXXXXX)
    CONCLAVE_TEST_CGROUP=$(own_cgroup)/${CONCLAVE_TEST_WORK##*/}
    export CONCLAVE_TEST_WORK CONCLAVE_TEST_CGROUP
    mkdir "$CONCLAVE_TEST_CGROUP"
    trap clean_up EXIT
    unshare --mount --pid --mount-proc --kill-child "$0" "$@" </dev/null &
    wait "$!"
    exit
}

# After an interrupt, the test still runs. Its control groups can be deleted only when its processes have ended.
clean_up() {
    jobs -pr | xargs --no-run-if-empty kill -KILL
    for _ in {1..50}; do
        ! find "$CONCLAVE_TEST_CGROUP" -depth -type d -delete 2>/dev/null || break
        sleep 0.1
    done
    rmdir "$CONCLAVE_TEST_WORK"
}

# Call this after the packages are made: cargo may need the real network.
make_network() {
    touch "$work/network"
    unshare --net="$work/network" ip link set lo up
}

in_network() {
    nsenter --net="$work/network" "$@"
}

# --- machines ----------------------------------------------------------------------------------

# make_root FOLDER: mounts the files of a machine on FOLDER/root.
make_root() {
    local root=$1/root name
    mkdir -p "$1"/{upper,overlay,root}
    mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/overlay" overlay "$root"
    for name in dev run tmp var/tmp var/log; do
        mount -t tmpfs -o mode=755 tmpfs "$root/$name"
    done
    chmod 1777 "$root"/{tmp,var/tmp}
    cp --archive /dev/{null,zero,full,random,urandom,tty} "$root/dev/"
    mkdir "$root"/dev/{pts,shm} "$root$work"
    mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
    ln -s pts/ptmx "$root/dev/ptmx"
    mount --bind "$work" "$root$work"
    mount --bind -o ro /sys "$root/sys"
}

# Runs as process 1 of a machine, in the folder of its files.
become_machine() {
    set -e
    mount -t proc proc proc
    mount --bind -o ro proc/sys proc/sys
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    pivot_root . mnt
    umount --lazy /mnt
    # From here on, no path leads to the host's files. Images for containers tell dpkg to leave out documentation: undo this.
    rm -f /etc/dpkg/dpkg.cfg.d/*
    # Indexing the manual pages would take seconds at each installation.
    rm -f /var/lib/man-db/auto-update
    # Of the host's services, only the journal starts.
    rm -rf {/etc,/lib,/usr/local/lib}/systemd/system/*.{wants,requires} /etc/fstab /etc/systemd/journald.conf*
    for target in sysinit basic; do
        printf '[Unit]\nDefaultDependencies=no\nWants=systemd-journald.service\n' >"/etc/systemd/system/$target.target"
    done
    printf '[Journal]\nReadKMsg=no\nAudit=\n' >/etc/systemd/journald.conf
    # The kernel is the host's, so the machine may not change its modules or its clock.
    exec setpriv --bounding-set -sys_module,-sys_time,-sys_boot,-sys_rawio,-audit_control,-audit_read \
        env -i container=test /lib/systemd/systemd --unit=basic.target
}

# boot MACHINE [NETWORK]: NETWORK is the file of a network namespace.
boot() {
    local dir=$work/machine$1 cgroup=$CONCLAVE_TEST_CGROUP/machine$1
    make_root "$dir"
    mkdir "$cgroup"
    (
        echo "$BASHPID" >"$cgroup/cgroup.procs"
        cd "$dir/root"
        exec nsenter --net="${2:-$work/network}" unshare --mount --pid --uts --ipc --cgroup --fork \
            bash -c "$(declare -f become_machine); become_machine"
    ) >"$dir/log" 2>&1 &
    echo "$!" >"$dir/pid"
    wait_until is_up "$1"
}

# burn MACHINE: nothing of it remains, and another machine can get its name.
burn() {
    local dir=$work/machine$1 cgroup=$CONCLAVE_TEST_CGROUP/machine$1
    kill -KILL "$(init_of "$1")"
    wait_until find "$cgroup" -depth -type d -delete
    umount --lazy "$dir/root"
    rm -rf "$dir"
}

is_up() {
    cat "$work/machine$1/log"
    on "$1" systemctl is-active basic.target
}

# Prints the id of the machine's process 1, as the test sees it.
init_of() {
    pgrep --parent "$(<"$work/machine$1/pid")" --exact systemd
}

# on MACHINE COMMAND…: runs the command there, as root.
on() {
    local init
    init=$(init_of "$1") || return
    nsenter --target "$init" --all env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"
}

show_journals() {
    local dir
    for dir in "$work"/machine*; do
        [[ ! -d $dir ]] || on "${dir##*/machine}" journalctl --no-pager --lines 15 >&2 || true
    done
}

# --- a cluster on the machines -----------------------------------------------------------------

# make_packages PROGRAMS VERSION [NAME…]: into $work/VERSION.
make_packages() {
    DEB_VERSION=$2 DEB_COMPRESSION=none "$repository/cluster/debian/package.sh" "$1" "$work/$2" "${@:3}" >/dev/null
}

# install_packages MACHINE VERSION
install_packages() {
    on "$1" dpkg --install "$work/$2"/*.deb
}

# configure NODE: edits the example as an operator does, and makes a token in SoftHSM.
configure() {
    local node=$1 member module
    module=$("$repository/cluster/dev/softhsm-module.sh")
    {
        echo "s/REPLACE/$cluster_id/; s/ops-admin/admin/; s|/usr/lib/vendor/libpkcs11.so|$module|"
        echo "s/node1/node$node/; s/conclave-kms1/conclave/; /^\[node\]/,/^$/s/^id = 1/id = $node/"
        for member in "${nodes[@]}"; do
            echo "s/kms$member.example.net:7101/localhost:710$member/; s/kms$member.example.net:7201/localhost:720$member/"
        done
    } | on "$node" sed --in-place --file - /etc/conclave/node.toml
    on "$node" sh -e <<'END' >/dev/null
cd /etc/conclave
echo 'SOFTHSM2_CONF="/etc/conclave/softhsm2.conf"' >node.env
echo 'directories.tokendir = /var/lib/conclave/tokens' >softhsm2.conf
install -d -o conclave /var/lib/conclave/tokens
openssl rand -hex 16 >pin
setpriv --reuid conclave env SOFTHSM2_CONF=softhsm2.conf \
    softhsm2-util --init-token --free --label conclave --pin "$(cat pin)" --so-pin "$(openssl rand -hex 16)"
END
}

# set_up NODE: does each step that conclaved-setup names, and checks that it names the step.
set_up() {
    local node=$1
    expect 1 'is still the example' on "$node" conclaved-setup
    configure "$node"
    expect 1 'all users have access to /etc/conclave/pin' on "$node" conclaved-setup
    on "$node" sh -c 'chown conclave /etc/conclave/pin && chmod 0400 /etc/conclave/pin'
    expect 1 'conclaved-setup certificate-request' on "$node" conclaved-setup
    mkdir -p "$work/pki"
    expect 1 'No space left' on "$node" sh -c 'conclaved-setup certificate-request >/dev/full'
    on "$node" conclaved-setup certificate-request >"$work/pki/node$node.csr" 2>"$work/log" || fail "$(<"$work/log")"
    "$repository/cluster/dev/pki.sh" "$work/pki" "$cluster_id"
    on "$node" cp "$work/pki/node$node.pem" /etc/conclave/
    expect 1 'ca.pem' on "$node" conclaved-setup
    on "$node" cp "$work/pki/ca.pem" /etc/conclave/
    expect 1 'conclaved-setup format' on "$node" conclaved-setup
    expect 0 formatted on "$node" conclaved-setup format
    expect 0 'the node can start' on "$node" conclaved-setup
    on "$node" systemctl --quiet enable --now conclaved
}

# as PRINCIPAL ARGUMENT…: runs the command line of machine 1.
as() {
    on 1 env CONCLAVE_ENDPOINTS="${only:-$endpoints}" CONCLAVE_CA="$work/pki/ca.pem" \
        CONCLAVE_CERT="$work/pki/$1.pem" CONCLAVE_CERT_KEY="$work/pki/$1.key" conclave "${@:2}"
}

# has_seal NODE SEAL
has_seal() {
    { as admin status --output json || true; } | python3 "$repository/cluster/dev/seals.py" | grep -x "$1 $2"
}

# with_shares confirm|unseal
with_shares() {
    local name
    for name in "${custodians[@]}"; do
        expect 0 '' as "$name" custody "$1" --share "$work/shares/$name/share.age" --identity "$work/$name.txt"
    done
}

# form_cluster: holds the ceremony, unseals all nodes, and encrypts a text with a new key.
form_cluster() {
    local name node
    for node in "${nodes[@]}"; do
        wait_until has_seal "$node" uninitialized
    done
    wait_until as admin access list
    for name in "${custodians[@]}"; do
        expect 0 '' as "$name" custody keygen --out "$work/$name.txt"
        expect 0 '' as "$name" custody join --identity "$work/$name.txt"
    done
    expect 0 '' as admin custody init "${custodians[@]/#/--custodian=}" --threshold 2 --out "$work/shares"
    with_shares confirm
    # A node that lags knows no set of shares yet, and so gets no share.
    for node in "${nodes[@]}"; do
        wait_until has_seal "$node" '\(un\)\?sealed'
    done
    with_shares unseal
    expect 0 '' as admin access add 'allow admin user on *'
    expect 0 '' as admin key create test/first --protection hsm
    echo 'the first secret' | as admin encrypt test/first >"$work/first.enc"
}

# decrypts NODE: this node opens the text that form_cluster encrypted.
decrypts() {
    [[ $(only=localhost:710$1 as admin decrypt --in "$work/first.enc") == 'the first secret' ]]
}

# unseal NODE: after a start.
unseal() {
    wait_until has_seal "$1" sealed
    with_shares unseal
    wait_until decrypts "$1"
}

main_pid() {
    on "$1" systemctl show --property MainPID --value conclaved
}

# runs_installed_program NODE: fails if dpkg has replaced the file of the running process.
runs_installed_program() {
    on "$1" test "/proc/$(main_pid "$1")/exe" -ef /usr/bin/conclaved
}
