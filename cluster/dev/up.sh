#!/usr/bin/env bash
# A development cluster on loopback: three nodes, five custodians of whom three unseal, one key at work.
# Does what is missing and leaves the rest: run again, it restarts stopped nodes and unseals sealed ones.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=lib.sh
source "$(dirname "$0")/lib.sh"

readonly target_dir=${CARGO_TARGET_DIR:-${dev_dir%/cluster/dev}/target}
readonly hsm=${HSM:-pkcs11}
readonly pki_dir=$run_dir/pki
readonly authority=(--authority "$pki_dir/authority" --passphrase-file "$pki_dir/passphrase")
readonly demo_key=demo/first

# --- files -------------------------------------------------------------------------------------

choose_hsm() {
    local before
    [[ $hsm == pkcs11 || $hsm == software ]] || fail "HSM is pkcs11 or software, not $hsm"
    before=$(cat "$run_dir/hsm" 2>/dev/null || true)
    [[ -z $before || $before == "$hsm" ]] ||
        fail "this cluster was made with HSM=$before: use that, or make clean and begin anew"
    if [[ $hsm == software ]]; then
        say 'HSM=software: the in-process HSM. This gives up: every key, those at protection HSM too, is in'
        say '  the memory of each node, so whoever reads that memory has them all, and no hardware ever refuses.'
    fi
    printf '%s\n' "$hsm" >"$run_dir/hsm"
}

link_programs() {
    local program
    mkdir -p "$run_dir/bin"
    for program in conclaved conclaved-setup conclave; do
        [[ -x $target_dir/debug/$program ]] || fail "$target_dir/debug/$program is missing: run make up"
        ln -sfn "$target_dir/debug/$program" "$run_dir/bin/$program"
    done
    # This link works after `make build`.
    ln -sfn "$target_dir/release/conclave-kms-plugin" "$run_dir/bin/conclave-kms-plugin"
    PATH=$run_dir/bin:$PATH
}

# One token a node, as if each had an HSM of its own.
make_token() {
    local node=$1 dir
    dir=$(node_dir "$node")
    [[ $hsm == pkcs11 ]] || return 0
    export SOFTHSM2_CONF=$dir/softhsm2.conf
    [[ ! -e $dir/token-made ]] || return 0
    rm -rf "$dir/tokens"
    mkdir -p "$dir/tokens"
    printf '%s\n' "directories.tokendir = $dir/tokens" 'objectstore.backend = file' \
        'log.level = ERROR' 'slots.removable = false' >"$SOFTHSM2_CONF"
    printf '%s' "$(openssl rand -hex 16)" >"$dir/pin"
    softhsm2-util --init-token --free --label conclave \
        --pin "$(cat "$dir/pin")" --so-pin "$(openssl rand -hex 16)" >/dev/null ||
        fail "softhsm2-util could not make a token in $dir/tokens"
    touch "$dir/token-made"
}

# conclaved_of NODE ARGUMENT…
conclaved_of() {
    SOFTHSM2_CONF=$(node_dir "$1")/softhsm2.conf conclaved --config "$(node_dir "$1")/config.toml" "${@:2}"
}

plan() {
    local node options=(--hsm software)
    [[ $hsm != pkcs11 ]] || options=(--hsm "$("$dev_dir/softhsm-module.sh")")
    for node in "${nodes[@]}"; do
        options+=(--node "node$node=$(api_address "$node")")
    done
    rm -rf "$pki_dir/authority"
    openssl rand -hex 16 >"$pki_dir/passphrase"
    conclave cluster plan "${options[@]}" "${custodians[@]/#/--custodian=}" --threshold "$threshold" --admin admin --name localhost \
        --backup-to none --expires 30d --out "$pki_dir/invitations" "${authority[@]}" --output json |
        python3 -c 'import json, sys; print(json.load(sys.stdin)["cluster_id"])' >"$run_dir/cluster-id"
}

