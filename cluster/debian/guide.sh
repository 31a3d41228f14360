# shellcheck shell=bash
# Types the README's guide "Set up a real cluster", maintains this cluster under load, and restores it after a fire.
# test.sh sources this file.
#
# Each node has a machine with a network namespace of its own. The people share the machine `desk`, each as another user. A bridge
# connects the four machines, and leads nowhere else.

# shellcheck source-path=SCRIPTDIR source=machines.sh
declare -F boot >/dev/null || source "$(dirname "${BASH_SOURCE[0]}")/machines.sh"

readonly hosts=(kms1 kms2 kms3)
readonly keepers=(alice bob carol) # the custodians of the guide
readonly commands_max=15
readonly restore_commands_max=12
readonly survivor_commands_max=8
readonly filer=/mnt/backups # all machines mount this folder
readonly backup_profile=/var/lib/conclave-backup/.config/conclave/profiles/backup
readonly subnet=192.0.2
declare -A name_at=() # the DNS: a name for each last byte of an address

# --- the network -------------------------------------------------------------------------------

# plug_in MACHINE: boots the machine at the bridge.
plug_in() {
    local network=$work/network-$1
    touch "$network"
    unshare --net="$network" ip link set lo up
    in_network ip link add name "to-$1" up master switch type veth peer name eth0 netns "$network"
    boot "$1" "$network"
    on "$1" sh -ec "hostname $1; ip link set eth0 up; echo 'hosts: files' >/etc/nsswitch.conf"
    on "$1" mount --mkdir --bind "$work/filer" "$filer"
}

