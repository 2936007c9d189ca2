#!/usr/bin/env bash
# hollow.sh <part> <argument…>: runs one part of scale.sh, health.sh, kubeapi.sh or console.sh on a new cluster of hollow servers.
set -euo pipefail
# shellcheck source=bench/common.sh
source "$(dirname "$0")/../common.sh"
# shellcheck source=bench/scale/manager.sh
source "$(dirname "$0")/manager.sh"
# shellcheck source=bench/kubeapi/measure.sh
source "$(dirname "$0")/../kubeapi/measure.sh"
isolate "$@"

PER_SERVER=${PER_SERVER:-200} PER_PROCESS=${PER_PROCESS:-1000} JOBS=${JOBS:-10} LOSE=${LOSE:-100} PAUSE=${PAUSE:-0} IDLE=${IDLE:-10}
export ROOST_SOCKET=/run/roost/api.sock
# The servers that will be lost run with this group id, by which the firewall recognises their packets.
DOOMED_GROUP=7444
hollows=()

# --- the cluster -----------------------------------------------------------------------------------------------------------

prepare_machine() {
    ulimit -n "$(ulimit -Hn)"
    ip address add 172.16.0.1/16 dev lo
    echo 10000 65000 >/proc/sys/net/ipv4/ip_local_port_range
    mkdir "$work/lib" "$work/servers" /run/census
    mount --bind "$work/lib" /var/lib
    # The agents have their own sparse file system that never flushes, so that their ledgers do not delay the manager's commits.
    truncate --size 128G "$work/disk"
    # Small files stay in their inodes. A block for each of a million pods would fill 8 GiB of the page cache.
    mkfs.ext4 -q -I 512 -O inline_data -E lazy_itable_init,lazy_journal_init,nodiscard "$work/disk"
    mount -o loop,noatime,nobarrier,noauto_da_alloc,noinit_itable "$work/disk" "$work/servers"
    make_image
}

# start_agents <first> <last> <group id>. Huge pages make the agents' gigabytes faster to scan.
start_agents() {
    : >"/run/census/$1.txt"
    start "hollow$1" setpriv --regid "$3" --clear-groups env GLIBC_TUNABLES=glibc.malloc.hugetlb=1 \
        "$HOLLOW" "$work/servers" run "$1" "$2" --image "$work/tiny.tar" --census "/run/census/$1.txt"
    hollows+=($!)
}

# start_cluster <servers> [<how many of them will be lost>]
start_cluster() {
    local first began joined
    servers=$1 kept=$(($1 - ${2:-0}))
    ((servers > 1 && kept > 0)) || die "$servers servers are too few: lower PER_SERVER or LOSE"
    prepare_machine
    "$HOLLOW" "$work/servers" found /var/lib/roost
    start manager "$ROOST" manager
    manager=$!
    await "manager" api /v1/version >/dev/null
    # The manager issues no token until it has heard of its own server. That agent then stops, so that no join causes an assignment.
    start_agents 1 1 0
    await "first agent" counts servers 1
    kill "${hollows[0]}" && wait "${hollows[0]}" || hollows=()
    say "joining $servers servers; logs are in $work"
    began=$(now)
    timeout "$TIMEOUT" "$HOLLOW" "$work/servers" join "$ROOST_SOCKET" 2 "$servers"
    joined=$(seconds_since "$began") began=$(now)
    for ((first = 1; first <= kept; first += PER_PROCESS)); do
        start_agents "$first" $((first + PER_PROCESS > kept ? kept : first + PER_PROCESS - 1)) 0
    done
    if ((kept < servers)); then start_agents $((kept + 1)) "$servers" "$DOOMED_GROUP"; fi
    await "agents" counts servers "$servers"
    await "live servers" confirms roost_server_up "$servers"
    say "joined in $joined s, connected in $(seconds_since "$began") s; $(memories)"
    # Until here, servers were rightly lost while their agents had not started.
    log_start=$(($(wc -c <"$work/manager.log") + 1))
    roost image import "$work/tiny.tar" tiny
}

servers_for() { echo $((($1 + PER_SERVER - 1) / PER_SERVER)); }
address() { echo "172.16.$(($1 / 256)).$(($1 % 256))"; }
memories() { echo "manager $(($(memory VmRSS "$manager") / 1024)) MiB, hollow servers $(($(memory VmRSS "${hollows[@]}") / 1024)) MiB"; }

# --- observing -------------------------------------------------------------------------------------------------------------