# A plan gives all nodes the same ports for these APIs, so nodes on one host get theirs here.
write_config() {
    local node=$1 dir text
    dir=$(node_dir "$node")
    text=$(conclaved_of "$node" enrol "$pki_dir/invitations/node$node.invitation" --data-dir "$dir/data" --print config)
    text=${text/'"json"'/'"text"'}
    text=${text/'[node]'/$'[node]\n# For development only: lets grpcurl list the services.\nreflection = true'}
    cat >"$dir/config.toml.new" <<END
$text

[web]
listen = "$(web_address "$node")"
doors = ["aws", "xks", "jwks", "vault"]

[kmip]
listen = "$(kmip_address "$node")"
allow_tls_1_2 = true

[console]
listen = "$(console_address "$node")"
domain = "conclave.localhost"
cert = "../pki/console.pem"
key = "../pki/console.key"
END
    mv "$dir/config.toml.new" "$dir/config.toml"
}

enrol() {
    local node=$1 dir
    dir=$(node_dir "$node")
    [[ ! -e $pki_dir/node$node.pem ]] || return 0
    mkdir -p "$dir"
    (make_token "$node")
    [[ -e $dir/config.toml ]] || write_config "$node"
    conclaved_of "$node" enrol "$pki_dir/invitations/node$node.invitation" >>"$dir/log" 2>&1 || {
        tail -n 5 "$dir/log" >&2
        fail "node $node could not enrol, see $dir/log"
    }
    # This link works when the node is admitted.
    ln -sfn "../node$node/data/tls/cert.pem" "$pki_dir/node$node.pem"
    [[ $hsm == pkcs11 ]] || ln -sfn "../node$node/data/tls/key.pem" "$pki_dir/node$node.key"
}

issue() {
    local files=$pki_dir/$1
    ! lasts "$files.pem" || return 0
    rm -f "$files.pem" "$files.key"
    conclave authority issue --principal "$1" --key-out "$files.key" --out "$files.pem" "${authority[@]}" >/dev/null
}

# Signed by itself and no authority, so a browser that trusts it trusts nothing else.
make_console_certificate() {
    ! lasts "$pki_dir/console.pem" || return 0
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$pki_dir/console.key"
    openssl req -x509 -new -sha256 -key "$pki_dir/console.key" -days 365 -out "$pki_dir/console.pem" \
        -subj '/CN=Conclave development console' -addext 'basicConstraints=critical,CA:FALSE' \
        -addext 'subjectAltName=DNS:*.conclave.localhost'
}

# Release 0.3.0 and earlier made the authority with OpenSSL.
is_planned() {
    [[ ! -e $pki_dir/ca.key ]]
}

quote() {
    printf "'%s'" "${1//\'/\'\\\'\'}"
}

write_env() {
    {
        printf '# To be sourced: the command line as the principal admin of the development cluster.\n'
        # shellcheck disable=SC2016 # PATH is the reader's
        printf 'case ":$PATH:" in *:%s:*) ;; *) export PATH=%s:"$PATH" ;; esac\n' \
            "$(quote "$run_dir/bin")" "$(quote "$run_dir/bin")"
        printf 'export CONCLAVE_ENDPOINTS=%s\n' "$(quote "$(all_endpoints)")"
        printf 'export CONCLAVE_WEB=%s\n' "$(quote "$(all_endpoints web_address)")"
        printf 'export CONCLAVE_KMIP=%s\n' "$(quote "$(all_endpoints kmip_address)")"
        printf 'export CONCLAVE_CONSOLE=%s\n' "$(quote "$(all_endpoints console_url)")"
        printf 'export CONCLAVE_METRICS=%s\n' "$(quote "$(all_endpoints metrics_address)")"
        printf 'export CONCLAVE_CA=%s\n' "$(quote "$pki_dir/ca.pem")"
        printf 'export CONCLAVE_CERT=%s\n' "$(quote "$pki_dir/admin.pem")"
        printf 'export CONCLAVE_CERT_KEY=%s\n' "$(quote "$pki_dir/admin.key")"
        printf 'export CONCLAVE_CONFIG=%s\n' "$(quote "$run_dir/profiles.toml")"
        # So that `cargo run` finds what `make up` has built.
        printf 'export CARGO_TARGET_DIR=%s\n' "$(quote "$target_dir")"
    } >"$run_dir/env.new"
    mv "$run_dir/env.new" "$run_dir/env"
}

