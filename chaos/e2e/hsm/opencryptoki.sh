#!/usr/bin/env bash
# Runs a command beside a new, empty openCryptoki. Needs root. Its own namespaces keep the machine as it is, and end the daemon.
set -euo pipefail

if [[ $$ != 1 ]]; then
    exec unshare --mount --ipc --pid --fork --kill-child --mount-proc "$0" "$@"
fi
for folder in /run /dev/shm /var/log /var/lib/opencryptoki /etc/opencryptoki; do
    mount -t tmpfs tmpfs "$folder"
done
install -d -g pkcs11 -m 770 /run/lock /{run/lock,var/lib,var/log}/opencryptoki /{run/lock,var/lib}/opencryptoki/swtok \
    /var/lib/opencryptoki/swtok/TOK_OBJ
printf 'version opencryptoki-3.1\nslot 3\n{\nstdll = libpkcs11_sw.so\n}\n' >/etc/opencryptoki/opencryptoki.conf
/usr/sbin/pkcsslotd
"$@"
