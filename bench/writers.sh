#!/usr/bin/env bash
# Compares the writes per second of one client and of 64, with one manager and with three. Each client has its own project with a
# quota, its own user and token, and one TLS connection to the leader. It sends a request when the previous one has been answered.
#
#   config  replaces the text of a config
#   scale   changes the count of a scheduled job, which runs no instance
#
# ROOST=<path> uses that binary, which must be a release build. MANAGERS and KINDS select the cases. CLIENTS, ROUNDS and SECONDS_EACH
# set the sizes; after 5,000 requests, a user is limited to 500 a second. Needs root, busybox, curl, jq and wrk.
set -euo pipefail

HERE=$(realpath "$(dirname "$0")")
# shellcheck source=bench/common.sh
source "$HERE/common.sh"
ROOST=$(realpath "${ROOST:-$HERE/../target/x86_64-unknown-linux-gnu/release/roost}")
MANAGERS=${MANAGERS:-1 3} KINDS=${KINDS:-config scale} CLIENTS=${CLIENTS:-64} ROUNDS=${ROUNDS:-3} SECONDS_EACH=${SECONDS_EACH:-3}
SANDBOX=writers$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-writers.XXXXXX)

trap '"$ROOST" sandbox down --name "$SANDBOX" &>/dev/null || true; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

roost() { "$ROOST" "$@" 2>"$work/said" || die "roost $*: $(<"$work/said")"; }
call() { curl -sS --fail --unix-socket "$ROOST_SOCKET" "http://localhost$1" "${@:2}"; }

# Each thread of wrk is one client. A response counts as a write only if it names a revision. The first one or two seconds
# are not counted, because the clients connect in them.
cat >"$work/client.lua" <<'LUA'
local threads = {}
function setup(thread)
    thread:set("number", #threads)
    table.insert(threads, thread)
end
function init(args)
    local project = (number + args[3]) % args[4] + 1
    kind, from, seconds, answered, written = args[2], args[5] + 2, tonumber(args[6]), 0, 0
    wrk.headers["Authorization"] = "Bearer " .. io.open(args[1] .. "/token" .. project):read()
    wrk.headers["Content-Type"] = "application/json"
    wrk.headers["Roost-Project"] = "p" .. project
end
function request()
    if kind == "scale" then return wrk.format("POST", "/v1/jobs/web/scale", nil, '{"count": ' .. answered % 9 + 1 .. '}') end
    return wrk.format("PUT", "/v1/configs/app", nil, '{"text": "version ' .. answered .. '"}')
end
function response(_, _, body)
    answered = answered + 1
    if os.time() >= from and os.time() < from + seconds and body:find('"revision":[1-9]') then written = written + 1 end
end
function done(summary, latency)
    local rate, failures = 0, 0
    for _, count in pairs(summary.errors) do failures = failures + count end
    for _, thread in ipairs(threads) do rate = rate + thread:get("written") / thread:get("seconds") end
    if failures == 0 then print(string.format("result %d %.1f", rate, latency:percentile(50) / 1e3)) end
end
LUA

# fill <managers>
fill() {
    local n
    roost sandbox up --name "$SANDBOX" --servers "$1" --managers "$1"
    roost image import "$work/tiny.tar" tiny
    roost image share tiny
    call "/v1/projects/p[1-$CLIENTS]" -X PUT --json '{"settings": {"quota": {"instances": 10}}}'
    for ((n = 1; n <= CLIENTS; n++)); do
        roost user add "u$n"
        roost user grant "u$n" deployer --project "p$n"
        roost token create --user "u$n" >"$work/token$n"
        roost --project "p$n" job add tiny 1 --name web --schedule @yearly --detach -- busybox true
    done
}

# load <kind> <clients>: prints the writes per second and the median wait in ms. The single client is another user each time.
load() {
    local leader init
    leader=$(call /v1/cluster/status | jq -r '.leader // "s1"')
    init=$(roost sandbox list -o json | jq ".[] | select(.name == \"$SANDBOX\").servers[${leader#s} - 1].init")
    nsenter --net --target "$init" wrk --threads "$2" --connections "$2" --duration $((SECONDS_EACH + 2)) --timeout 10 \
        --script "$work/client.lua" https://127.0.0.1:7443 \
        -- "$work" "$1" $((++loads)) "$CLIENTS" "$EPOCHSECONDS" "$SECONDS_EACH" >"$work/said"
    grep ^result "$work/said" || die "requests have failed: $(<"$work/said")"
}

figure() { cut -d' ' -f"$2" "$work/$1" | median; }

mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin"
tar --directory "$work" --create --file "$work/tiny.tar" bin
loads=0
for managers in $MANAGERS; do
    fill "$managers" >/dev/null
    for kind in $KINDS; do
        rm -f "$work/one" "$work/many"
        for ((round = 0; round < ROUNDS; round++)); do
            load "$kind" 1 >>"$work/one"
            load "$kind" "$CLIENTS" >>"$work/many"
        done
        printf 'managers %s, %-6s  1 client %5s/s (%s ms), %s clients %5s/s (%s ms), ratio %s\n' "$managers" "$kind" \
            "$(figure one 2)" "$(figure one 3)" "$CLIENTS" "$(figure many 2)" "$(figure many 3)" \
            "$(calc 1 "$(figure many 2) / $(figure one 2)")"
    done
    roost sandbox down --name "$SANDBOX" >/dev/null
done
