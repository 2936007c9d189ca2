#!/usr/bin/env bash
# Compares the agent's DNS server with dnsmasq, in answers per second of the server's own CPU time. Both listen on the same address in a
# sandbox, have the `.internal` names of 100 running instances, and are queried in turns. Roost is charged for the whole agent.
# The first comparison keeps 100 queries in flight. The second sends 5,000 a second, which leaves little to batch.
# Prints medians with the single figures, and leaves nothing behind, also when it fails.
#
# ROOST=<path> uses that binary, which must be a release build. ROUNDS and SECONDS_EACH set the number and the length of the measurements.
# Needs root, and the packages in packages.txt and bench/packages.txt.
set -euo pipefail

HERE=$(realpath "$(dirname "$0")")
ROOST=$(realpath "${ROOST:-$HERE/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-5} SECONDS_EACH=${SECONDS_EACH:-4} NAMES=${NAMES:-100}
SANDBOX=dns$$ GATEWAY=10.0.4.1
declare -A PORT=([roost]=53 [dnsmasq]=5300)
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-dns.XXXXXX)

die() {
    echo "dns: $*" >&2
    exit 1
}

clean_up() {
    local code=$?
    trap - EXIT
    # dnsmasq ends with the sandbox.
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    wait 2>/dev/null || true
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

quiet() { "$@" >"$work/said" 2>&1 || die "$(<"$work/said")"; }
inside() { "$ROOST" sandbox enter --name "$SANDBOX" s1 -- "$@"; }
median() { sort -n | awk '{ v[NR] = $1 } END { printf "%d", (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'; }

# Waits until a server resolves every name, and prints its answers as a hosts file.
hosts_of() {
    for _ in {1..50}; do
        inside dig +noall +answer +tries=1 +time=1 "@$GATEWAY" -p "${PORT[$1]}" -f "$work/questions" |
            awk '$4 == "A" { sub(/\.$/, "", $1); print $5, $1 }' >"$work/answers" || true
        if (($(wc -l <"$work/answers") == NAMES)); then
            cat "$work/answers"
            return
        fi
        sleep 0.2
    done
    die "$1 does not resolve all $NAMES names"
}

# Prints the user and system time of all threads of a process, in clock ticks.
ticks() { inside cat "/proc/$1/stat" | awk '{ sub(/.*\) /, ""); print $12 + $13 }'; }

# Prints a server's answers per second of CPU, its answers per second, and its lost queries. Further arguments go to dnsperf.
measure() {
    local pid before used
    pid=$(inside ss -Hlunp "src $GATEWAY:${PORT[$1]}" | sed -n '1s/.*pid=\([0-9]*\).*/\1/p')
    [[ $pid ]] || die "$1 is not listening"
    before=$(ticks "$pid")
    quiet inside dnsperf -s "$GATEWAY" -p "${PORT[$1]}" -d "$work/questions" -l "$SECONDS_EACH" "${@:2}"
    used=$(($(ticks "$pid") - before))
    ((used > 0)) || die "$1 used too little CPU time to measure: raise SECONDS_EACH"
    grep -qE 'Response codes: +NOERROR [0-9]+ \(100.00%\)$' "$work/said" || die "wrong answers: $(<"$work/said")"
    awk -v used="$used" -v hertz="$(getconf CLK_TCK)" '/Queries completed:/ { answers = $3 } /Queries lost:/ { lost = $3 }
        /Queries per second:/ { print int(answers * hertz / used), int($4), lost }' "$work/said"
}

figures() { cut -d' ' -f"$2" "$work/$1.rounds"; }

# Measures both servers under a title. Further arguments go to dnsperf.
compare() {
    local round server
    rm -f "$work"/*.rounds
    for ((round = 0; round < ROUNDS; round++)); do
        for server in roost dnsmasq; do
            measure "$server" "${@:2}" >>"$work/$server.rounds"
        done
    done
    echo "$NAMES names, $1"
    for server in roost dnsmasq; do
        printf '  %-8s %8s answers per second of CPU (%s), %s a second, %s lost\n' "$server" "$(figures "$server" 1 | median)" \
            "$(figures "$server" 1 | paste -sd' ')" "$(figures "$server" 2 | median)" "$(($(figures "$server" 3 | paste -sd+)))"
    done
    awk "BEGIN { printf \"  ratio    %8.2f\\n\", $(figures roost 1 | median) / $(figures dnsmasq 1 | median) }"
}

quiet "$ROOST" sandbox up --name "$SANDBOX" --servers 1
quiet "$ROOST" setsubnet s1 "${GATEWAY%.*}.0/24"
mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin"
tar --directory "$work" --create --file "$work/tiny.tar" bin
quiet "$ROOST" image import "$work/tiny.tar" tiny
for ((n = 1; n <= NAMES; n++)); do
    quiet "$ROOST" run -d --name "c$n" tiny busybox sleep 86400
    echo "c$n.internal A" >>"$work/questions"
done
hosts_of roost >"$work/hosts"
inside dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --user=root --pid-file= \
    --listen-address="$GATEWAY" --bind-interfaces --port="${PORT[dnsmasq]}" --addn-hosts="$work/hosts" --local-ttl=1 &
hosts_of dnsmasq | cmp --silent - "$work/hosts" || die "the two servers answer differently"
compare "100 queries in flight" -q 100
compare "5,000 queries a second" -Q 5000
echo "Load of this machine: $(cut -d' ' -f1-3 /proc/loadavg)"
