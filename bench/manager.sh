#!/usr/bin/env bash
# What manager and agents cost, on three servers. Arguments choose parts; without any, all run:
#
#   idle    processor time, commits and plans in a minute, with 100 containers
#   files   how long a changed config takes to the last of 50 programs
#   lists   a page of 10,000 records, and what a watch sends at 100 changes a second
#
# ROOST=<path> uses that binary (a release build, or the figures mean nothing). Needs root and the packages of packages.txt.
set -euo pipefail

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
SANDBOX=manager$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-manager.XXXXXX)

clean_up() {
    local code=$?
    trap - EXIT
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    wait 2>/dev/null || true
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

quiet() { "$ROOST" "$@" >"$work/said" 2>&1 || { cat "$work/said" >&2 && return 1; }; }
api() { curl -sS --fail --unix-socket "$ROOST_SOCKET" "$@"; }
now() { echo "${EPOCHREALTIME/[.,]/}"; }
counter() { "$ROOST" metrics | awk -v name="$1" '$1 == name { printf "%d", $2 }'; }

# Nanoseconds on a processor, of all threads of manager and agents. A thread that has ended counts no more.
busy() {
    local server
    for server in s1 s2 s3; do
        "$ROOST" sandbox enter --name "$SANDBOX" "$server" -- \
            sh -c 'for pid in $(pgrep -f "^[^ ]+ (manager|agent)( |$)"); do cat /proc/$pid/task/*/schedstat; done'
    done | awk '{ sum += $1 } END { printf "%.0f\n", sum; exit !sum }'
}

idle() {
    local commits plans used
    quiet addjob tiny 100 --name idle --stop-timeout 0 -- busybox sleep 86400
    sleep 65 # a new cluster plans once more, after about a minute
    commits=$(counter roost_store_revision) plans=$(counter roost_plans_total)
    sleep 11 # the threads that answered end
    used=$(busy)
    sleep 60
    used=$(($(busy) - used))
    echo "idle for a minute: $(($(counter roost_store_revision) - commits)) commits, $(($(counter roost_plans_total) - plans)) plans," \
        "$(awk -v used="$used" 'BEGIN { printf "%.2f", used / 6e8 }') % of a core"
    quiet deljob idle
}

files() {
    local typed
    echo one | quiet config add app
    quiet addjob tiny 50 --name told --stop-timeout 0 --config app --on-change signal:HUP -- \
        busybox sh -c 'trap "read text </app; echo \$text \$EPOCHREALTIME" HUP; busybox sleep 86400 & while :; do wait; done'
    sleep 2
    typed=$(now) && echo two | quiet config set app - && sleep 3
    "$ROOST" logs told | tr -d . | awk -v typed="$typed" '$(NF - 1) == "two" { count++; if ($NF > last) last = $NF }
        END { printf "a changed config: %d of 50 programs have read it, the last after %d ms\n", count, (last - typed) / 1000 }'
    quiet deljob told
}

lists() {
    local began watch
    api --parallel --no-progress-meter -X PUT --json '{"text": "one"}' 'http://roost/v1/configs/c[1-10000]' >/dev/null
    for _ in $(seq 21); do api -o /dev/null -w '%{time_total} %{size_download}\n' 'http://roost/v1/configs?limit=50'; done |
        sort -n | awk 'NR == 11 { printf "50 of 10,000 records: %.1f ms, %.1f kB\n", $1 * 1000, $2 / 1000 }'
    api --no-buffer 'http://roost/v1/configs?watch=true&changes=true' >"$work/watch" 2>/dev/null &
    watch=$!
    sleep 2
    began=$(now) && api --rate 100/s -X PUT --json '{"text": "two"}' 'http://roost/v1/configs/c[1-1000]' >/dev/null
    began=$(($(now) - began)) && sleep 1 && kill "$watch"
    tail -n +2 "$work/watch" | wc -c | awk -v took="$began" '{ printf "a watch at %.0f changes a second: %.1f kB a second\n", 1e9 / took, $1 * 1000 / took }'
}

quiet sandbox up --name "$SANDBOX" --servers 3
mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin"
tar --directory "$work" --create --file "$work/tiny.tar" bin
quiet image import "$work/tiny.tar" tiny
for part in ${*:-idle files lists}; do "$part"; done