# For `conclave --profile NAME`.
write_profiles() {
    local principal
    {
        printf '# Of the development cluster; made by cluster/dev/up.sh.\n'
        for principal in admin "${principals[@]}"; do
            printf '\n[profiles.%s]\nendpoints = ["%s"]\n' "$principal" "$(all_endpoints | sed 's/,/", "/g')"
            printf 'ca = "pki/ca.pem"\ncert = "pki/%s.pem"\ncert_key = "pki/%s.key"\n' "$principal" "$principal"
        done
        printf '\n# Has no certificate: conclave login gets one.\n[profiles.me]\nca = "pki/ca.pem"\n'
        printf 'endpoints = ["%s"]\n' "$(all_endpoints | sed 's/,/", "/g')"
        printf 'web = ["%s"]\n' "$(all_endpoints web_address | sed 's/,/", "/g')"
    } >"$run_dir/profiles.toml.new"
    mv "$run_dir/profiles.toml.new" "$run_dir/profiles.toml"
}

make_files() {
    local node principal
    mkdir -p "$run_dir"/custodians "$pki_dir"
    choose_hsm
    link_programs
    write_env
    write_profiles
    # shellcheck disable=SC1091 # just written
    source "$run_dir/env"
    is_planned || "$dev_dir/pki.sh" "$pki_dir" "$(cat "$run_dir/cluster-id")"
    make_console_certificate
    is_planned || return 0
    [[ -s $run_dir/cluster-id ]] || plan
    cp "$pki_dir/authority/ca.pem" "$pki_dir"
    for node in "${nodes[@]}"; do
        enrol "$node"
    done
    for principal in admin "${principals[@]}" "${custodians[@]}"; do
        issue "$principal"
    done
}

# --- nodes -------------------------------------------------------------------------------------

listens() {
    (exec 3<>"/dev/tcp/${1%:*}/${1#*:}") 2>/dev/null
}

