#!/usr/bin/env bash
# Service discovery under load. An endpoint as people have it, in a container: registrations by 64 clients, each acknowledged when it is on the
# disk, and reads of the health of a service with 10 instances. Then questions for the 10,000 names, to an endpoint on loopback and to dnsmasq
# with the same names beside it, in turns; likewise for one name with 100 addresses. Last, registrations by the catalog API.
# Prints medians and what they are of; leaves nothing behind, also when it fails.
#
# The clients run on the same processors, so figures are those of endpoint, manager and client together.
#
# ROOST=<path> uses that binary (a release build, or the figures mean nothing). ROUNDS: how often each is measured. SECONDS_EACH: how long.
# Needs root, the packages of packages.txt and of bench/packages.txt.
set -euo pipefail

HERE=$(realpath "$(dirname "$0")")
ROOST=$(realpath "${ROOST:-$HERE/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-5} SECONDS_EACH=${SECONDS_EACH:-4}
SANDBOX=discovery$$
ENDPOINT=10.0.4.10 NAMES_AT=127.0.0.2
NAMES=10000 # as many as register.lua has
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-discovery.XXXXXX)

die() {
    echo "discovery: $*" >&2
    exit 1
}

clean_up() {
    local code=$?
    trap - EXIT
    set +e
    # What runs inside ends with it.
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1
    wait 2>/dev/null
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

inside() { "$ROOST" sandbox enter --name "$SANDBOX" s1 -- "$@"; }
median() { sort -n | awk '{ v[NR] = $1 } END { print NR % 2 ? v[(NR + 1) / 2] : (v[NR / 2] + v[NR / 2 + 1]) / 2 }'; }

# Requests a second by 64 clients, all of which must go well.
requests() {
    inside wrk --threads 1 --connections 64 --duration "${SECONDS_EACH}s" "$@" >"$work/said" || die "wrk: $(<"$work/said")"
    ! grep -E 'Non-2xx|Socket errors' "$work/said" >&2 || die "not every request went well"
    awk '/^Requests\/sec:/ { print int($2) }' "$work/said"
}

# Questions a second to a server, none of which may be lost: address, port, file of questions, further flags.
questions() {
    inside dnsperf -s "$1" -p "$2" -d "$work/$3" -l "$SECONDS_EACH" "${@:4}" >"$work/said" 2>&1 || die "dnsperf: $(<"$work/said")"
    awk '/Queries lost:/ { print $3 }' "$work/said" >>"$work/lost.$2"
    ! grep 'Response codes' "$work/said" | grep -qE 'NXDOMAIN|SERVFAIL|REFUSED' || die "wrong answers: $(<"$work/said")"
    awk '/Queries per second:/ { print int($4) }' "$work/said"
}

begin() {
    "$ROOST" sandbox up --name "$SANDBOX" --servers 1 2>/dev/null
    "$ROOST" setsubnet s1 10.0.4.0/24 >/dev/null 2>&1
    "$ROOST" addep s1 "$ENDPOINT" >/dev/null 2>&1
    local n check='{"TTL":"1h","Status":"passing"}'
    for n in {1..10}; do
        inside curl --silent --fail --request PUT "http://$ENDPOINT:8500/v1/agent/service/register" \
            --data '{"ID":"web'"$n"'","Name":"web","Address":"10.78.0.'"$n"'","Port":80,"Check":'"$check"'}'
    done
    for n in {1..100}; do
        inside curl --silent --fail --request PUT "http://$ENDPOINT:8500/v1/agent/service/register" \
            --data '{"ID":"many'"$n"'","Name":"many","Address":"10.79.0.'"$n"'","Port":80}'
    done
    # Every name is there before anything is measured.
    for ((n = 0; n < NAMES; n++)); do
        ((n == 0)) || echo next
        printf 'url = http://%s:8500/v1/agent/service/register\nrequest = PUT\nfail\n' "$ENDPOINT"
        printf 'data = {"ID":"s%d","Name":"s%d","Address":"10.77.%d.%d"}\n' "$n" "$n" $((n / 250)) $((n % 250 + 1))
    done >"$work/all"
    inside curl --no-progress-meter --parallel --fail-early --config "$work/all"
}

# Both know the same names.
begin_names() {
    local n
    for ((n = 0; n < NAMES; n++)); do
        echo "10.77.$((n / 250)).$((n % 250 + 1)) s$n.service.consul" >&3
        echo "s$n.service.consul A"
    done >"$work/questions" 3>"$work/hosts"
    printf '10.79.0.%s many.service.consul\n' {1..100} >>"$work/hosts"
    echo "many.service.consul A" >"$work/many"
    inside sh -c 'echo $$ >/run/names.pid; exec "$@"' sh "$ROOST" endpoint-serve --address "$NAMES_AT" --node agent --clients 127.0.0.0/8 &
    inside dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --user=root --pid-file= --cache-size="$NAMES" \
        --listen-address=127.0.0.1 --bind-interfaces --port=5300 --addn-hosts="$work/hosts" --local-ttl=1 &
    for n in "$NAMES_AT 53" "127.0.0.1 5300"; do
        for _ in {1..100}; do
            ! inside dig +short +tries=1 +time=1 "@${n% *}" -p "${n#* }" "s$((NAMES - 1)).service.consul" | grep -q '^10' || break
            sleep 0.1
        done
    done
}

# Addresses in one answer over UDP for the name that has 100: both should do the same work.
answered() { inside dig +short +ignore +bufsize=4096 "@$1" -p "$2" many.service.consul | wc -l; }
figure() { printf '%-30s %8s a second  (%s)\n' "$1" "$(median <"$work/$2")" "$(paste -sd' ' "$work/$2")"; }
lost() { awk '{ sum += $1 } END { print sum }' "$work/lost.$1"; }

beside_dnsmasq() {
    figure "$1" "$2.ours"
    figure "  dnsmasq" "$2.dnsmasq"
    awk "BEGIN { printf \"%-30s %8.2f\\n\", \"  ratio\", $(median <"$work/$2.ours") / $(median <"$work/$2.dnsmasq") }"
}

begin
for ((round = 0; round < ROUNDS; round++)); do
    requests --script "$HERE/discovery/register.lua" "http://$ENDPOINT:8500" >>"$work/agent"
    requests "http://$ENDPOINT:8500/v1/health/service/web?passing" >>"$work/reads"
done
figure "registrations, agent API" agent
figure "health reads, 10 instances" reads
begin_names
for ((round = 0; round < ROUNDS; round++)); do
    questions "$NAMES_AT" 53 questions >>"$work/names.ours"
    questions 127.0.0.1 5300 questions >>"$work/names.dnsmasq"
    # With EDNS, and room in the client's socket for answers of this size.
    questions "$NAMES_AT" 53 many -e -b 1024 >>"$work/many.ours"
    questions 127.0.0.1 5300 many -e -b 1024 >>"$work/many.dnsmasq"
done
beside_dnsmasq "DNS, $NAMES names" names
beside_dnsmasq "DNS, a name with 100 addresses" many
echo "Addresses in one UDP answer: $(answered "$NAMES_AT" 53), dnsmasq $(answered 127.0.0.1 5300). Lost queries: $(lost 53), dnsmasq $(lost 5300)."
pid=$(inside cat /run/names.pid)
echo "The endpoint has $(inside awk '/^VmRSS:/ { print int($2 / 1024) }' "/proc/$pid/status") MB of memory."
# It would follow every registration. These come last, because they are further services.
inside sh -c "kill $pid"
for ((round = 0; round < ROUNDS; round++)); do
    API=catalog requests --script "$HERE/discovery/register.lua" "http://$ENDPOINT:8500" >>"$work/catalog"
done
inside curl --silent --fail "http://$ENDPOINT:8500/v1/catalog/service/c1" | grep -q '"n1"' || die "the catalog API was not used"
figure "registrations, catalog API" catalog
echo "Load of this machine: $(cut -d' ' -f1-3 /proc/loadavg)"