# exchange HOST BYTE NAME VERSION: a new machine with the packages takes the place of one that burns.
exchange() {
    local byte
    burn "$1"
    for byte in "${!name_at[@]}"; do
        ((byte % 10 != ${1#kms})) || unset "name_at[$byte]"
    done
    in_network ip link delete "to-$1"
    umount --lazy "$work/network-$1"
    plug_in "$1"
    prepare_machine "$1" "$work/$4"/{conclaved,conclave}_*.deb
    add_address "$1" "$2" "$3"
}

publish_names() {
    local machine byte
    for machine in "${hosts[@]}" desk; do
        {
            echo '127.0.0.1 localhost'
            for byte in "${!name_at[@]}"; do
                echo "$subnet.$byte ${name_at[$byte]}"
            done
        } | on "$machine" sh -ec 'cat >/etc/hosts.new; mv /etc/hosts.new /etc/hosts'
    done
}

# add_address MACHINE BYTE NAME. With a prefix of /24, Linux would delete later addresses together with the first.
add_address() {
    on "$1" sh -ec "ip address add $subnet.$2/32 dev eth0; ip route replace $subnet.0/24 dev eth0"
    name_at[$2]=$3
    publish_names
}

# remove_address MACHINE BYTE
remove_address() {
    on "$1" ip address delete "$subnet.$2/32" dev eth0
    unset "name_at[$2]"
    publish_names
}

# --- the people --------------------------------------------------------------------------------

# by PERSON COMMAND…: runs the command without a terminal.
by() {
    on desk setpriv --reuid "$1" --regid "$1" --init-groups env --chdir "/home/$1" HOME="/home/$1" "${@:2}"
}

# types WHO LINE: types the line at a terminal. WHO is a person, or a host with its operator.
types() {
    local machine=desk user=$1 home=/home/$1
    [[ $1 != kms? ]] || machine=$1 user=root home=/root
    "$repository/cluster/debian/typist.py" nsenter --target "$(init_of "$machine")" --all \
        setpriv --reuid "$user" --regid "$user" --init-groups \
        env -i --chdir "$home" HOME="$home" PATH=/usr/sbin:/usr/bin:/sbin:/bin TERM=dumb bash -o pipefail -c "$2"
}

# hand_over WHO: gives a person or a host the invitation that the planner has written.
hand_over() {
    local file=$1.invitation
    by "${planner:-ops}" cat "invitations/$file" | tee "$work/guide/$file" | if [[ $1 == kms? ]]; then
        on "$1" install -m 0600 /dev/stdin "/root/$file"
    else
        on desk install -o "$1" -m 0600 /dev/stdin "/home/$1/$file"
    fi
}

# prepare_machine MACHINE PACKAGE…
prepare_machine() {
    expect 0 '' on "$1" dpkg --install "${@:2}"
    # The operators of the hosts are root already, and this host may have no sudo.
    on "$1" sh -e <<'END'
printf '#!/bin/sh\nexec "$@"\n' | install /dev/stdin /usr/bin/sudo
rm -f /usr/bin/openssl
! command -v openssl
END
}

# prepare_site VERSION
prepare_site() {
    local machine person job jobs=()
    mkdir -m 0700 "$work/guide"
    mkdir -m 0755 "$work/filer"
    in_network ip link add name switch up type bridge
    for machine in "${hosts[@]}" desk; do
        plug_in "$machine"
    done
    for machine in "${hosts[@]}"; do
        prepare_machine "$machine" "$work/$1"/{conclaved,conclave}_*.deb &
        jobs+=($!)
        add_address "$machine" "1${machine#kms}" "$machine.example.net"
    done
    prepare_machine desk "$work/$1"/conclave_*.deb
    add_address desk 100 desk.example.net
    for person in ops "${keepers[@]}" app leaver; do
        on desk sh -ec "useradd --user-group $person; install -d -o $person -m 0700 /home/$person"
    done
    for job in "${jobs[@]}"; do
        wait "$job"
    done
}

# --- the guide ---------------------------------------------------------------------------------

# guide_in FILE HEADING: prints the first block of code below the heading.
guide_in() {
    awk -v heading="$2" '$0 == heading { below = 1 } below && sub(/^    /, "") { print; begun = 1; next } begun { exit }' "$repository/$1"
}

# has_ended_or_waits JOB TRANSCRIPT
has_ended_or_waits() {
    cat "$2"
    ! kill -0 "$1" || grep -q 'waiting for' "$2"
}

# finish JOB TRANSCRIPT
finish() {
    wait "$1" || fail "this command of the guide has failed:"$'\n'"$(<"$2")"
}

# Each person has one terminal. The next line begins when this one has ended, or says that it waits for somebody. The hosts work at
# the same time, because each tests its HSM for seconds.
type_guide() {
    local line who other command begun=()
    local -A job=()
    for line in "$@"; do
        [[ $line =~ ^([a-z0-9]+)\$\ +(.+)$ ]] || fail "this line of the guide does not say who types it: $line"
        who=${BASH_REMATCH[1]} command=${BASH_REMATCH[2]}
        [[ ! $command =~ [\;\&] ]] || fail "this line of the guide has several commands: $line"
        if [[ $who != kms? || ${begun[0]:-} != kms? ]]; then
            for other in "${begun[@]}"; do
                [[ $other == kms? ]] || wait_until has_ended_or_waits "${job[$other]}" "$work/guide/$other.now"
                if [[ $other == kms? ]] || ! kill -0 "${job[$other]}" 2>/dev/null; then
                    finish "${job[$other]}" "$work/guide/$other.now"
                fi
            done
            begun=()
        fi
        if [[ -n ${job[$who]:-} ]]; then
            finish "${job[$who]}" "$work/guide/$who.now"
            cat "$work/guide/$who.now" >>"$work/guide/$who.before"
        elif [[ $who != "${planner:-ops}" ]]; then
            hand_over "$who"
        fi
        echo "$line" >"$work/guide/$who.now"
        types "$who" "$command" >>"$work/guide/$who.now" 2>&1 &
        job[$who]=$!
        begun+=("$who")
    done
    for who in "${!job[@]}"; do
        finish "${job[$who]}" "$work/guide/$who.now"
    done
}

test_guide() {
    local guide lines person fingerprint
    # These machines reach no chat, so their notices go into the journal.
    guide=$(guide_in README.md '## Set up a real cluster' | sed -E 's|--notify https://[^ ]+|--notify /usr/bin/logger|')
    mapfile -t lines <<<"$guide"
    ((${#lines[@]} <= commands_max)) || fail "the guide has ${#lines[@]} commands, but may have only $commands_max"
    type_guide "${lines[@]}"
    for person in "${keepers[@]}"; do
        fingerprint=$(sed -nE 's/^Your fingerprint as a custodian is ([^.]+)\..*/\1/p' "$work/guide/$person.before")
        expect 0 "${fingerprint:?$person saw no fingerprint}" cat "$work/guide/ops.before"
    done
    tail -n +2 "$work/guide/ops.now" | expect 0 hello by ops conclave decrypt --base64
    say "${#lines[@]} commands of the guide lead from the packages to the first encrypt"
}

is_all_right() {
    local status
    status=$(by ops conclave status) || true
    echo "$status"
    [[ $status == 'All right'* ]]
}

# Status allows a working job ten minutes, so only the counts say that a backup has all keys.
is_all_saved() {
    by ops conclave status --output json |
        jq --exit-status '[.nodes[].recovery | values | .versions_without_backup + .data_keys_without_backup] | max == 0' && is_all_right
}

test_planned_nodes() {
    local host module
    module=$("$repository/cluster/dev/softhsm-module.sh")
    for host in "${hosts[@]}"; do
        # shellcheck disable=SC2016 # the machine's shell expands this
        expect 0 'never extractable' on "$host" setpriv --reuid conclave --regid conclave --init-groups sh -c \
            'SOFTHSM2_CONF=/etc/conclave/softhsm2.conf PIN=$(cat /etc/conclave/pin) \
                pkcs11-tool --module "$1" --login --pin env:PIN --list-objects --type privkey' sh "$module"
        expect 0 'key = "hsm:' on "$host" cat /etc/conclave/node.toml
        expect 1 '' on "$host" grep -rl 'PRIVATE KEY' /etc/conclave /var/lib/conclave
        expect 0 'conclave_' on desk curl --silent --show-error --fail "http://$host.example.net:7401/metrics"
    done
    say 'the TLS keys are in the tokens, and the metrics answer'
}

test_backups() {
    # If the schedule has tried during the ceremony, it tries again only after a minute.
    wait_s=150 wait_until is_all_right
    [[ $(head --quiet --lines 1 "$work"/filer/kms/*.backup | sort -u) == age-encryption.org/v1 ]] || fail 'a backup is in clear'
    say 'the nodes have taken an encrypted backup, and all is right'
}

# has_notice HOST TEXT
has_notice() {
    on "$1" journalctl --unit conclaved-notices --output cat | grep -F "$2"
}

test_notices() {
    local host
    for host in "${hosts[@]}"; do
        wait_until has_notice "$host" 'A sender of notices has started on kms1'
    done
    expect 0 '640 root conclave-backup' on kms1 stat --format '%a %U %G' /etc/conclave/notify
    expect 2 'the test notice failed' on kms1 sh -c 'echo /usr/bin/false | conclaved-setup notices -'
    expect 0 'A test notice has gone to the program' on kms1 conclaved-setup notices
    expect 0 'this node sends notices' on kms1 sh -c 'echo /usr/bin/logger | conclaved-setup notices -'
    say 'each node sends notices'
}

test_enrol_again() {
    local pid config
    pid=$(main_pid kms1)
    config=$(on kms1 cat /etc/conclave/{node.toml,node.env,pin})
    expect 0 'has its certificate already' types kms1 'sudo conclaved-setup enrol kms1.invitation'
    expect 1 'use the invitation for this machine' on kms1 conclaved-setup enrol - <"$work/guide/kms2.invitation"
    expect 1 'not for a node' on kms1 conclaved-setup enrol - <"$work/guide/alice.invitation"
    [[ $(main_pid kms1) == "$pid" ]] || fail 'a repeated enrol has restarted the node'
    [[ $(on kms1 cat /etc/conclave/{node.toml,node.env,pin}) == "$config" ]] || fail 'a repeated enrol has changed the settings'
    say 'a repeated enrol, or one with a wrong invitation, leaves the node alone'
}

# Prints the lines of each invitation, and the key in it.
invitation_secrets() {
    local file
    on kms1 cat /etc/conclave/backup.invitation >"$work/guide/backup.invitation"
    for file in "$work"/guide/*.invitation; do
        grep -E '^[A-Za-z0-9+/]{64}$' "$file"
        grep -E '^[A-Za-z0-9+/=]+$' "$file" | base64 --decode | grep -oP '"secret":"\K[^"]+' | fold -w 64 | grep -E '.{32}'
    done
}

test_no_secret_is_logged() {
    local host
    invitation_secrets >"$work/guide/secrets"
    for host in "${hosts[@]}"; do
        on "$host" grep -xE '[0-9a-f]{32}' /etc/conclave/pin >>"$work/guide/secrets"
        # This format also has the command line of each process that logs.
        on "$host" journalctl --all --output export >"$work/guide/$host.journal"
        expect 0 '' grep -q 'waits for its certificate' "$work/guide/$host.journal"
    done
    expect 1 '' grep -lFf "$work/guide/secrets" "$work"/guide/*.{journal,before,now}
    say 'no journal and no terminal shows an invitation or a PIN'
}

# --- maintenance under load --------------------------------------------------------------------

# Runs as the user app, until the file `stop` exists. Prints a word for each call, and repeats a failed call once.
load() {
    call() {
        answer=$(conclave "$1" "${@:3}" --base64 <<<"$2" 2>>errors) && echo "done" && return
        echo failed
        answer=$(conclave "$1" "${@:3}" --base64 <<<"$2" 2>>errors) && echo "done" && return
        echo lost
        return 1
    }
    local answer round=0
    until [[ -e stop ]]; do
        if call encrypt "text $((++round))" demo/first && call decrypt "$answer"; then
            [[ $answer == "text $round" ]] || echo lost
        fi
    done
}

# calls WORD
calls() {
    grep -cx "$1" "$work/guide/calls" || true
}

has_calls() {
    (($(calls 'done') >= $1))
}

# step_done TEXT: the load must get through after each step.
step_done() {
    wait_until has_calls $(($(calls 'done') + 4))
    (($(calls lost) == 0)) || fail "a retry did not cover a call, before: $1"$'\n'"$(by app cat errors)"
    say "$1"
}

invite_programs() {
    local name job jobs=()
    for name in app leaver; do
        expect 0 '' types ops "conclave authority invite $name"
        hand_over "$name"
        expect 0 '' by "$name" conclave enrol "$name.invitation" --wait 60s &
        jobs+=($!)
        expect 0 '' by ops conclave access add "allow $name user on demo"
    done
    expect 0 '' types ops 'conclave authority admit --wait 60s'
    for job in "${jobs[@]}"; do
        wait "$job"
    done
}

# Prints the certificates that the nodes show to a caller. The test itself may use openssl.
shown_certificates() {
    local host
    for host in "${hosts[@]}"; do
        { nsenter --net="$work/network-$host" openssl s_client -connect 127.0.0.1:7101 </dev/null 2>/dev/null || true; } |
            openssl x509 -noout -fingerprint
    done
}

# shows_none_of CERTIFICATES
shows_none_of() {
    local now
    now=$(shown_certificates)
    [[ $(grep -cvxF "$1" <<<"$now") == "${#hosts[@]}" ]]
}

# all_renew TEXT PERSON…
all_renew() {
    local person
    for person in "${@:2}"; do
        expect 0 "$1" by "$person" conclave renew
    done
}

# After `status`, no command renews its profile by itself for five minutes. So `renew` gets the news.
look_now() {
    local person
    for person in ops app; do
        expect 0 '' by "$person" conclave status
    done
}

test_renew() {
    local old
    look_now
    old=$(shown_certificates)
    expect 0 '' types ops 'conclave authority renew --all'
    all_renew 'You have a new certificate' ops "${keepers[@]}" app leaver
    wait_until shows_none_of "$old"
    step_done 'all certificates are renewed'
}

backup_trusts_two_authorities() {
    [[ $(on kms1 grep -c BEGIN "$backup_profile/ca.pem") == 2 ]]
}

all_use_new_certificates() {
    [[ $(types ops 'conclave authority replace') == *'All known principals use new certificates'* ]]
}

test_replace_authority() {
    local old
    look_now
    old=$(shown_certificates)
    expect 0 'app must run' types ops 'conclave authority replace'
    all_renew 'You have a new certificate' ops "${keepers[@]}" app leaver
    # The schedule of the backups renews by itself.
    wait_until backup_trusts_two_authorities
    wait_until all_use_new_certificates
    expect 0 'The authority is replaced' types ops 'conclave authority replace --finish'
    all_renew 'The authorities that you trust have changed' ops "${keepers[@]}" app leaver
    wait_until shows_none_of "$old"
    step_done 'the authority is replaced'
}

test_revoke() {
    expect 0 '' by leaver conclave encrypt demo/first --base64 <<<hello
    expect 0 '' types ops 'conclave authority revoke leaver'
    expect 1 CertificateRevoked by leaver conclave encrypt demo/first --base64 <<<hello
    step_done 'a principal is revoked'
}

# serves HOST: this node is unsealed, and reaches a quorum.
serves() {
    by ops conclave encrypt demo/first --base64 --endpoint "$1:7101" <<<hello
}

test_move() {
    add_address kms2 22 kms2.example.org
    expect 0 kms2.example.org:7101 types ops 'conclave cluster move kms2=kms2.example.org'
    remove_address kms2 12
    wait_until serves kms2.example.org
    step_done 'a node has another address and another name'
}

door_answers() {
    by ops curl --silent --show-error --fail --cacert .config/conclave/authority/ca.pem https://kms1.example.net:8200/v1/sys/health
}

test_door() {
    local host
    expect 7 '' door_answers
    # On all, or the status warns that the members differ.
    for host in "${hosts[@]}"; do
        printf '\n[web]\nlisten = "[::]:8200"\ndoors = ["vault"]\n' | on "$host" tee --append /etc/conclave/node.toml >/dev/null
        on "$host" systemctl reload conclaved
    done
    wait_until door_answers
    expect 0 '"sealed":false' door_answers
    step_done 'a reload switches a door on'
}

test_under_load() {
    local job
    invite_programs
    touch "$work/guide/calls"
    by app bash -c "$(declare -f load); load" >"$work/guide/calls" &
    job=$!
    step_done 'an invited program makes calls'
    test_renew
    test_replace_authority
    test_revoke
    test_move
    test_door
    by app touch stop
    wait "$job"
    by app cat errors
    say "the load made $(calls 'done') calls: $(calls failed) failed at first, and $(calls lost) also at the retry"
    (($(calls lost) == 0)) || fail 'a retry did not cover a call'
}

none_is_ready() {
    local host
    for host in "${hosts[@]}"; do
        [[ $(on desk curl --silent --output /dev/null --write-out '%{http_code}' "http://$host.example.com:7401/ready") == 503 ]] || return
    done
}

test_move_all() {
    local host
    remove_address kms1 11
    remove_address kms2 22
    remove_address kms3 13
    for host in "${hosts[@]}"; do
        add_address "$host" "3${host#kms}" "$host.example.com"
    done
    wait_until none_is_ready
    expect 0 '' types ops 'conclave cluster move kms1=kms1.example.com kms2=kms2.example.com kms3=kms3.example.com'
    for host in "${hosts[@]}"; do
        wait_until serves "$host.example.com"
    done
    say 'one command recovers the cluster after all addresses have changed'
}

is_sealed() {
    { by ops conclave status --output json || true; } | python3 "$repository/cluster/dev/seals.py" | grep -x "$1 sealed"
}

test_restart_moved_node() {
    local person
    on kms2 systemctl restart conclaved
    wait_until is_sealed 2
    for person in alice bob; do
        expect 0 '' by "$person" conclave renew --endpoint=kms{1,2,3}.example.com:7101
        expect 0 '' types "$person" 'conclave custody unseal'
    done
    wait_until serves kms2.example.com
    say 'a moved node restarts at its new address, and two custodians unseal it'
}

# Like any client, the schedule cannot find the cluster after all addresses have changed.
test_backups_follow() {
    local host
    expect 0 '' by ops conclave key create demo/second
    for host in "${hosts[@]}"; do
        expect 0 '' on "$host" runuser --user conclave-backup -- conclave renew --endpoint=kms{1,2,3}.example.com:7101
        on "$host" systemctl restart conclaved-backup
    done
    wait_s=150 wait_until is_all_saved
    say 'the backups go on at the new addresses'
}

# --- fires -------------------------------------------------------------------------------------

# keep_secrets KEY: makes a key, a ciphertext and a registered data key, and notes what they must give back.
keep_secrets() {
    local id
    expect 0 '' by ops conclave key create "$1"
    by ops conclave encrypt "$1" --base64 <<<"$1" >>"$work/guide/ciphertexts"
    id=$(by ops conclave datakey generate "$1" --register --output json | jq --raw-output .data_key_id)
    echo "$id $(by ops conclave datakey decrypt "$id" --output json | sha256sum)" >>"$work/guide/data-keys"
}

test_all_opens() {
    local line id digest
    while read -r line; do
        expect 0 demo/ by ops conclave decrypt --base64 <<<"$line"
    done <"$work/guide/ciphertexts"
    while read -r id digest; do
        [[ $(by ops conclave datakey decrypt "$id" --output json </dev/null | sha256sum) == "$digest" ]] || fail "data key $id is lost"
    done <"$work/guide/data-keys"
}

# test_one_burns VERSION
test_one_burns() {
    local name=kms4.example.net person options
    keep_secrets demo/before
    exchange kms1 41 "$name" "$1"
    mapfile -t options < <(printf '%s\n' "${name_at[@]}" | sed -n 's/^kms.*/--endpoint=&:7101/p')
    expect 0 '' types ops "conclave cluster replace kms1 --with kms4 --api $name:7101 --peer $name:7201 --out kms4.join"
    expect 0 '' types ops 'conclave authority invite --join-file kms4.join'
    by ops cat invitations/kms4.invitation | tee "$work/guide/kms4.invitation" | expect 0 'the node runs' on kms1 conclaved-setup enrol -
    expect 0 '' types ops 'conclave authority admit --wait 60s'
    wait_until by ops conclave renew "${options[@]}"
    wait_until is_sealed '[0-9]*'
    for person in alice bob; do
        expect 0 '' by "$person" conclave renew "${options[@]}"
        expect 0 '' types "$person" 'conclave custody unseal'
    done
    # Only the job of the new machine is left.
    on kms2 systemctl stop conclaved-backup
    on kms3 systemctl stop conclaved-backup
    keep_secrets demo/after
    wait_s=240 wait_until is_all_saved
    say 'kms1 has burnt, and its replacement takes the backups'
}

# The survivor comes back after its machine has got the new node. The real restore then plans again.
test_survivor_comes_back() {
    expect 1 'still waited for' types ops "${1#ops$ } --yes --wait 1s"
    by ops cat invitations/kms3.invitation | expect 0 'the node runs' on kms3 conclaved-setup enrol -
    expect 1 'the new node runs' on kms3 conclaved-setup give-up
    on kms3 systemctl stop conclaved
    expect 0 'conclaved-setup give-up' types ops 'conclave backup restore --give-up'
    expect 0 'the old node runs again' on kms3 conclaved-setup give-up
    say 'a restore from the survivor is given up, and the survivor runs again'
}

# test_two_burn VERSION
test_two_burn() {
    local page=docs/operate/two-nodes-lost.md lines last renew
    on kms1 systemctl stop conclaved-backup
    keep_secrets demo/in-no-backup
    exchange kms1 11 kms1.example.net "$1"
    exchange kms2 12 kms2.example.net "$1"
    mapfile -t lines < <(guide_in "$page" '# Two of three nodes are lost')
    mapfile -t last < <(guide_in "$page" '## Delete the old data')
    ((${#lines[@]} + ${#last[@]} <= survivor_commands_max)) || fail "a restore from a survivor may have only $survivor_commands_max commands"
    test_survivor_comes_back "${lines[0]}"
    # The slow tests have moved the old nodes, so the new machines have other names.
    if [[ ${ALL_TESTS:-} == yes ]]; then
        renew="conclave renew --endpoint kms1.example.net:7101,kms2.example.net:7101,kms3.example.com:7101"
        lines=("${lines[@]::${#lines[@]}-2}" {alice,bob}"\$ $renew" "${lines[@]: -2}")
    fi
    type_guide "${lines[@]}"
    expect 0 '3 nodes vote' cat "$work/guide/ops.now"
    type_guide "${last[@]}"
    test_all_opens
    wait_s=150 wait_until is_all_saved
    say "two nodes have burnt, and $((${#lines[@]} + ${#last[@]})) commands bring all back, also a key that no backup had"
}

# test_all_burn VERSION
test_all_burn() {
    local host lines
    for host in "${hosts[@]}"; do
        exchange "$host" "1${host#kms}" "$host.example.net" "$1"
    done
    on desk sh -ec 'rm -r /home/ops; install -d -o ops -m 0700 /home/ops'
    mapfile -t lines < <(guide_in docs/operate/disaster-recovery.md '# Disaster recovery')
    ((${#lines[@]} <= restore_commands_max)) || fail "a restore has ${#lines[@]} commands, but may have only $restore_commands_max"
    planner=alice type_guide "${lines[@]}"
    expect 0 '3 nodes vote' cat "$work/guide/alice.now"
    test_all_opens
    wait_s=150 wait_until is_all_right
    say "all nodes and the administrator's machine have burnt, and ${#lines[@]} commands bring all back"
}

node_pids() {
    local host
    for host in "${hosts[@]}"; do
        main_pid "$host"
    done
}

# test_planned_cluster VERSION
test_planned_cluster() {
    local pids
    prepare_site "$1"
    say 'four machines have the packages, and no openssl'
    test_guide
    pids=$(node_pids)
    test_planned_nodes
    slow test_under_load
    test_backups
    test_notices
    test_enrol_again
    slow test_move_all
    [[ $(node_pids) == "$pids" ]] || fail 'a node has restarted'
    slow test_restart_moved_node
    slow test_backups_follow
    test_no_secret_is_logged
    test_one_burns "$1"
    test_two_burn "$1"
    test_all_burn "$1"
    test_no_secret_is_logged
}
