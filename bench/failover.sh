#!/usr/bin/env bash
# failover.sh [cut] [switch] [pgbench]: PostgreSQL with `--failover auto` on three managers. Without arguments, it runs all three parts.
#
#   cut      the time from a power cut of the primary's server to the next commit, beside Patroni with its default timings
#   switch   the pause of writes in `roost db switch`, beside Patroni's switchover
#   pgbench  transactions a second, beside synchronous replication that is set up by hand in containers of the same image
#
# Both times are the longest gap between the commits of failover/client.py. Neither side loses its store or its leading manager.
# Patroni runs in namespaces without a route out, and is skipped unless it is on the PATH. `patroni [cut] [switch]` prints only its raw
# figures.
#
# ROOST=<path> uses that binary. ROUNDS: measurements of each figure. SECONDS_EACH and CLIENTS: the length and the clients of a run of
# pgbench. Needs root, and the packages of packages.txt and bench/packages.txt.
set -euo pipefail
export TIMEOUT=${TIMEOUT:-120}
here=$(realpath "$(dirname "$0")")
# shellcheck source=bench/common.sh
source "$here/common.sh"

ROUNDS=${ROUNDS:-3} SECONDS_EACH=${SECONDS_EACH:-5} CLIENTS=${CLIENTS:-4}
LOGIN='user=bench password=bench dbname=bench'
CREATE_TABLE='CREATE TABLE writes (at timestamptz DEFAULT now())'
LOOP_WAIT=10 # Patroni's default for the seconds between two renewals of its lease

# has_commit <file> <time>: whether an attempt that began after that time was acknowledged.
has_commit() { awk -v since="$2" '$1 > since { found = 1 } END { exit !found }' "$1"; }

# time_pause <system> <event> <round>: prints the microseconds for which the event stops commits.
time_pause() {
    local commits=$work/commits-$1-$2-$3 client
    say "$1: $2, round $3 of $ROUNDS"
    : >"$commits"
    "$1_client" "$3" "$commits.stop" >>"$commits" 2>"$work/client-$3.log" &
    client=$!
    await "first commit" has_commit "$commits" 0
    "$1_$2" "$3"
    await "commit after the $2" has_commit "$commits" $(($(now) + 1000000))
    touch "$commits.stop"
    wait "$client"
    cut -d' ' -f2 "$commits" | sort -n | awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { printf "%.0f\n", gap }'
}

# --- Patroni ---------------------------------------------------------------------------------------------------------------

# Each round has a cluster of its own, with the members 127.0.ROUND.1 and 127.0.ROUND.2. The rounds can then wait for their leases at
# the same time.
call() { curl --silent --fail --noproxy '*' --max-time 30 "$@"; }
# patroni_member <round> <primary|sync>: prints the address of the member that has the role.
patroni_member() {
    local member
    for member in "127.0.$1".{1,2}; do call --output /dev/null "http://$member:8008/$2" && echo "$member" && return; done
    return 1
}
patroni_is_ready() { patroni_member "$1" primary >/dev/null && patroni_member "$1" sync >/dev/null; }
patroni_client() { /usr/bin/python3 "$here/failover/client.py" "host=127.0.$1.1,127.0.$1.2 $LOGIN" "$2"; }

# patroni_start <round> <address>. The file sets no timing.
patroni_start() {
    local home=$work/$2
    install -d -o postgres -g postgres "$home"
    cat >"$home/patroni.yml" <<YAML
scope: round$1
name: $2
restapi: {listen: "$2:8008", connect_address: "$2:8008"}
etcd: {host: "127.0.0.1:2379"}
bootstrap:
  dcs: {synchronous_mode: true}
  initdb: [data-checksums, no-sync, encoding: UTF8, locale: C.UTF-8]
postgresql:
  listen: $2:5432
  connect_address: $2:5432
  data_dir: $home/data
  bin_dir: $programs
  pgpass: $home/pgpass
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres, password: bench}, replication: {username: replica, password: bench}}
  parameters: {unix_socket_directories: $home}
  pg_hba: [host all all 127.0.0.0/8 scram-sha-256, host replication all 127.0.0.0/8 scram-sha-256]
YAML
    start "$2" unshare --ipc --pid --fork --kill-child --mount-proc --wd "$home" \
        setpriv --reuid=postgres --regid=postgres --init-groups env --ignore-environment PATH="$PATH" patroni patroni.yml
}

patroni_switch() {
    local primary
    primary=$(patroni_member "$1" primary)
    call --output /dev/null "http://$primary:8008/switchover" --json "{\"leader\": \"$primary\", \"candidate\": \"$(patroni_member "$1" sync)\"}"
}

