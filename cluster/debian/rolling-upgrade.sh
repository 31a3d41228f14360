#!/usr/bin/env bash
# Upgrades a cluster of three machines under load, node by node, and raises its level. Run it by hand (docs/operate/install.md).
#
#   rolling-upgrade.sh OLD NEW
#
# OLD and NEW are folders with conclaved and conclave. OLD also has the program load, and NEW has conclaved-setup. NEW must support a
# higher level than OLD.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=machines.sh
source "$(dirname "$0")/machines.sh"

readonly old=${1:?usage: rolling-upgrade.sh OLD NEW} new=${2:?usage: rolling-upgrade.sh OLD NEW}
isolate "$@"

# Each run of `load` lasts a fixed time, and the next run starts at once.
keep_load() {
    while [[ ! -e $work/enough ]]; do
        in_network env CONCLAVE_ENDPOINTS="$endpoints" "$old/load" --ca "$work/pki/ca.pem" --cert "$work/pki/admin.pem" \
            --cert-key "$work/pki/admin.key" --operation "$1" --key "load/$1" --rate "$2" --seconds 30 --warmup-seconds 0 \
            --connections 2 --json >>"$work/$1.json"
    done
}

# change NODE VERSION
change() {
    expect 0 '' install_packages "$1" "$2"
    on "$1" systemctl reset-failed conclaved # the unit of 0.1.0 allows only three starts in ten minutes
    on "$1" systemctl restart conclaved
    unseal "$1"
    expect 0 '' runs_installed_program "$1"
    say "node $1 runs version $2"
    sleep 2 # of load on this mix of versions
}

level() {
    as admin cluster level --output json | jq .level
}

roots_are_equal() {
    as admin status --output json | jq --exit-status '[.nodes[].audit_root | strings] | length == 3 and (unique | length == 1)'
}

release=$("$repository/chaos/releases/build" --commit)
# A release before 0.4.0 has no program conclaved-setup.
mkdir "$work/old"
cp --symbolic-link "$(realpath "$old")"/conclave{,d} "$(realpath "$new")/conclaved-setup" "$work/old"
make_packages "$work/old" 1.0-1 conclaved conclave
make_packages "$new" 2.0-1 conclaved conclave
make_network
for node in "${nodes[@]}"; do
    boot "$node"
    expect 0 '' install_packages "$node" 1.0-1
    # Today's example has settings that the release does not know.
    git -C "$repository" show "$release:cluster/deploy/node.toml" | on "$node" tee /etc/conclave/node.toml >/dev/null
    set_up "$node"
done
form_cluster
before=$(level)

keep_load decrypt 500 &
readonly uses=$!
keep_load create-key 10 &
readonly changes=$!
wait_until as admin key get load/decrypt

change 1 2.0-1
as admin cluster level --raise || true # must be refused
[[ $(level) == "$before" ]] || fail 'the level rose while old nodes were running'
change 1 1.0-1
for node in "${nodes[@]}"; do
    change "$node" 2.0-1
done
as admin cluster level --raise
sleep 2

touch "$work/enough"
wait "$uses" || fail 'load could not run'
wait "$changes" || fail 'load could not run'
for operation in decrypt create-key; do
    jq --slurp --raw-output '"\(.[0].operation): \(map(.requests) | add) requests, \(map(.failed) | add) failed, "
        + "the slowest took \(map(.latency_ms.max) | max | round) ms"' "$work/$operation.json"
    jq --slurp --exit-status 'all(.requests > 0 and .failed == 0 and .not_sent == 0)' "$work/$operation.json" >/dev/null ||
        fail "requests failed: $(jq --compact-output '{errors, not_sent}' "$work/$operation.json")"
done
wait_until roots_are_equal
say 'no request failed, and all nodes have the same audit log'

(($(level) > before)) || fail "the level is still $before: does $new/conclaved support a higher one?"
for node in "${nodes[@]}"; do
    expect 0 '' decrypts "$node"
done
say "the level rose to $(level), and all nodes still decrypt"