# add_up <key>: sets $sum to the hollow servers' count of servers, of stops, or of the pods of a program. The manager is not asked.
add_up() {
    local file key count
    sum=0
    for file in /run/census/*.txt; do
        while read -r key count; do [[ $key != "$1" ]] || sum=$((sum + count)); done <"$file"
    done
}

# counts <key> <number>: whether that count is the number.
counts() {
    local sum
    add_up "$1"
    progress="($sum, not $2)"
    ((sum == $2))
}

# reports <metric> <number>: whether the series of a metric add up to the number.
reports() {
    local sum
    sum=$(api /metrics | awk -F '[{ ]' -v name="$1" '$1 == name { sum += $NF } END { printf "%d", sum }') || return 1
    progress="($sum, not $2)"
    ((sum == $2))
}

# Like `reports`, for what the hollow servers have already counted. A scrape visits every instance, so a failed one is followed by a
# pause of the same length.
confirms() {
    local began=${EPOCHREALTIME/[.,]/}
    reports "$@" || { sleep "$(($(now) - began))e-6" && false; }
}

# declared_lost <first> <last>: how many of these servers the manager has declared lost, however briefly.
declared_lost() {
    tail -c "+$log_start" "$work/manager.log" | sed -n 's/.*a server is lost.* server=h\([0-9]*\).*/\1/p' | sort -u |
        awk -v first="$1" -v last="$2" '$1 >= first && $1 <= last { count++ } END { print count + 0 }'
}

# --- steps -----------------------------------------------------------------------------------------------------------------

# place <name of the figures> <instances> <jobs>: adds the jobs one after the other.
place() {
    local job began took used resident pool=()
    (($2 % $3 == 0)) || die "$2 instances cannot be divided among $3 jobs"
    used=$(cpu "$manager") began=$(now)
    for ((job = 1; job <= $3; job++)); do
        if (($3 == 10 && ${POOLS:-1})); then pool=(--require "pool=$((job % 10))"); fi
        roost addjob tiny $(($2 / $3)) "${pool[@]}" --name "job$job" --detach -- old
        await "running instances" counts old $((job * $2 / $3))
        say "$((job * $2 / $3)) instances run after $(seconds_since "$began") s; $(memories)"
    done
    await "healthy instances" confirms roost_job_instances_healthy "$2"
    took=$(($(now) - began)) used=$(($(cpu "$manager") - used)) resident=$(memory VmRSS "$manager")
    await "servers that resolve a name" counts resolving $(((servers + 99) / 100))
    echo "$1 $(calc 3 "$took / $2") $(calc 3 "$resident / $2")" >>"$FIGURES"
    echo "$2 instances on $servers servers: healthy after $(calc 2 "$took / 1e6") s; each took $((took / $2)) µs, and of the manager" \
        "$((used / $2)) µs of CPU and $((resident * 1024 / $2)) bytes (peak in all: $(($(memory VmHWM "$manager") / 1024)) MiB)"
}

# delete <job> <its program>
delete() {
    roost deljob "$1" --detach
    await "removal" counts "$2" 0
    await "empty servers" confirms roost_server_instances 0
}

idle() {
    local own theirs
    own=$(cpu "$manager") theirs=$(cpu "${hollows[@]}")
    sleep "$IDLE"
    echo "idle: the manager uses $(calc 4 "($(cpu "$manager") - $own) / $IDLE / 1e6") cores," \
        "the hollow servers $(calc 2 "($(cpu "${hollows[@]}") - $theirs) / $IDLE / 1e6"); $(memories)"
}

# Times everyday commands, each of which must succeed.
commands() {
    local line words began
    for line in "server list" "job list" "ls h2:" "why job1/1" "publish --list" metrics; do
        read -ra words <<<"$line"
        began=$(now)
        roost "${words[@]}"
        echo "roost $line: $(seconds_since "$began") s"
    done
}

pause_manager() {
    kill -STOP "$manager"
    sleep "$PAUSE"
    kill -CONT "$manager"
    sleep 1
    await "live servers" confirms roost_server_up "$servers"
    echo "the manager paused for $PAUSE s: $(declared_lost 1 "$servers") servers declared lost"
}

# restart_manager <instances in the cluster>: all agents connect at once. Stops are counted from the start of the cluster until
# every agent has followed the new manager's assignment for IDLE seconds.
restart_manager() {
    local began reported sum
    kill "$manager"
    wait "$manager"
    began=$(now)
    start manager "$ROOST" manager
    manager=$!
    await "healthy instances" confirms roost_job_instances_healthy "$1"
    reported=$(seconds_since "$began")
    await "live servers" confirms roost_server_up "$servers"
    await "new assignments" confirms roost_servers_following "$servers"
    began=$(seconds_since "$began")
    sleep "$IDLE"
    add_up stopped
    echo "the manager restarted: all reports after $reported s, all assignments after $began s," \
        "$(declared_lost 1 "$servers") servers declared lost, $sum instances stopped; $(memories)"
    if ((sum > 0)) || ! counts old "$1"; then die "instances were stopped or replaced"; fi
}

# lose_servers <instances in the cluster>. Killing the agents is not enough, because a refused connection shows a live machine.
lose_servers() {
    local began census=/run/census/$((kept + 1)).txt had
    had=$(awk '$1 == "old" { print $2 }' "$census") began=$(now)
    kill -STOP "${hollows[-1]}"
    nft -f - <<NFT
table ip lost {
    chain in { type filter hook input priority 0; ip daddr $(address $((kept + 1)))-172.16.255.255 drop; }
    chain out { type filter hook output priority 0; meta skgid $DOOMED_GROUP drop; }
}
NFT
    rm "$census"
    await "replacements" counts old "$1"
    began=$(seconds_since "$began")
    await "healthy instances" confirms roost_job_instances_healthy "$1"
    echo "$(declared_lost $((kept + 1)) "$servers") servers lost at once: their $had instances run elsewhere after $began s;" \
        "$(declared_lost 1 "$kept") other servers declared lost"
}