# Kills Patroni and all processes of its PostgreSQL. The time left on the lease decides the result, so the rounds are spread evenly
# between two renewals.
patroni_cut() {
    local primary
    primary=$(patroni_member "$1" primary)
    call --output /dev/null "http://127.0.0.1:2379/v2/keys/service/round$1/leader?wait=true"
    sleep "$(calc 2 "$LOOP_WAIT * ($1 - 0.5) / $ROUNDS")"
    kill -KILL "$(pgrep --parent "${members[$primary]}")"
}

patroni_prepare() {
    local round member
    programs=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort -V | tail -n 1) && programs=${programs%/*}
    say "$(patroni --version), $("$programs/postgres" --version)"
    chmod 755 "$work"
    mount -t tmpfs shm /dev/shm
    start etcd etcd --data-dir "$work/etcd" --enable-v2 --{listen,advertise}-client-urls=http://127.0.0.1:2379
    await etcd call --output /dev/null http://127.0.0.1:2379/health
    for ((round = 1; round <= ROUNDS; round++)); do
        patroni_start $round 127.0.$round.1
        await "primary" patroni_member $round primary >/dev/null
        "$programs/psql" -Xq "host=127.0.$round.1 user=postgres password=bench" -v ON_ERROR_STOP=1 -c "CREATE ROLE bench LOGIN PASSWORD 'bench'" \
            -c 'CREATE DATABASE bench OWNER bench' -c "\\connect 'host=127.0.$round.1 $LOGIN'" -c "$CREATE_TABLE"
        patroni_start $round 127.0.$round.2
    done
    # `await` must not miss the members that are killed.
    for member in "${!started[@]}"; do members[$member]=${started[$member]}; done
    started=()
}

# Prints a line with the event and the microseconds for each round.
measure_patroni() {
    local round programs pause rounds=()
    local -A members
    skip_without Patroni patroni etcd
    isolate patroni "$@"
    patroni_prepare
    for ((round = 1; round <= ROUNDS; round++)); do
        await "synchronous replica" patroni_is_ready $round
        if [[ $* == *switch* ]]; then pause=$(time_pause patroni switch $round) && echo "switch $pause"; fi
    done
    [[ $* == *cut* ]] || return 0
    for ((round = 1; round <= ROUNDS; round++)); do
        { await "synchronous replica" patroni_is_ready $round && pause=$(time_pause patroni cut $round) && echo "cut $pause"; } &
        rounds+=($!)
    done
    for round in "${rounds[@]}"; do wait "$round"; done
}

# --- Roost -----------------------------------------------------------------------------------------------------------------

SANDBOX=failover$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
roost() { "$ROOST" "$@" >"$work/said" 2>&1 || die "roost $*: $(<"$work/said")"; }
sandbox() { roost sandbox "$1" --name "$SANDBOX" "${@:2}"; }
# A dry run exits with 2 if it would change something.
roost_is_ready() { "$ROOST" db switch db --dry-run >"$work/switch.log" 2>&1 || (($? == 2)); }
roost_has_all_managers() { "$ROOST" cluster status -o json | jq -en 'input.tolerated_failures == 1' >/dev/null; }
# in_client <program of PostgreSQL> <argument…>
# shellcheck disable=SC2016 # the container's shell expands it
in_client() { "$ROOST" exec client -- sh -c 'exec /usr/lib/postgresql/*/bin/"$0" "$@"' "$@" </dev/null; }

# The client runs on s1, with the network and the resolver of a container.
roost_client() {
    # shellcheck disable=SC2016 # the inner shell expands it
    "$ROOST" sandbox enter --name "$SANDBOX" s1 -- nsenter "--net=/proc/$("$ROOST" inspect -f '{{.State.Pid}}' client)/ns/net" \
        unshare --mount sh -c 'mount --bind "$0" /etc/resolv.conf && exec "$@"' "$work/resolv.conf" \
        /usr/bin/python3 "$here/failover/client.py" "host=db.internal $LOGIN" "$2" </dev/null
}
roost_switch() { roost db switch db; }
roost_cut() { sandbox kill "$primary"; }

roost_prepare() {
    local images
    say "starting three managers and the database"
    sandbox up --servers 3 --managers 3
    # The tests keep the image, which saves its build.
    images=$("$here/../.ci/cached" --existing images)
    if [[ -s $images/app-postgresql.name ]]; then roost image import "$images/app-postgresql.tar" "$(<"$images/app-postgresql.name")"; fi
    roost db add postgresql s2 bench bench --name db --password bench --allow cluster --replica s3 --failover auto --tls off
    image=$("$ROOST" inspect -f '{{.Config.Image}}' db)
    roost run -d --init --no-healthcheck --name s1:client "$image" -- sleep 86400
    "$ROOST" exec client -- cat /etc/resolv.conf >"$work/resolv.conf" </dev/null
    await "synchronous replica" roost_is_ready
    in_client psql -Xq "host=db.internal $LOGIN" -c "$CREATE_TABLE"
}

# time_roost <event>
time_roost() {
    local round primary
    for ((round = 1; round <= ROUNDS; round++)); do
        primary=$("$ROOST" db list -o json | jq -r '.[0].spec.server')
        time_pause roost "$1" $round
        if [[ $1 == cut ]]; then sandbox start "$primary"; fi
        await "three managers" roost_has_all_managers
        await "synchronous replica" roost_is_ready
    done >"$work/$1"
}

by_hand() { roost run -d --no-healthcheck --name "$1:$2" -v "$2:/volume" -v "$here/failover:/by-hand" "$image" -- sh /by-hand/by-hand.sh /volume "${@:3}"; }
by_hand_is_ready() {
    [[ $(in_client psql -XAt "host=hand.internal $LOGIN" -c 'SELECT sync_state FROM pg_stat_replication' 2>"$work/by-hand.log") == sync ]]
}
# transactions <container>: prints pgbench's rate, on fresh tables.
transactions() {
    in_client pgbench --initialize --scale "$CLIENTS" --quiet "host=$1.internal $LOGIN" 2>"$work/pgbench.log"
    in_client pgbench --client "$CLIENTS" --time "$SECONDS_EACH" --no-vacuum "host=$1.internal $LOGIN" 2>"$work/pgbench.log" |
        awk '$1 == "tps" { print $3 }'
}

# Roost's instance is stopped during the peer's turns, because the manager's probes of it are part of its cost.
measure_pgbench() {
    local round
    by_hand s2 hand
    by_hand s3 hand-replica hand.internal
    await "synchronous replica by hand" by_hand_is_ready
    for ((round = 1; round <= ROUNDS; round++)); do
        say "pgbench, round $round of $ROUNDS"
        transactions db >>"$work/pgbench"
        roost db stop db
        transactions hand >>"$work/by hand"
        roost db start db
        await "synchronous replica" roost_is_ready
    done
    roost rm --force hand hand-replica
}

# figure <file> <divisor>: the median and the range.
figure() { sort -n "$work/$1" | awk -v by="$2" '{ v[NR] = $1 / by } END { printf "%.2f (%.2f to %.2f)", v[int((NR + 1) / 2)], v[1], v[NR] }'; }
# report <what> <divisor> <our file> <the peer's file> <wanted ratio>
report() {
    printf '%s: Roost %s' "$1" "$(figure "$3" "$2")"
    if [[ -s $work/$4 ]]; then
        printf ', %s %s, ratio %s, wanted %s' "$4" "$(figure "$4" "$2")" "$(calc 2 "$(median <"$work/$3") / $(median <"$work/$4")")" "$5"
    fi
    echo
}
# report_pause <event> <what> <highest wanted ratio>
report_pause() {
    sed -n "s/^$1 //p" "$work/peer" >"$work/Patroni"
    report "$2, s" 1e6 "$1" Patroni "at most $3"
}

clean_up() {
    local code=$?
    trap - EXIT
    if ((code != 0)); then tail -n 5 "$work"/*.log >&2 || true; fi
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    rm -rf "$work"
    exit "$code"
}

shopt -s inherit_errexit
if [[ ${1:-} == patroni ]]; then
    (($# > 1)) || set -- patroni cut switch
    measure_patroni "${@:2}"
    exit
fi
(($#)) || set -- cut switch pgbench
for part; do [[ $part =~ ^(cut|switch|pgbench)$ ]] || die "there is no part $part: choose cut, switch or pgbench"; done
ROOST=$(realpath "${ROOST:-$here/../target/x86_64-unknown-linux-gnu/release/roost}")
work=$(mktemp -d /var/tmp/roost-failover.XXXXXX)
trap clean_up EXIT
trap 'exit 130' INT TERM
echo "$("$ROOST" --version), $(nproc) cores, load $(cut -d' ' -f1 /proc/loadavg) before"
if [[ $* =~ cut|switch ]]; then "$0" patroni "$@" >"$work/peer"; fi
roost_prepare
if [[ $* == *pgbench* ]]; then
    measure_pgbench
    report "pgbench, transactions/s" 1 pgbench "by hand" "at least 0.95"
fi
if [[ $* == *switch* ]]; then
    time_roost switch
    report_pause switch "Pause of writes in a planned switch" 0.5
fi
if [[ $* == *cut* ]]; then
    time_roost cut
    report_pause cut "From the power cut to the next commit" 0.33
fi
