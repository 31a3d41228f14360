#!/usr/bin/env bash
# Installs, configures, starts, upgrades and removes the Debian packages, on throwaway machines. Part of `make test`.
#
#   test.sh PROGRAMS
#
# PROGRAMS is the folder with all programs of cluster/release/programs.sh. ALL_TESTS=yes adds the slow tests.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=machines.sh
source "$(dirname "$0")/machines.sh"
# shellcheck source-path=SCRIPTDIR source=guide.sh
source "$(dirname "$0")/guide.sh"
# shellcheck source-path=SCRIPTDIR source=../container/test.sh
source "$(dirname "$0")/../container/test.sh"

readonly programs=${1:?usage: test.sh PROGRAMS}
isolate "$@"

# repack FROM TO NAME…: gives these packages another version, much faster than make_packages.
repack() {
    local name files
    mkdir "$work/$2"
    for name in "${@:3}"; do
        files=$(mktemp -d)
        dpkg-deb --raw-extract "$work/$1/$name"_*.deb "$files"
        sed -i "s/^Version: .*/Version: $2/" "$files/DEBIAN/control"
        dpkg-deb -Znone --build "$files" "$work/$2" >/dev/null
        rm -r "$files"
    done
}

test_install() {
    local name file
    expect 0 'run conclaved-setup' install_packages 1 1.0-1
    expect 1 disabled on 1 systemctl is-enabled conclaved
    expect 3 inactive on 1 systemctl is-active conclaved
    expect 0 nologin on 1 getent passwd conclave
    expect 0 'conclave 700' on 1 stat --format '%U %a' /var/lib/conclave
    expect 0 'root conclave 640' on 1 stat --format '%U %G %a' /etc/conclave/node.toml
    expect 0 libc6 on 1 dpkg-query --show --showformat "\${Depends}" conclaved
    expect 0 ca-certificates on 1 dpkg-query --show --showformat "\${Recommends}" conclaved
    for file in man/man1/conclave-key.1.gz man/man8/conclaved.8.gz bash-completion/completions/conclave \
        doc/conclave/operate/incidents.md doc/conclave/guides/signing.md doc/conclave/source/cluster/monitoring/alerts.yml; do
        expect 0 '' on 1 test -s "/usr/share/$file"
    done
    for file in index.html operate/rekey.html start/shapes.svg 'searchindex-*.js' source/cluster/monitoring/alerts.yml.file.html; do
        expect 0 '' on 1 sh -c "test -s /usr/share/doc/conclave/html/$file"
    done
    [[ -z $(on 1 find /usr/share/doc/conclave ! -perm -o=r) ]] || fail 'a part of the manual is not readable for all users'
    "$repository/cluster/release/programs.sh" --list | while read -r name file _; do
        expect 0 "$name contains" on 1 zgrep -m1 contains "/usr/share/doc/$name/licenses.txt.gz"
        [[ $file == *.so ]] || expect 0 "$name " on 1 "/usr/bin/$file" --version
    done
    expect 1 disabled on 1 systemctl is-enabled conclave-kms-plugin
    expect 1 'CONCLAVE_ENDPOINTS is not set' on 1 env --unset CONCLAVE_ENDPOINTS pkcs11-tool --module /usr/lib/conclave/libconclave_pkcs11.so --show-info
    say 'the packages install and start nothing, and each program runs'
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

# A stand-in for conclaved reports its arguments, and ends as after a wrong PIN.
test_setup_passes_arguments() {
    # shellcheck disable=SC2016 # nothing may expand this
    local words=('a b' '' ';' '%n $USER ${USER}' $'"\\\'\n')
    on 1 sh -c 'mv /usr/bin/conclaved /usr/bin/real && install /dev/stdin /usr/bin/conclaved' <<<$'#!/bin/sh\nprintf "<%s>" "$@"; exit 3'
    expect 3 "$(printf '<%s>' check "${words[@]}")" on 1 conclaved-setup check "${words[@]}"
    on 1 mv /usr/bin/real /usr/bin/conclaved
    say "conclaved-setup passes the program's arguments and its exit code through the sandbox"
}

# The data directory stands for the folder of a PKCS#11 module.
test_setup_in_sandbox() {
    local enrol=(on 4 conclaved-setup enrol /invitations/solo.invitation) changes=/etc/systemd/system/conclaved.service.d/override.conf
    boot 4
    expect 0 '' on 4 dpkg --install "$work"/1.0-1/conclave{,d}_*.deb
    expect 0 '' on 4 env HOME=/root sh -e <<'END'
cd /
echo 'a long passphrase' | install -m 0600 /dev/stdin phrase
conclave cluster plan --node solo=localhost:7104:7204 --admin ops --custodian c1,c2 --hsm software --backup-to none --passphrase-file phrase
conclaved --config none enrol invitations/solo.invitation --data-dir /opt/vendor/run/data --print config >/etc/conclave/node.toml
END
    guide_in docs/operate/install.md '## An HSM in the sandbox' | on 4 install -D -m 0644 /dev/stdin "$changes"
    expect 1 '/opt/vendor/run: No such file' "${enrol[@]}"
    on 4 install -d -o conclave /opt/vendor/run
    on 4 mv "$changes" /root
    expect 1 'Read-only file system' "${enrol[@]}"
    on 4 mv /root/override.conf "$changes"
    # Something else has the port.
    on 4 systemd-run --quiet --unit other --socket-property ListenStream=127.0.0.1:7104 true
    expect 1 'in use' "${enrol[@]}"
    on 4 systemctl stop other.socket conclaved
    expect 0 'the node runs' "${enrol[@]}"
    expect 0 '' on 4 bash -c ': </dev/tcp/127.0.0.1/7104'
    [[ -z $(on 4 sh -c "find /run -name 'conclaved-setup*'; systemctl list-units --quiet --all 'conclaved-setup*'") ]] ||
        fail 'conclaved-setup has left a unit or a file'
    say "conclaved-setup enrols in the unit's sandbox, follows its drop-ins, and says that the node runs only when it listens"
}

# Goes on with the node of test_setup_in_sandbox. [console] has `cert` and `key`, as [tls] has.
test_setup_with_console() {
    local pid key=/opt/vendor/run/data/tls/key.pem
    expect 0 '' on 4 env HOME=/root conclave authority admit --passphrase-file /phrase
    expect 0 '' on 4 sh -e <<'END'
cd /etc/conclave
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \
    -addext basicConstraints=CA:FALSE -keyout console.key -out console.pem
chown conclave console.*
printf '[console]\nlisten = "localhost:7604"\ndomain = "localhost"\ncert = "console.pem"\nkey = "console.key"\n' >>node.toml
END
    pid=$(main_pid 4)
    expect 0 'has its certificate already' on 4 conclaved-setup enrol /invitations/solo.invitation
    [[ $(main_pid 4) == "$pid" ]] || fail 'with [console], a repeated enrol has restarted the node'
    expect 0 'the node can start' on 4 conclaved-setup
    on 4 chmod 0644 "$key"
    expect 1 "all users have access to $key" on 4 conclaved-setup
    burn 4
    say 'with [console], a repeated enrol leaves the node running, and a TLS key that all can read is refused'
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

plugin_serves() {
    on 1 journalctl --unit conclave-kms-plugin --output cat | grep 'serves at /run/conclave/kms.sock'
}

# As in docs/guides/kubernetes.md.
test_plugin() {
    expect 0 '' as admin key create platform/etcd --protection hsm
    on 1 install -m 0644 "$work/pki/admin.pem" /etc/conclave/kms.pem
    on 1 install -o conclave-kms -m 0400 "$work/pki/admin.key" /etc/conclave/kms.key
    guide_in docs/guides/kubernetes.md '## The plugin' | sed "s/kms1.example.*/$endpoints/" | on 1 tee /etc/conclave/kms.env >/dev/null
    on 1 systemctl --quiet enable --now conclave-kms-plugin
    wait_until plugin_serves
    expect 0 conclave-kms on 1 stat --format %U /run/conclave/kms.sock
    expect 0 '' on 1 dpkg --purge conclave-kms-plugin
    expect 1 '' on 1 pgrep --uid conclave-kms
    [[ -z $(on 1 find /etc/systemd /lib/systemd/ -name 'conclave-kms*') ]] || fail "the purge left the plugin's unit or a link to it"
    say 'the plugin for Kubernetes uses its key under its unit, and a purge stops it'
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
repack 1.0-1 1.0-2 conclaved conclave conclave-pkcs11
make_network
# The other tests keep only one core busy.
test_planned_cluster 1.0-1 &
planned=$!
for node in "${nodes[@]}"; do
    boot "$node"
done
test_install
test_setup_keeps_root_apart
test_setup_passes_arguments
test_setup_in_sandbox
test_setup_with_console
test_start
test_plugin
test_upgrade
test_remove
wait "$planned"
slow test_container
