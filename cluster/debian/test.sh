#!/usr/bin/env bash
# Installs, configures, starts, upgrades and removes the Debian packages, on throwaway machines. Part of `make test`.
#
#   test.sh PROGRAMS
#
# PROGRAMS is the folder with conclaved, conclave and the PKCS#11 module.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=machines.sh
source "$(dirname "$0")/machines.sh"
# shellcheck source-path=SCRIPTDIR source=guide.sh
source "$(dirname "$0")/guide.sh"

readonly programs=${1:?usage: test.sh PROGRAMS}
isolate "$@"

# repack FROM TO: gives the packages another version, much faster than make_packages.
repack() {
    local package files
    mkdir "$work/$2"
    for package in "$work/$1"/*.deb; do
        files=$(mktemp -d)
        dpkg-deb --raw-extract "$package" "$files"
        sed -i "s/^Version: .*/Version: $2/" "$files/DEBIAN/control"
        dpkg-deb -Znone --build "$files" "$work/$2" >/dev/null
    done
}

test_install() {
    local file
    expect 0 'run conclaved-setup' install_packages 1 1.0-1
    expect 1 disabled on 1 systemctl is-enabled conclaved
    expect 3 inactive on 1 systemctl is-active conclaved
    expect 0 nologin on 1 getent passwd conclave
    expect 0 'conclave 700' on 1 stat --format '%U %a' /var/lib/conclave
    expect 0 'root conclave 640' on 1 stat --format '%U %G %a' /etc/conclave/node.toml
    expect 0 libc6 on 1 dpkg-query --show --showformat "\${Depends}" conclaved
    for file in man/man1/conclave-key.1.gz man/man8/conclaved.8.gz bash-completion/completions/conclave \
        doc/conclave/operate/incidents.md doc/conclave/guides/signing.md doc/conclave/source/cluster/monitoring/alerts.yml \
        doc/conclaved/licenses.txt.gz; do
        expect 0 '' on 1 test -s "/usr/share/$file"
    done
    expect 1 'CONCLAVE_ENDPOINTS is not set' on 1 env --unset CONCLAVE_ENDPOINTS pkcs11-tool --module /usr/lib/conclave/libconclave_pkcs11.so --show-info
    say 'the packages install, and start nothing'
}

# A stand-in for conclaved reports what it gets. The loader warns once for each program that gets LD_PRELOAD.
test_setup_keeps_root_apart() {
    local said
    on 1 sh -c 'cat >/tmp/spy && chmod 755 /tmp/spy' <<'END'
#!/bin/sh
for number in 0 1 2; do [ ! -t $number ] || echo "a terminal"; done
echo "$USER has $LD_PRELOAD"
END
    said=$(on 1 sh -c 'mv /usr/bin/conclaved /usr/bin/real && cp /tmp/spy /usr/bin/conclaved &&
        echo LD_PRELOAD=missing.so >/etc/conclave/node.env && script -qec "conclaved-setup check" /dev/null
        mv /usr/bin/real /usr/bin/conclaved && rm /etc/conclave/node.env' </dev/null)
    [[ $said == *'conclave has missing.so'* && $said != *'a terminal'* && $(grep -c 'cannot be preloaded' <<<"$said") == 1 ]] ||
        fail "conclaved-setup gives away too much: $said"
    say "conclaved-setup gives the program no terminal, and root's programs no variables"
}

test_start() {
    local node log
    expect 0 '' install_packages 2 1.0-2
    expect 0 '' install_packages 3 1.0-2
    for node in "${nodes[@]}"; do
        set_up "$node"
    done
    expect 2 'standard input is not a join file' on 3 sh -c 'echo wrong | conclaved-setup join --file -'
    form_cluster
    wait_until decrypts 3
    expect 0 conclave on 1 stat --format %U "/proc/$(main_pid 1)"
    expect 0 $'Seccomp:\t2' on 1 cat "/proc/$(main_pid 1)/status"
    # The node warns if the unit forbids a system call with which it protects itself.
    log=$(on 1 journalctl --unit conclaved --output cat)
    [[ $log == *'"INFO"'* && $log != *'could not be switched on'* ]] || fail "the log is empty, or has a warning: $log"
    say 'three nodes run under the unit, and use a key'
}

test_upgrade() {
    local pid config
    pid=$(main_pid 1)
    config=$(on 1 cat /etc/conclave/node.toml)
    expect 0 'the old version still runs' install_packages 1 1.0-2
    expect 0 "$config" on 1 cat /etc/conclave/node.toml
    [[ $(main_pid 1) == "$pid" ]] || fail 'the upgrade restarted the node'
    expect 0 '' decrypts 1
    expect 1 '' runs_installed_program 1
    on 1 systemctl restart conclaved
    unseal 1
    expect 0 '' runs_installed_program 1
    say 'an upgrade leaves the node unsealed, and a restart runs the new program'
}

test_remove() {
    local pid
    pid=$(main_pid 2)
    expect 0 '' on 2 dpkg --remove conclaved
    expect 1 '' on 2 test -e "/proc/$pid" -o -e /usr/bin/conclaved
    expect 0 '' install_packages 2 1.0-2
    on 2 systemctl start conclaved
    unseal 2
    say 'a removal stops the node, and keeps its configuration and its data'

    expect 0 '/var/lib/conclave is not empty, and stays' on 2 dpkg --purge conclaved conclave
    expect 0 '' on 2 test -d /var/lib/conclave/data -a -s /etc/conclave/pin
    expect 1 '' on 2 test -e /etc/conclave/node.toml -o -e /usr/bin/conclave
    [[ -z $(on 2 find /etc/systemd /lib/systemd/ -name 'conclave*') ]] || fail 'the purge left a unit or a link to it'
    say 'a purge keeps the data'
}

make_packages "$programs" 1.0-1
repack 1.0-1 1.0-2
make_network
# The other tests keep only one core busy.
test_planned_cluster 1.0-1 &
planned=$!
for node in "${nodes[@]}"; do
    boot "$node"
done
test_install
test_setup_keeps_root_apart
test_start
test_upgrade
test_remove
wait "$planned"