# --- parts -----------------------------------------------------------------------------------------------------------------

# The counter of placements is stored with the plans, so it shows that they are on the disk.
rate() {
    local round began took
    start_cluster "$2"
    for ((round = 1; round <= ROUNDS; round++)); do
        began=$(now)
        roost addjob tiny "$1" --name "job$round" --detach -- old
        await "placements" reports roost_placements_total $((round * $1))
        echo $(($(now) - began)) >>"$work/placed"
        await "running instances" counts old "$1"
        echo $(($(now) - began)) >>"$work/running"
        delete "job$round" old
    done
    took=$(median <"$work/placed")
    echo "rate $(calc 1 "$1 * 1e6 / $took")" >>"$FIGURES"
    echo "$1 instances on $2 servers: placed and stored in $((took / 1000)) ms, $(($1 * 1000000 / took)) per second;" \
        "running after $(($(median <"$work/running") / 1000)) ms"
}

change() {
    start_cluster "$(servers_for "$1")"
    place beside "$1" 1 >&2
    measure_change "$2" "$1 hollow instances on $servers servers"
}

job() {
    local began
    start_cluster "$(servers_for "$1")"
    place job "$1" 1
    began=$(now)
    # A quarter of the job starts at once, on the processors of one machine.
    roost upgradejob job1 --healthy-deadline 5m --monitor 0 --detach -- new
    await "new instances" counts new "$1"
    await "removal of old instances" counts old 0
    await "end of the upgrade" confirms roost_server_instances "$1"
    echo "upgraded in $(seconds_since "$began") s"
    began=$(now)
    delete job1 new
    echo "deleted in $(seconds_since "$began") s"
}

large() {
    start_cluster "$(servers_for "$1")" "$LOSE"
    place large "$1" "$JOBS"
    if ((IDLE > 0)); then idle; fi
    commands
    if ((PAUSE > 0)); then pause_manager; fi
    if ((${RESTART:-0})); then restart_manager "$1"; fi
    (($(declared_lost 1 "$servers") == 0)) || die "$(declared_lost 1 "$servers") healthy servers were declared lost"
    if ((LOSE > 0)); then lose_servers "$1"; fi
}

# overhead <name of the figures> <servers>: the CPU use of a cluster without instances, divided by its servers.
overhead() {
    local began took own theirs
    start_cluster "$2"
    # The import of the image and the agents' first reports are not part of the idle cost.
    sleep 10
    own=$(cpu "$manager") theirs=$(cpu "${hollows[@]}") began=$(now)
    sleep "$IDLE"
    own=$(($(cpu "$manager") - own)) theirs=$(($(cpu "${hollows[@]}") - theirs)) took=$(($(now) - began))
    own=$(calc 5 "100 * $own / $took / $2") theirs=$(calc 5 "100 * $theirs / $took / $2")
    echo "$1 $theirs $own" >>"$FIGURES"
    echo "each of $2 idle servers: $theirs % of a core in its agent, and $own % in the manager"
}

footprint() {
    start_cluster 2
    sleep 3
    echo "$ROOST: $(($(stat -c %s "$ROOST") / 1024)) KiB; its idle manager uses $(calc 1 "$(memory VmRSS "$manager") / 1024") MiB," \
        "of which $(calc 1 "$(memory RssAnon "$manager") / 1024") MiB are not the binary's pages"
}

console() {
    start_cluster "$(servers_for "${INSTANCES:?}")"
    SANDBOX='' MANAGER_PID=$manager TMPDIR=$work node "$(dirname "$0")/../console/measure.mjs"
}

kubeapi() {
    start_cluster "$(servers_for "$PODS")"
    (umask 077 && "$ROOST" kubeconfig >"$work/kubeconfig" 2>"$work/kubeconfig.log")
    SERVER=$(sed -n 's/^ *server: //p' "$work/kubeconfig") TOKEN=$(sed -n 's/^ *token: //p' "$work/kubeconfig")
    sed -n 's/^ *certificate-authority-data: //p' "$work/kubeconfig" | base64 --decode >"$work/tls.crt"
    measure_idle roost "$manager"
    deploy bench "$PODS"
    await "running instances" counts old "$PODS"
    await "healthy instances" confirms roost_job_instances_healthy "$PODS"
    measure_lists roost "$manager"
    measure_custom roost
    kube /api/v1/nodes >"$RESULTS/nodes.json"
    kube /api/v1/pods >"$RESULTS/pods.json"
}

"$@"
(($(declared_lost 1 "$kept") == 0)) || die "$(declared_lost 1 "$kept") healthy servers were declared lost"