# check_port NODE ADDRESS: nobody listens there.
check_port() {
    local port=${2#*:} holder=''
    if listens "$2"; then
        holder=$(ss -Hltnp "sport = :$port" 2>/dev/null | grep -o 'users:.*' || true)
        fail "node $1 cannot start: port $port is in use${holder:+ by $holder}. Stop what holds it, and try again"
    fi
}

start_node() {
    local node=$1 dir
    dir=$(node_dir "$node")
    check_port "$node" "$(api_address "$node")"
    check_port "$node" "$(peer_address "$node")"
    check_port "$node" "$(web_address "$node")"
    check_port "$node" "$(kmip_address "$node")"
    check_port "$node" "$(console_address "$node")"
    check_port "$node" "$(metrics_address "$node")"
    [[ $hsm != pkcs11 ]] || export SOFTHSM2_CONF=$dir/softhsm2.conf
    # As in cluster/deploy/conclaved.service.
    MALLOC_MMAP_THRESHOLD_=131072 setsid nohup conclaved --config "$dir/config.toml" >>"$dir/log" 2>&1 </dev/null 9>&- &
    printf '%s\n' "$!" >"$dir/pid"
}

# Sets `started` to the nodes that were not running.
start_nodes() {
    local node
    started=()
    for node in "${nodes[@]}"; do
        if ! node_pid "$node" >/dev/null; then
            start_node "$node"
            started+=("$node")
        fi
    done
    if ((${#started[@]} == 0)); then
        say 'the three nodes are running already'
    else
        say "started: node ${started[*]}"
    fi
}

# Prints, for each node that answers, its number and its seal: uninitialized, sealed or unsealed.
read_seals() {
    { conclave status --output json 2>/dev/null || true; } | python3 "$dev_dir/seals.py"
}

check_alive() {
    local node dir
    for node in "${nodes[@]}"; do
        # A process that was just forked has our own command line for an instant.
        if ! node_pid "$node" >/dev/null && sleep 0.5 && ! node_pid "$node" >/dev/null; then
            dir=$(node_dir "$node")
            tail -n 8 "$dir/log" >&2
            fail "node $node has stopped; its last words are above, all of them in $dir/log"
        fi
    done
}

# wait_until WHAT FUNCTION: polls until the function succeeds, or the deadline passes, or a node dies.
wait_until() {
    local deadline=$((SECONDS + start_deadline_s))
    until "$2"; do
        check_alive
        if ((SECONDS >= deadline)); then
            conclave status >&2 || true
            fail "waited $start_deadline_s s in vain for $1: see $run_dir/node*/log"
        fi
        sleep 0.2
    done
}

all_listen() {
    local node
    for node in "${nodes[@]}"; do
        listens "$(api_address "$node")" || return
    done
}

# Brings the nodes their first certificates, and later new ones.
certify_nodes() {
    local node command=admit
    for node in "${nodes[@]}"; do
        ! lasts "$pki_dir/node$node.pem" || continue
        [[ ! -e $pki_dir/node$node.pem ]] || command=renew
        wait_until 'the nodes to listen' all_listen
        conclave authority "$command" --timeout "${start_deadline_s}s" "${authority[@]}" >/dev/null
        return
    done
}

all_answer() {
    [[ $(read_seals | wc -l) -eq ${#nodes[@]} ]]
}

# Asks the leader, so it answers only when there is one.
cluster_answers() {
    conclave access list --output json >/dev/null 2>&1
}

all_unsealed() {
    [[ $(read_seals | grep -c ' unsealed$') -eq ${#nodes[@]} ]]
}

# --- custody -----------------------------------------------------------------------------------

# as PRINCIPAL COMMAND…: runs it with that principal's certificate.
as() {
    local principal=$1
    shift
    CONCLAVE_CERT=$pki_dir/$principal.pem CONCLAVE_CERT_KEY=$pki_dir/$principal.key "$@"
}

# for_each_custodian WHAT FUNCTION: runs it for all at once.
for_each_custodian() {
    local name pid pids=()
    for name in "${custodians[@]}"; do
        "$2" "$name" >"$run_dir/custodians/$name/log" 2>&1 &
        pids+=("$name:$!")
    done
    for pid in "${pids[@]}"; do
        wait "${pid#*:}" || {
            cat "$run_dir/custodians/${pid%:*}/log" >&2
            fail "custodian ${pid%:*} could not $1"
        }
    done
}

# A person keeps the identity to himself; here all are in one directory.
join() {
    local dir=$run_dir/custodians/$1
    [[ -s $dir/identity.txt ]] || conclave custody keygen --out "$dir/identity.txt"
    as "$1" conclave custody join --identity "$dir/identity.txt"
}

confirm() {
    local dir=$run_dir/custodians/$1
    as "$1" conclave custody confirm --share "$dir/share.age" --identity "$dir/identity.txt"
}

hold_ceremony() {
    local name fresh=$run_dir/ceremony arguments=()
    for name in "${custodians[@]}"; do
        mkdir -p "$run_dir/custodians/$name"
        arguments+=(--custodian "$name")
    done
    for_each_custodian 'join' join
    rm -rf "$fresh"
    mkdir "$fresh"
    say "the ceremony: a root key for ${#custodians[@]} custodians (${custodians[*]}), threshold $threshold"
    conclave custody init "${arguments[@]}" --threshold "$threshold" --require-signatures --out "$fresh" >/dev/null
    for name in "${custodians[@]}"; do
        mv "$fresh/$name/share.age" "$run_dir/custodians/$name/share.age"
    done
    rm -rf "$fresh"
}

# Whether every custodian has confirmed.
is_confirmed() {
    conclave custody status --output json | python3 "$dev_dir/confirmed.py"
}

has_shares() {
    local name count=0
    for name in "${custodians[@]}"; do
        [[ ! -s $run_dir/custodians/$name/share.age ]] || count=$((count + 1))
    done
    ((count >= threshold))
}

# Prints the fingerprint of each node's key, as its operator would read it to the custodians.
node_keys() {
    local cert
    for cert in "$pki_dir"/node[0-9]*.pem; do
        openssl x509 -in "$cert" -noout -pubkey | openssl pkey -pubin -outform der | openssl dgst -sha256 -r | cut -c 1-24
    done
}

unseal() {
    local name
    for name in "${custodians[@]}"; do
        [[ -s $run_dir/custodians/$name/share.age ]] || continue
        say "custodian $name submits a share to every sealed node"
        # One that an interrupted run had submitted already does not count twice: the next one does.
        as "$name" conclave custody unseal --trust-node "$(node_keys | paste -s -d , -)" --share "$run_dir/custodians/$name/share.age" \
            --identity "$run_dir/custodians/$name/identity.txt" | sed 's/^/  /' ||
            say "the share of $name was refused somewhere: the next custodian goes on"
        if all_unsealed; then
            return
        fi
    done
    wait_until 'all nodes to be unsealed' all_unsealed
}

bring_custody() {
    if ! is_confirmed; then
        # Shares that were lost on the way can be made again until all custodians have confirmed.
        if [[ $(read_seals) == *' uninitialized'* ]] || ! has_shares; then
            hold_ceremony
        fi
        for_each_custodian 'confirm their share' confirm
        say 'every custodian has confirmed that their share opens'
    fi
    if all_unsealed; then
        say 'all nodes are unsealed already'
        return
    fi
    unseal
    say 'all nodes are unsealed'
}

# --- a key at work -----------------------------------------------------------------------------

on_node() {
    local node=$1
    shift
    CONCLAVE_ENDPOINTS=$(api_address "$node") "$@"
}

make_demo_key() {
    if conclave key get "$demo_key" >/dev/null 2>&1; then
        say "the key $demo_key is there already"
        return
    fi
    conclave access add 'allow admin user on *' >/dev/null
    conclave access add 'allow app user on demo' >/dev/null
    conclave key create "$demo_key" --protection hsm >/dev/null
    say "granted the role user to admin (on *) and app (on demo), and created the key $demo_key (protection HSM)"
}

show_demo_key() {
    local text='the same key on every node' opened
    opened=$(printf '%s' "$text" | on_node 1 conclave encrypt "$demo_key" | on_node 3 conclave decrypt)
    [[ $opened == "$text" ]] || fail "node 3 decrypted something else than node 1 encrypted"
    say "encrypted on node 1, decrypted on node 3: \"$opened\""
}

show_next() {
    cat <<END

The cluster is up. Try next, in a shell of your own:

  . cluster/dev/run/env
  conclave status
  echo hello | conclave encrypt $demo_key > hello.enc
  CONCLAVE_ENDPOINTS=$(api_address 3) conclave decrypt < hello.enc
  conclave audit list
  conclave console enrol                          # for the browser: see docs/operate/console.md
  kill -9 "\$(cat cluster/dev/run/node1/pid)"     # the others go on; make up brings it back

make status, make down (keeps the data), make clean (deletes it). Logs: cluster/dev/run/node{1,2,3}/log
END
}

lock_cluster
make_files
start_nodes
certify_nodes
wait_until 'the nodes to answer' all_answer
wait_until 'a leader' cluster_answers
bring_custody
make_demo_key
show_demo_key
show_next
